"""Reads tables as people save them: CSV, workbooks, JSON and JSON Lines, optionally in gzip.

``Table`` detects the format and yields rows with their line numbers. It does not know what the
columns mean: the caller describes them with ``Columns``, and converts cells with ``Notation``.
Errors name the file, line and column, and never quote a cell.
"""

from notify.formats.tables.consent import is_consent_heading, is_opt_out_heading
from notify.formats.tables.csv_text import csv_table
from notify.formats.tables.damage import spreadsheet_damage
from notify.formats.tables.headings import (
    Columns,
    column_options,
    plain_name,
    shown_name,
    skip_option,
)
from notify.formats.tables.notation import NULLS, Notation, cell_text
from notify.formats.tables.rows import Layout, TableRow
from notify.formats.tables.table import Table, seekable_copy

__all__ = [
    "NULLS",
    "Columns",
    "Layout",
    "Notation",
    "Table",
    "TableRow",
    "cell_text",
    "column_options",
    "csv_table",
    "is_consent_heading",
    "is_opt_out_heading",
    "plain_name",
    "seekable_copy",
    "shown_name",
    "skip_option",
    "spreadsheet_damage",
]
