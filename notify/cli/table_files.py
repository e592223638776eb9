"""What the commands share that import a table into Redis, or export one from it."""

import sys
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from pathlib import Path
from typing import Final, TextIO, TypeVar

import click

from notify.cli.context import Context, echo
from notify.errors import InvalidInput
from notify.tables import Columns, Table, seekable_copy

_T = TypeVar("_T")
STREAM: Final = "-"
_SHOWN_ERRORS: Final = 20

on_error_option = click.option(
    "--on-error",
    type=click.Choice(["stop", "skip"]),
    default="stop",
    show_default=True,
    help="Import nothing if a row is invalid, or skip such rows.",
)


@contextmanager
def open_table(
    context: Context, path: str, columns: Columns, encoding: str | None, sheet: str | None
) -> Iterator[Table]:
    """Opens a copy of the file, or of standard input, which cannot change between two readings."""
    source = sys.stdin.buffer if path == STREAM else context.caller.open(Path(path))
    name = "standard input" if path == STREAM else path
    with seekable_copy(source) as file:
        yield Table(file, name, columns, encoding=encoding or "", sheet=sheet or "")


def check_rows(
    name: str, rows: Iterable[_T | InvalidInput], on_error: str, kind: Callable[[_T], str]
) -> tuple[Counter[str], int]:
    """Counts the valid rows by kind, and the invalid ones. Prints the first errors.

    Raises ``InvalidInput`` if a row is invalid and ``on_error`` is "stop".
    """
    kinds, invalid = Counter[str](), 0
    for row in rows:
        if not isinstance(row, InvalidInput):
            kinds[kind(row)] += 1
            continue
        invalid += 1
        if invalid <= _SHOWN_ERRORS:
            echo(f"notify: {row}", err=True)
    if invalid and on_error == "stop":
        raise InvalidInput(
            f"{name}: nothing was imported; correct the invalid rows ({invalid}),"
            " or use --on-error skip"
        )
    return kinds, invalid


def valid_rows(rows: Iterable[_T | InvalidInput]) -> Iterator[_T]:
    return (row for row in rows if not isinstance(row, InvalidInput))


def create_file(context: Context, path: str) -> AbstractContextManager[TextIO]:
    """Opens the file, or standard output, for an export."""
    return nullcontext(sys.stdout) if path == STREAM else context.caller.create_text(Path(path))
