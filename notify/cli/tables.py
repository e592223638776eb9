"""How commands show rows: for people as a table, for programs as JSON, for spreadsheets as CSV."""

import sys
from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Any, Final

from notify.cli.context import echo, print_json
from notify.core.time.times import utc
from notify.runtime.telemetry.logs import legible

_UNLIMITED: Final = 100_000


def show_rows(rows: Sequence[Mapping[str, Any]], columns: Sequence[str], *, as_json: bool) -> None:
    """Prints every field as JSON, or ``columns`` as a table whose headings are their names."""
    if as_json:
        print_json(rows)
    else:
        headings = [column.replace("_", " ") for column in columns]
        print_table(headings, [[row[column] for column in columns] for row in rows])


def show_fields(fields: Mapping[str, Any], *, as_json: bool) -> None:
    """Prints one thing: as JSON, or a line for each field that is not empty."""
    if as_json:
        print_json(fields)
        return
    filled = {
        name.replace("_", " "): value for name, value in fields.items() if value or value == 0
    }
    width = max(map(len, filled), default=0)
    for name, value in filled.items():
        echo(f"{name:{width}}  {_text(value)}")


def print_table(columns: Sequence[str], rows: Sequence[Sequence[object]]) -> None:
    """A plain table. One with ids is as wide as its content, because a cut id is of no use."""
    # Most commands that can print a table usually do not.
    from rich.console import Console
    from rich.table import Table

    width = _UNLIMITED if "id" in columns else None if sys.stdout.isatty() else 200
    # Cells are never markup, so that brackets, as in [fd00::1], are shown.
    console = Console(width=width, highlight=False, markup=False, emoji=False)
    table = Table(*columns, box=None, pad_edge=False, header_style="bold")
    for row in rows:
        cells = ("" if cell is None else legible(_text(cell)) for cell in row)
        # Each cell stays on one line, so that no content can pass for a row.
        table.add_row(*(cell.replace("\n", "\\n").replace("\t", " ") for cell in cells))
    console.print(table)


def _text(value: object) -> str:
    """Formats a value; mappings and lists are joined with commas."""
    if isinstance(value, datetime):
        return utc(value)
    if isinstance(value, Mapping):
        return ", ".join(f"{name}: {_text(part)}" for name, part in value.items())
    if isinstance(value, list | tuple):
        return ", ".join(map(_text, value))
    return str(value)
