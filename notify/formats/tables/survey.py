"""Inspects a workbook before calamine loads it, for what calamine does not tell.

calamine holds each sheet as a full rectangle with a copy of every text, so a small file can need
gigabytes. It also reports a formula's error as an empty cell, which would be sent as "no value".
It drops the tabs and line breaks within an OpenDocument paragraph, and does not know hidden rows.
"""

import io
import posixpath
import re
from collections.abc import Mapping
from functools import lru_cache
from typing import IO, Final
from xml.parsers import expat
from zipfile import ZipFile

from notify.formats.tables.damage import Unreadable, formula_problem, is_formula_error
from notify.formats.tables.headings import shown_name

MAX_UNPACKED: Final = 256 << 20
"""In bytes, for the files within a workbook, and again for the texts of all its cells."""
MAX_CELLS: Final = 5_000_000
"""In all sheets together, each from A1 to its last row and column that has a value."""

XLSX_PART: Final = "xl/workbook.xml"
ODS_PART: Final = "content.xml"
_REFERENCE: Final = re.compile(r"([A-Za-z]{1,3})(\d+)")
_ODS_BREAKS: Final = {"tab": "\t", "line-break": "\n"}
_SAVE_AS_CSV: Final = "save the list as CSV, which has no such limit"
_NOT_COMPUTED: Final = Unreadable(
    "is a formula without a saved result; open the workbook in a spreadsheet program and save it"
)


class TooLarge(Exception):
    """A workbook exceeds a limit. The message says which, and what to do."""


def check_unpacked(size: int) -> None:
    if size > MAX_UNPACKED:
        raise TooLarge(f"has more than {MAX_UNPACKED >> 20} MiB when unpacked; {_SAVE_AS_CSV}")


class Survey:
    """Collects the cells of a workbook, and raises ``TooLarge`` as soon as a limit is exceeded.

    ``corrected`` has the cells that calamine misreads, by sheet, row and column, and ``hidden`` has
    each sheet's hidden rows. Rows and columns count from 1.
    """

    def __init__(self) -> None:
        self.corrected: dict[str, dict[int, dict[int, Unreadable | str]]] = {}
        self.hidden: dict[str, list[range]] = {}
        self._sheet = ""
        self._earlier_cells = self._rows = self._columns = self._text = 0

    def begin_sheet(self, name: str) -> None:
        self._earlier_cells += self._rows * self._columns
        self._sheet, self._rows, self._columns = name, 0, 0
        self.corrected[name], self.hidden[name] = {}, []

    def add(self, row: int, column: int, text_length: int) -> None:
        self._text += text_length
        check_unpacked(self._text)
        self._rows, self._columns = max(self._rows, row), max(self._columns, column)
        if self._earlier_cells + self._rows * self._columns > MAX_CELLS:
            raise TooLarge(
                f"has more than {MAX_CELLS} cells: sheet {shown_name(self._sheet)} reaches row"
                f" {self._rows} and column {self._columns}; delete stray cells, or {_SAVE_AS_CSV}"
            )

    def mark(self, row: int, column: int, cell: Unreadable | str) -> None:
        self.corrected[self._sheet].setdefault(row, {})[column] = cell

    def hide(self, rows: range) -> None:
        hidden = self.hidden[self._sheet]
        if hidden and hidden[-1].stop == rows.start:
            rows = range(hidden.pop().start, rows.stop)
        hidden.append(rows)


@lru_cache(maxsize=64)
def _error_cell(error: str) -> Unreadable:
    return Unreadable(formula_problem(error))


class _Part:
    """Reads one XML file as a stream. Tags and attributes come without their prefixes."""

    def read(self, file: IO[bytes]) -> None:
        parser = expat.ParserCreate()
        parser.buffer_text = True
        parser.StartElementHandler = lambda tag, given: self.start(
            _local(tag), {_local(name): value for name, value in given.items()}
        )
        parser.EndElementHandler = lambda tag: self.end(_local(tag))
        parser.CharacterDataHandler = self.text
        with file:
            parser.ParseFile(file)

    def start(self, tag: str, attributes: Mapping[str, str]) -> None:
        pass

    def end(self, tag: str) -> None:
        pass

    def text(self, text: str) -> None:
        pass


def _local(name: str) -> str:
    return name.rpartition(":")[2]


class _Elements(_Part):
    """The attributes of all elements with one tag."""

    def __init__(self, file: IO[bytes], tag: str) -> None:
        self._tag = tag
        self.found: list[Mapping[str, str]] = []
        self.read(file)

    def start(self, tag: str, attributes: Mapping[str, str]) -> None:
        if tag == self._tag:
            self.found.append(attributes)


class _SharedStrings(_Part):
    """The length of each text in an xlsx file's table of strings."""

    def __init__(self) -> None:
        self.lengths: list[int] = []

    def start(self, tag: str, attributes: Mapping[str, str]) -> None:
        if tag == "si":
            self.lengths.append(0)

    def text(self, text: str) -> None:
        if self.lengths:
            self.lengths[-1] += len(text)


class _XlsxSheet(_Part):
    def __init__(self, survey: Survey, strings: _SharedStrings) -> None:
        self._survey = survey
        self._lengths = strings.lengths
        self._row = self._column = 0
        self._tag = self._type = self._value = ""
        self._has_formula = self._has_text = False

    def start(self, tag: str, attributes: Mapping[str, str]) -> None:
        self._tag = tag
        if tag == "row":
            self._row, self._column = int(attributes.get("r", self._row + 1)), 0
            if attributes.get("hidden") in ("1", "true") or attributes.get("ht") in ("0", "0.0"):
                self._survey.hide(range(self._row, self._row + 1))
        elif tag == "c":
            self._column += 1
            if reference := _REFERENCE.fullmatch(attributes.get("r", "")):
                self._row, self._column = int(reference[2]), _column_number(reference[1])
            self._type, self._value = attributes.get("t", ""), ""
            self._has_formula = self._has_text = False
        elif tag == "f":
            self._has_formula = True
        elif tag == "is":
            self._has_text = True

    def text(self, text: str) -> None:
        if self._tag == "v":
            self._value = (self._value + text)[:100]

    def end(self, tag: str) -> None:
        self._tag = ""
        if tag != "c" or not (self._value or self._has_formula or self._has_text):
            return
        is_shared = self._type == "s" and self._value
        length = self._lengths[int(self._value)] if is_shared else 0
        self._survey.add(self._row, self._column, length)
        if self._type == "e":
            self._survey.mark(self._row, self._column, _error_cell(self._value))
        elif not (self._value or self._has_text or self._type == "str"):
            self._survey.mark(self._row, self._column, _NOT_COMPUTED)


@lru_cache(maxsize=1024)
def _column_number(letters: str) -> int:
    digits = (ord(letter) - ord("A") + 1 for letter in reversed(letters.upper()))
    return sum(digit * 26**place for place, digit in enumerate(digits))


def survey_xlsx(archive: ZipFile) -> Survey:
    parts = {name.lower(): name for name in archive.namelist()}

    def open_part(path: str) -> IO[bytes]:
        return archive.open(parts[posixpath.join("/xl", path).lstrip("/").lower()])

    survey, strings = Survey(), _SharedStrings()
    if "xl/sharedstrings.xml" in parts:
        strings.read(open_part("sharedStrings.xml"))
    relations = _Elements(open_part("_rels/workbook.xml.rels"), "Relationship").found
    targets = {relation["Id"]: relation["Target"] for relation in relations}
    for sheet in _Elements(archive.open(XLSX_PART), "sheet").found:
        survey.begin_sheet(sheet["name"])
        _XlsxSheet(survey, strings).read(open_part(targets[sheet["id"]]))
    return survey


class _OdsContent(_Part):
    """OpenDocument writes equal neighbours once, with the number of repeats."""

    def __init__(self, survey: Survey) -> None:
        self._survey = survey
        self._rows = self._columns = range(1)
        self._cell: Mapping[str, str] = {}
        self._shown, self._length = "", 0
        self._paragraphs: list[list[str]] = []
        self._in_paragraph = self._in_annotation = self._has_break = False

    def start(self, tag: str, attributes: Mapping[str, str]) -> None:
        if tag == "table":
            self._survey.begin_sheet(attributes.get("name", ""))
            self._rows = range(1)
        elif tag == "table-row":
            self._rows = _following(self._rows, attributes.get("number-rows-repeated"))
            self._columns = range(1)
            if attributes.get("visibility") in ("collapse", "filter"):
                self._survey.hide(self._rows)
        elif tag in ("table-cell", "covered-table-cell"):
            self._columns = _following(self._columns, attributes.get("number-columns-repeated"))
            self._cell, self._shown = attributes, ""
            self._length = len(attributes.get("string-value", "") + attributes.get("formula", ""))
            self._paragraphs, self._has_break = [], False
        elif tag == "annotation":
            self._in_annotation = True
        elif tag == "p" and not self._in_annotation:
            self._in_paragraph = True
            self._paragraphs.append([])
        elif tag == "s":
            count = int(attributes.get("c", 1))
            check_unpacked(self._length + count)
            self._append(" " * count)
        elif tag in _ODS_BREAKS and self._in_paragraph:
            self._has_break = True
            self._append(_ODS_BREAKS[tag])

    def text(self, text: str) -> None:
        self._shown = (self._shown + text.strip())[-100:]
        self._append(text)

    def _append(self, text: str) -> None:
        self._length += len(text)
        if self._in_paragraph:
            self._paragraphs[-1].append(text)

    def end(self, tag: str) -> None:
        if tag == "p":
            self._in_paragraph = False
        elif tag == "annotation":
            self._shown, self._in_annotation = "", False
        if tag not in ("table-cell", "covered-table-cell"):
            return
        if "value-type" not in self._cell and "formula" not in self._cell:
            return
        count = len(self._rows) * len(self._columns)
        self._survey.add(self._rows[-1], self._columns[-1], count * self._length)
        if self._cell.get("value-type") == "error" or is_formula_error(self._shown):
            self._mark(_error_cell(self._shown))
        elif self._has_break and self._cell.get("value-type") == "string":
            self._mark("\n".join(map("".join, self._paragraphs)))

    def _mark(self, cell: Unreadable | str) -> None:
        for row in self._rows:
            for column in self._columns:
                self._survey.mark(row, column, cell)


def _following(previous: range, repeats: str | None) -> range:
    return range(previous.stop, previous.stop + int(repeats or 1))


def survey_ods(archive: ZipFile) -> Survey:
    survey = Survey()
    _OdsContent(survey).read(archive.open(ODS_PART))
    return survey


def survey_xls(content: bytes) -> Survey:
    import xlrd

    survey = Survey()
    options = {"logfile": io.StringIO(), "ragged_rows": True, "on_demand": True}
    with xlrd.open_workbook(file_contents=content, formatting_info=True, **options) as book:
        for sheet in book:
            survey.begin_sheet(sheet.name)
            for index in sorted(index for index, row in sheet.rowinfo_map.items() if row.hidden):
                survey.hide(range(index + 1, index + 2))
            for row, cells in enumerate(sheet.get_rows(), 1):
                for column, cell in enumerate(cells, 1):
                    if cell.ctype in (xlrd.XL_CELL_EMPTY, xlrd.XL_CELL_BLANK):
                        continue
                    is_text = cell.ctype == xlrd.XL_CELL_TEXT
                    survey.add(row, column, len(cell.value) if is_text else 0)
                    if cell.ctype == xlrd.XL_CELL_ERROR:
                        error = xlrd.error_text_from_code.get(cell.value, "")
                        survey.mark(row, column, _error_cell(error))
    return survey
