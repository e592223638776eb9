"""Reads tables as people save them: CSV, workbooks, JSON and JSON Lines, optionally in gzip.

``Table`` detects the format and yields rows with their line numbers. It does not know what the
columns mean: the caller describes them with ``Columns``, and converts cells with ``Notation``.
Errors name the file, line and column, and never quote a cell.
"""

from notify.tables.csv_text import csv_table
from notify.tables.damage import spreadsheet_damage
from notify.tables.headings import Columns, plain_name, shown_name
from notify.tables.notation import NULLS, Notation, cell_text
from notify.tables.rows import Layout, TableRow
from notify.tables.table import Table, seekable_copy

__all__ = [
    "NULLS",
    "Columns",
    "Layout",
    "Notation",
    "Table",
    "TableRow",
    "cell_text",
    "csv_table",
    "plain_name",
    "seekable_copy",
    "shown_name",
    "spreadsheet_damage",
]
