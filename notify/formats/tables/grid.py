"""Turns the cells of a CSV file or a sheet into rows: finds the header, and checks each row."""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from notify.core.fields.recipient_syntax import trim
from notify.errors import InvalidInput
from notify.formats.tables.damage import Unreadable, has_undecoded_bytes, spreadsheet_damage
from notify.formats.tables.headings import Columns, shown_name
from notify.formats.tables.notation import cell_text, is_converted, is_suspect
from notify.formats.tables.rows import (
    IGNORE_REMEDY,
    LAST_HEADER_LINE,
    LONGEST_CELL,
    MAX_COLUMNS,
    Layout,
    TableRow,
)

_SEVERAL_IDS: Final = re.compile(r"[\w.@|:+-]+(?:[,;] ?[\w.@|:+-]+)+")
# An email address, a URL or a phone number, but not a date.
_CONTACT: Final = re.compile(
    r"[^\s@]+@\S+|https?://\S+|(?!\d{1,4}[-./]\d\d?[-./]\d{1,4}$)\+?(?:[ ()./-]*\d){7,}"
)
_LISTED_COLUMNS: Final = 5


@dataclass(frozen=True, slots=True)
class GridLine:
    """The cells of a row, by position. ``last`` is the last line of a row that spans several.

    ``indented`` are the positions of cells whose leading spaces were taken for layout.
    """

    number: int
    cells: list[Any]
    last: int = 0
    problem: str = ""
    indented: Collection[int] = ()
    hidden: bool = False


def find_header(
    lines: Iterable[GridLine], columns: Columns
) -> tuple[GridLine | None, list[GridLine]]:
    """Returns the header if there is one, and the rows above it that are not empty."""
    above: list[GridLine] = []
    for line in lines:
        if _is_empty(line):
            continue
        if line.number > LAST_HEADER_LINE:
            return None, above or [GridLine(line.number, [])]
        has_key = not line.problem and any(map(columns.is_key, _headings(line)))
        if has_key and not _is_data(line, above, columns):
            return line, above
        above.append(line)
    return None, above


def _is_data(line: GridLine, above: Sequence[GridLine], columns: Columns) -> bool:
    """A cell of data can look like a heading, as do a phone's label "Mobile" and the country "ID".

    Its row is then below the real header, which has a heading for each of its cells.
    """
    cells = _headings(line)
    has_contact = any(_CONTACT.fullmatch(part) for cell in cells for part in cell.split(" ::: "))
    return any(
        (len(headings) > len(cells) and any(map(columns.is_likely_key, headings)))
        or (has_contact and len(headings) >= len(cells))
        for headings in map(_headings, above)
    )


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
        self._layout = layout
        header, titles = find_header(lines, columns)
        if header is None:
            raise self._no_header(titles)
        headings = [_heading(cell) for cell in header.cells]
        self._width = len(headings)
        while not headings[-1]:
            headings.pop()
        if len(headings) > MAX_COLUMNS:
            raise self._error(header.number, f"has more than {MAX_COLUMNS} columns")
        if problem := self._absent_problem(headings):
            raise self._error(header.number, problem)
        # The columns that each position fills: None if its heading is unknown or empty.
        self._header = columns.resolve(headings)
        named = [pair for pair in zip(headings, self._header, strict=True) if pair[0]]
        self._check_header(header.number, [heading for heading, names in named if names is None])
        layout.used = self._used(header.number, headings)
        self._key = headings.index(layout.used[columns.key])
        self._check_titles(header.number, titles)
        self._is_padded = self._key in header.indented or _is_padded(header.cells[self._key])
        layout.header_line, layout.title_rows, layout.hidden_rows = header.number, len(titles), 0
        layout.suspect_rows = layout.first_suspect_line = 0
        layout.ignored = [heading for heading, names in named if not names]
        self._skips_columns = columns.ignore_extra or bool(layout.ignored)

    def rows(self, after: int) -> Iterator[TableRow]:
        for line in self._lines:
            if line.number <= after or _is_empty(line):
                continue
            if line.hidden and self._columns.refuses_hidden:
                problem = "is hidden or filtered out; show it, delete it, or use --on-error skip"
                yield TableRow(number=line.number, problem=problem)
            else:
                self._layout.hidden_rows += line.hidden
                yield self._row(line)

    def _no_header(self, lines: Sequence[GridLine]) -> InvalidInput:
        """No unknown cell is quoted here. The first line may be somebody's number, or a password
        from a file to which a schedule's recipients were linked."""
        columns, key = self._columns, self._columns.key
        if not lines:
            return InvalidInput(f"{self._name}: is empty; the first line must name the columns")
        for line in lines:
            if line.problem:
                return self._error(line.number, line.problem)
            if any(map(columns.is_familiar, headings := _headings(line))):
                problem = self._absent_problem(headings) or (
                    f"column {key!r} is missing; give this name to the column with"
                    f" {columns.key_holds}, or {columns.key_remedy(headings)}"
                )
                return self._error(line.number, problem)
        if key in columns.chosen:
            cells = [cell for line in lines for cell in _headings(line)]
            problem = self._absent_problem(cells) or columns.absent_problem(())
            return InvalidInput(f"{self._name}: {problem}")
        return InvalidInput(
            f"{self._name}: has no header; one of the first {LAST_HEADER_LINE} lines must name the"
            f" columns, and one column must be named {key!r}; if it has another name,"
            f" {columns.key_remedy()}"
        )

    def _absent_problem(self, headings: Sequence[str]) -> str:
        """A heading that an option names may be there, in another encoding."""
        problem = self._columns.absent_problem(headings)
        is_garbled = problem and self._undecoded and any(map(has_undecoded_bytes, headings))
        return f"{problem}, or {self._undecoded}" if is_garbled else problem

    def _check_header(self, number: int, extra: Sequence[str]) -> None:
        if extra and not self._columns.ignore_extra:
            names = ", ".join(map(shown_name, extra[:_LISTED_COLUMNS]))
            if len(extra) > _LISTED_COLUMNS:
                names += f" and {len(extra) - _LISTED_COLUMNS} more"
            noun, pronoun = ("column", "it") if len(extra) == 1 else ("columns", "them")
            raise self._error(
                number,
                f"unknown {noun} {names}; rename or remove {pronoun}, {IGNORE_REMEDY}"
                f"; known: {self._columns.known}",
            )
        if problem := self._columns.consent_problem(extra):
            raise self._error(number, problem)
        for column, remedy in self._columns.required.items():
            if not any(column in names for names in self._header if names):
                raise self._error(number, f"column {column!r} is missing; {remedy}")

    def _used(self, number: int, headings: Sequence[str]) -> dict[str, str]:
        """Returns the heading of each column, and refuses a column that has several."""
        found: dict[str, list[str]] = {}
        for heading, names in zip(headings, self._header, strict=True):
            for name in names or ():
                found.setdefault(name, []).append(heading)
        for name, (first, *others) in found.items():
            if others:
                both = f"as {shown_name(first)} and {shown_name(others[0])}"
                problem = f"column {shown_name(name)} appears twice, {both}; keep only one"
                remedy = self._columns.repeat_remedy(name, found[name])
                raise self._error(number, f"{problem}{remedy}")
        return {name: first for name, (first, *_) in found.items()}

    def _check_titles(self, number: int, titles: Sequence[GridLine]) -> None:
        """Sorting a sheet can move its header down. The rows above it must not be dropped."""
        position = self._key
        for line in titles:
            if any(_CONTACT.fullmatch(_heading(c)) for c in line.cells[position : position + 1]):
                raise self._error(
                    line.number,
                    f"has a {self._columns.key}, but is above the header in line {number};"
                    " move the row below the header, or remove it",
                )

    def _row(self, line: GridLine) -> TableRow:
        def invalid(position: int, problem: str) -> TableRow:
            column = (self._names(position) or (f"number {position + 1}",))[0]
            return TableRow(number=line.number, column=column, problem=problem)

        for position, cell in enumerate(line.cells):
            if isinstance(cell, str) and len(cell) > LONGEST_CELL:
                return invalid(position, f"has more than {LONGEST_CELL} characters")
        if problem := line.problem or self._width_problem(line):
            return TableRow(number=line.number, problem=problem)
        cells, apostrophes = {}, list[str]()
        for position, given in enumerate(line.cells):
            names = self._names(position)
            if _is_blank(given) or names == () or (not names and self._columns.ignore_extra):
                continue
            if not names:
                problem = f"has a value, but no name in the header; name it, {IGNORE_REMEDY}"
                return invalid(position, problem)
            cell = given
            if isinstance(cell, str) and cell.startswith("'"):
                if not self._columns.apostrophes:
                    apostrophes += names
                elif self._columns.apostrophes == "strip" and _is_blank(cell := cell[1:]):
                    continue
            if problem := self._cell_problem(cell):
                return invalid(position, problem)
            if position == self._key and isinstance(cell, str):
                cell = self._key_text(cell, line)
            for name in names:
                cells[name] = cell
        if self._is_suspect(cells):
            self._layout.add_suspect(line.number)
        return TableRow(number=line.number, cells=cells, apostrophes=apostrophes)

    def _is_suspect(self, cells: Mapping[str, Any]) -> bool:
        key = cells.get(self._columns.key)
        if isinstance(key, str) and (is_suspect(trim(key)) or _SEVERAL_IDS.fullmatch(trim(key))):
            return True
        others = (cells[name] for name in self._columns.identifiers if name in cells)
        return any(is_converted(each) or is_suspect(trim(cell_text(each))) for each in others)

    def _key_text(self, cell: str, line: GridLine) -> str:
        """A key may be an id, so spaces around it are layout only if its heading has some too."""
        if self._is_padded:
            return cell.strip(" ")
        return f" {cell}" if self._key in line.indented else cell

    def _names(self, position: int) -> tuple[str, ...] | None:
        return self._header[position] if position < len(self._header) else None

    def _width_problem(self, line: GridLine) -> str:
        count, expected = len(line.cells), len(self._header)
        surplus = line.cells[self._width :]
        # An unquoted separator shifts the rest of a text into the next column. If that column is
        # ignored, an empty cell too many is the only sign of it.
        too_many = surplus and (self._skips_columns or not all(map(_is_blank, surplus)))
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


def _headings(line: GridLine) -> list[str]:
    return [text for cell in line.cells if (text := _heading(cell))]


def _is_padded(cell: Any) -> bool:
    return isinstance(cell, str) and cell != cell.strip(" ")


def _is_blank(cell: Any) -> bool:
    return isinstance(cell, str) and not trim(cell)


def _is_empty(line: GridLine) -> bool:
    return not line.problem and all(map(_is_blank, line.cells))
