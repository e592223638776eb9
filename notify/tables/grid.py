"""Turns the cells of a CSV file or a sheet into rows: finds the header, and checks each row."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Final

from notify.core.recipient_syntax import trim
from notify.errors import InvalidInput
from notify.tables.damage import Unreadable, has_undecoded_bytes, spreadsheet_damage
from notify.tables.notation import cell_text
from notify.tables.rows import (
    IGNORE_REMEDY,
    LAST_HEADER_LINE,
    LONGEST_CELL,
    MAX_COLUMNS,
    Columns,
    Layout,
    TableRow,
    shown_name,
)

# An email address, a URL or a phone number, but not a date.
_CONTACT: Final = re.compile(
    r"[^\s@]+@\S+|https?://\S+|(?!\d{1,4}[-./]\d\d?[-./]\d{1,4}$)\+?(?:[ ()./-]*\d){7,}"
)
_LISTED_COLUMNS: Final = 5


@dataclass(frozen=True, slots=True)
class GridLine:
    """The cells of a row, by position. ``last`` is the last line of a row that spans several."""

    number: int
    cells: list[Any]
    last: int = 0
    problem: str = ""


def is_header(line: GridLine, columns: Columns) -> bool:
    texts = (cell for cell in line.cells if isinstance(cell, str))
    return not line.problem and any(columns.name_of(text) == columns.key for text in texts)


class Grid:
    """Reads the header from the lines, and then the rows below it.

    ``undecoded`` is the problem of a cell with bytes that could not be decoded. Raises
    ``InvalidInput`` if there is no usable header.
    """

    def __init__(
        self,
        lines: Iterator[GridLine],
        name: str,
        columns: Columns,
        layout: Layout,
        undecoded: str = "",
    ) -> None:
        self._lines = lines
        self._name = name
        self._columns = columns
        self._undecoded = undecoded
        header, titles = self._find_header()
        headings = [_heading(cell) for cell in header.cells]
        self._width = len(headings)
        while not headings[-1]:
            headings.pop()
        # An unknown column is None, and one without a heading is "".
        self._header = [heading and columns.name_of(heading) for heading in headings]
        pairs = zip(headings, self._header, strict=True)
        extra = [heading for heading, column in pairs if column is None]
        self._check_header(header.number, extra)
        self._check_repeats(header.number, headings)
        self._check_titles(header.number, titles)
        layout.header_line, layout.title_rows = header.number, len(titles)
        layout.ignored = extra

    def rows(self, after: int) -> Iterator[TableRow]:
        for line in self._lines:
            if line.number > after and not _is_empty(line):
                yield self._row(line)

    def _find_header(self) -> tuple[GridLine, list[GridLine]]:
        """Returns the header, and the rows above it that are not empty."""
        above: list[GridLine] = []
        for line in self._lines:
            if line.number > LAST_HEADER_LINE and not _is_empty(line):
                raise self._no_header(above)
            if is_header(line, self._columns):
                return line, above
            if not _is_empty(line):
                above.append(line)
        if not above:
            raise InvalidInput(f"{self._name}: is empty; the first line must name the columns")
        raise self._no_header(above)

    def _no_header(self, lines: Sequence[GridLine]) -> InvalidInput:
        """No cell is quoted here. The first line may be somebody's number, or a password from a
        file to which a schedule's recipients were linked."""
        key, name_of = self._columns.key, self._columns.name_of
        for line in lines:
            if line.problem:
                return self._error(line.number, line.problem)
            if any(name_of(_heading(cell)) for cell in line.cells):
                remedy = f"give this name to the column with {self._columns.key_holds}"
                return self._error(line.number, f"column {key!r} is missing; {remedy}")
        return InvalidInput(
            f"{self._name}: has no header; one of the first {LAST_HEADER_LINE} lines must name the"
            f" columns, and one column must be named {key!r}"
        )

    def _check_header(self, number: int, extra: Sequence[str]) -> None:
        if len(self._header) > MAX_COLUMNS:
            raise self._error(number, f"has more than {MAX_COLUMNS} columns")
        if extra and not self._columns.ignore_extra:
            names = ", ".join(map(shown_name, extra[:_LISTED_COLUMNS]))
            if len(extra) > _LISTED_COLUMNS:
                names += f" and {len(extra) - _LISTED_COLUMNS} more"
            noun, pronoun = ("column", "it") if len(extra) == 1 else ("columns", "them")
            raise self._error(
                number,
                f"unknown {noun} {names}; rename or remove {pronoun}, {IGNORE_REMEDY};"
                f" known: {self._columns.known}",
            )
        for column, remedy in self._columns.required.items():
            if column not in self._header:
                raise self._error(number, f"column {column!r} is missing; {remedy}")

    def _check_repeats(self, number: int, headings: Sequence[str]) -> None:
        seen: dict[str, str] = {}
        for heading, column in zip(headings, self._header, strict=True):
            if column in seen:
                both = f"as {shown_name(seen[column])} and {shown_name(heading)}"
                problem = f"column {shown_name(column)} appears twice, {both}; keep only one"
                raise self._error(number, problem)
            if column:
                seen[column] = heading

    def _check_titles(self, number: int, titles: Sequence[GridLine]) -> None:
        """Sorting a sheet can move its header down. The rows above it must not be dropped."""
        position = self._header.index(self._columns.key)
        for line in titles:
            if any(_CONTACT.fullmatch(_heading(c)) for c in line.cells[position : position + 1]):
                raise self._error(
                    line.number,
                    f"has a {self._columns.key}, but is above the header in line {number};"
                    " move the row below the header, or remove it",
                )

    def _row(self, line: GridLine) -> TableRow:
        def invalid(position: int, problem: str) -> TableRow:
            column = self._column(position) or f"number {position + 1}"
            return TableRow(number=line.number, column=column, problem=problem)

        for position, cell in enumerate(line.cells):
            if isinstance(cell, str) and len(cell) > LONGEST_CELL:
                return invalid(position, f"has more than {LONGEST_CELL} characters")
        if problem := line.problem or self._width_problem(line):
            return TableRow(number=line.number, problem=problem)
        cells = {}
        for position, cell in enumerate(line.cells):
            column = self._column(position)
            if _is_blank(cell) or (not column and self._columns.ignore_extra):
                continue
            if not column:
                problem = f"has a value, but no name in the header; name it, {IGNORE_REMEDY}"
                return invalid(position, problem)
            if problem := self._cell_problem(cell):
                return invalid(position, problem)
            cells[column] = cell
        return TableRow(number=line.number, cells=cells)

    def _column(self, position: int) -> str | None:
        return self._header[position] if position < len(self._header) else None

    def _width_problem(self, line: GridLine) -> str:
        count, expected = len(line.cells), len(self._header)
        surplus = line.cells[self._width :]
        # An unquoted separator shifts the rest of a text into the next column. If that column is
        # ignored, an empty cell too many is the only sign of it.
        too_many = surplus and (self._columns.ignore_extra or not all(map(_is_blank, surplus)))
        if count >= expected and not too_many:
            return ""
        upto = f" (up to line {line.last})" if line.last else ""
        remedy = "; put quotation marks around a text that has the separator" if too_many else ""
        return f"has {count} cells, the header has {expected}{upto}{remedy}"

    def _cell_problem(self, cell: Any) -> str:
        if isinstance(cell, str):
            if self._undecoded and has_undecoded_bytes(cell):
                return self._undecoded
            return spreadsheet_damage(cell)
        return cell.problem if isinstance(cell, Unreadable) else ""

    def _error(self, number: int, problem: str) -> InvalidInput:
        return InvalidInput(f"{self._name}:{number}: {problem}")


def _heading(cell: Any) -> str:
    return "" if isinstance(cell, Unreadable) else trim(cell_text(cell))


def _is_blank(cell: Any) -> bool:
    return isinstance(cell, str) and not trim(cell)


def _is_empty(line: GridLine) -> bool:
    return not line.problem and all(map(_is_blank, line.cells))
