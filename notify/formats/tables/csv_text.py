"""Splits CSV text into cells: detects the separator, counts lines, and limits a row's size."""

import csv
import re
from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Final, Self

from notify.core.fields.recipient_syntax import INVISIBLE
from notify.errors import InvalidInput
from notify.formats.tables.grid import Grid, GridLine
from notify.formats.tables.headings import Columns
from notify.formats.tables.rows import (
    LAST_HEADER_LINE,
    LONGEST_ROW,
    MAX_COLUMNS,
    ROW_TOO_LONG,
    Layout,
    TableRow,
)

_SEPARATORS: Final = (",", ";", "\t", "|")
# Excel's hidden first line, which declares the separator.
_DECLARATION: Final = re.compile(r"[\ufeff\"]*sep=([^\w\s\"]|\t)[\"\s,;]*", re.IGNORECASE)
_PADDING: Final = f'"{INVISIBLE}'


class _RowTooLong(Exception):
    """The lines of one row are longer than a row may be."""


class _RowSource:
    """Feeds lines to ``csv.reader``, and stops it before it collects an overlong row."""

    def __init__(self, lines: Iterator[str], number: int) -> None:
        self._lines = lines
        self._size = 0
        self.number = number
        self.row: list[str] = []
        """The lines of the current row."""

    def begin_row(self) -> int:
        """Returns the number of the row's first line."""
        self._size, self.row = 0, []
        return self.number + 1

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> str:
        line = next(self._lines)
        self.row.append(line)
        self.number += 1
        self._size += len(line)
        if self._size > LONGEST_ROW:
            raise _RowTooLong(ROW_TOO_LONG)
        return line


def csv_table(lines: Iterable[str], name: str, columns: Columns) -> Iterator[TableRow]:
    """The rows of CSV text that is in memory. Raises ``InvalidInput``."""
    return Grid(csv_lines(lines, name, columns), name, columns, Layout()).rows(0)


def csv_lines(lines: Iterable[str], name: str, columns: Columns) -> Iterator[GridLine]:
    """Yields every row, including the header. Raises ``InvalidInput`` if an error in a row of
    several lines leaves it unclear where the next row begins."""
    # Python's default limit is lower than ours, and its error does not name the cell.
    csv.field_size_limit(LONGEST_ROW + 1)
    rest = iter(lines)
    first = next(rest, "").removeprefix("\ufeff")
    declared = _DECLARATION.fullmatch(first)
    candidates = (declared[1], *_SEPARATORS) if declared else _SEPARATORS
    separator, rest = _detect(rest if declared else chain([first], rest), candidates, columns)
    source = _RowSource(rest, 1 if declared else 0)
    reader = csv.reader(source, strict=True, delimiter=separator, skipinitialspace=True)
    while True:
        number = source.begin_row()
        try:
            cells = next(reader)
        except StopIteration:
            return
        except (_RowTooLong, csv.Error) as error:
            if source.number > number:
                problem = "the rest of the file cannot be split into rows"
                raise InvalidInput(
                    f"{name}:{number}: {error}; {problem}: is a quotation mark missing?"
                ) from error
            if isinstance(error, _RowTooLong):
                # The beginning of the line shows which cell is too long.
                cells = next(csv.reader(source.row, delimiter=separator))
                yield GridLine(number, cells[:MAX_COLUMNS], problem=ROW_TOO_LONG)
            else:
                remedy = "check the quotation marks, and double those within a quoted text"
                yield GridLine(number, [], problem=f"{error}; {remedy}")
        else:
            last = source.number if source.number > number else 0
            yield GridLine(number, cells, last, indented=_indented(source.row, cells, separator))


def _indented(lines: list[str], cells: list[str], separator: str) -> list[int]:
    """The positions of the cells from which the reader has removed leading spaces."""
    text = separator + "".join(lines)
    if f"{separator} " not in text:
        return []
    # Each match is one cell. In a quoted one, a doubled quotation mark begins another quoted part.
    sign = re.escape(separator)
    found = re.findall(f'{sign}( *)((?:"[^"]*")+|[^{sign}]*)', text)[: len(cells)]
    return [at for at, (spaces, cell) in enumerate(found) if spaces and not cell.startswith('"')]


def _detect(
    lines: Iterator[str], candidates: Iterable[str], columns: Columns
) -> tuple[str, Iterator[str]]:
    """Returns the separator that gives the header the most known columns, and all the lines."""
    ranks = dict.fromkeys(candidates, (False, 0))
    read: list[str] = []
    size = 0
    for line in lines:
        read.append(line)
        size += len(line)
        for separator, rank in ranks.items():
            cells = line.split(separator, MAX_COLUMNS)
            familiar = [*filter(columns.is_familiar, (cell.strip(_PADDING) for cell in cells))]
            ranks[separator] = max(rank, (any(map(columns.is_key, familiar)), len(familiar)))
        has_header = max(ranks.values())[0]
        if has_header or len(read) >= LAST_HEADER_LINE or size > LONGEST_ROW:
            break
    return max(ranks, key=ranks.__getitem__), chain(read, lines)
