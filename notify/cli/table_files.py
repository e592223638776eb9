"""What the commands share that import a table into Redis, or export one from it."""

import pickle
import shutil
import sys
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, nullcontext
from dataclasses import asdict
from pathlib import Path
from tempfile import TemporaryFile
from typing import Any, Final, TextIO, TypeVar

import click

from notify.batches import Row
from notify.cli.context import Context, echo, option_group, show
from notify.cli.table_layout import layout_lines
from notify.cli.table_options import TableOptions, table_options
from notify.errors import InvalidInput
from notify.formats.tables import Columns, Table, seekable_copy

_T = TypeVar("_T")
STREAM: Final = "-"
_SHOWN_ERRORS: Final = 20

reading_options = option_group("reading", TableOptions, table_options)
on_error_option = click.option(
    "--on-error",
    type=click.Choice(["stop", "skip"]),
    default="stop",
    show_default=True,
    help="Import nothing if a row is invalid, or skip such rows.",
)


@contextmanager
def open_table(
    context: Context, path: str, columns: Columns, given: TableOptions
) -> Iterator[Table]:
    """Opens a copy of the file, or of standard input, which cannot change between two readings."""
    columns = columns.with_options(
        column=given.column,
        skip_column=given.skip_column,
        apostrophes=given.apostrophes,
        ignore_extra=given.ignore_extra_columns,
    )
    source = sys.stdin.buffer if path == STREAM else context.caller.open(Path(path))
    name = "standard input" if path == STREAM else path
    with seekable_copy(source) as file:
        yield Table(file, name, columns, encoding=given.encoding or "", sheet=given.sheet or "")


def check_rows(
    table: Table, rows: Iterable[_T | Row], on_error: str, kind: Callable[[_T], str]
) -> tuple[Counter[str], int, Iterator[_T]]:
    """Counts the valid rows by kind, and the invalid ones. Prints the first errors.

    Also returns the valid rows. They wait in a nameless temporary file, so each is checked once.
    Raises ``InvalidInput`` if a row is invalid and ``on_error`` is "stop".
    """
    kinds, invalid = Counter[str](), 0
    valid = click.get_current_context().with_resource(TemporaryFile())  # noqa: SIM115
    for row in rows:
        if not isinstance(row, Row):
            kinds[kind(row)] += 1
            pickle.dump(row, valid)
            continue
        invalid += 1
        if invalid <= _SHOWN_ERRORS:
            echo(f"notify: {row.error(table.name)}{table.skip_remedy(row.column)}", err=True)
    if invalid and on_error == "stop":
        raise InvalidInput(
            f"{table.name}: nothing was imported; correct the invalid rows ({invalid}),"
            " or use --on-error skip"
        )
    valid.seek(0)
    return kinds, invalid, (pickle.load(valid) for _ in range(kinds.total()))


def show_import(
    table: Table, report: Mapping[str, Any], lines: Iterable[str], *, as_json: bool
) -> None:
    """Prints how the table was read, and then the result of its import or dry run."""
    layout = asdict(table.layout)
    show({**report, "layout": layout}, "\n".join((*layout_lines(layout), *lines)), as_json=as_json)


def export_table(context: Context, path: str, what: str, write: Callable[[TextIO], int]) -> None:
    """Exports personal data to a file or to standard output. ``write`` returns its number of rows.

    The audit log must have that number before anything is revealed, so the rows wait in a nameless
    temporary file.
    """
    with TemporaryFile("w+", encoding="utf-8", newline="") as rows:
        count = write(rows)
        context.stores.dead_letters.store_reveal(context.by, what, count)
        rows.seek(0)
        target = (
            nullcontext(sys.stdout) if path == STREAM else context.caller.create_text(Path(path))
        )
        with target as file:
            shutil.copyfileobj(rows, file)
    echo(f"{count} exported", err=path == STREAM)
