"""Detects a file's format and encoding by its content, and reads it with the right module."""

import codecs
import gzip
import io
import os
import re
import zlib
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import cached_property
from shutil import copyfileobj
from tempfile import TemporaryFile
from typing import Any, BinaryIO, Final, TextIO, cast

from notify.errors import InvalidInput, UsageError
from notify.formats.tables.code_pages import (
    Detection,
    detect_encoding,
    differing_words,
    sample_words,
)
from notify.formats.tables.csv_text import csv_lines
from notify.formats.tables.grid import Grid
from notify.formats.tables.headings import Columns, plain_name, skip_option
from notify.formats.tables.json_text import array_items, json_row, line_items
from notify.formats.tables.rows import LONGEST_ROW, Layout, TableRow

_CHUNK: Final = 1 << 16
_NAME_IT: Final = 'name the encoding with --encoding, or save the file as "CSV UTF-8"'
_GZIP: Final = b"\x1f\x8b"
# A ZIP archive (.xlsx, .ods), and Microsoft's older container (.xls).
_WORKBOOKS: Final = (b"PK\x03\x04", b"\xd0\xcf\x11\xe0")
# The mark of UTF-32 begins like that of UTF-16, so it comes first.
_MARKS: Final = {
    "utf-32": (codecs.BOM_UTF32_LE, codecs.BOM_UTF32_BE),
    "utf-16": (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE),
    "utf-8": (codecs.BOM_UTF8,),
}
_UNMARKED: Final = {
    "utf-16-le": re.compile(rb"(?:[^\0]\0){4}"),
    "utf-16-be": re.compile(rb"(?:\0[^\0]){4}"),
}
_OTHER_FORMATS: Final = {
    "a PDF file": re.compile(rb"%PDF-"),
    "a Rich Text file": re.compile(rb"\{\\rtf"),
    "an HTML or XML file": re.compile(rb"(?i)(?:\xef\xbb\xbf)?\s*<(?:\?xml|!doctype|html|table)"),
    "a Parquet file": re.compile(rb"PAR1\x15"),
    "a compressed archive": re.compile(
        rb"PK\x03\x04|BZh\d1AY|\xfd7zXZ|7z\xbc\xaf|Rar!\x1a|\x28\xb5\x2f\xfd"
    ),
}
_JSON_LINES: Final = re.compile(r"[\s\ufeff]*\{")
_JSON_ARRAY: Final = re.compile(r'[\s\ufeff]*\[\s*(?:["{\[\]]|$)')
_JSON_WRAPPER: Final = re.compile(r'[\s\ufeff]*\{\s*"(\w+)"\s*:\s*\[\s*[{\]]')
_LATER_JSON: Final = re.compile(r'((?:[^\n"]*\n){1,10}?)\s*(?:\[\s*)?\{\s*"[\w .-]+"\s*:')


class Table:
    """The rows of an open file, which can be read any number of times, one reading at a time.

    ``name`` names the file in errors. ``encoding`` is the declared one, or "utf-16" or "utf-32" if
    the file has such a byte order mark. Otherwise it is empty, and ``layout`` has a detected one.
    """

    def __init__(
        self, file: BinaryIO, name: str, columns: Columns, *, encoding: str = "", sheet: str = ""
    ) -> None:
        """Raises ``InvalidInput`` if the file cannot be read or does not fit the options, and
        ``UsageError`` for an unknown encoding."""
        try:
            "a".encode(encoding or "utf-8")
        except (LookupError, ValueError):
            raise UsageError("--encoding: is not a known text encoding") from None
        self.name = name
        self.encoding = encoding
        self.layout = Layout()
        self._file = file
        self._columns = columns
        self._sheet = sheet
        self._opened_as = self._size_and_mtime()
        with self._open() as raw:
            self._is_workbook = raw.read(4) in _WORKBOOKS
        if self._is_workbook:
            return
        if sheet:
            raise InvalidInput(f"{name}: is not a workbook, so it has no sheets; remove --sheet")
        with self._open_unpacked() as content:
            self._start = content.read(_CHUNK)
        self._check_start()

    def chunks(self) -> Iterator[bytes]:
        """Yields the file's bytes as they are stored."""
        with self._open() as raw:
            while chunk := raw.read(_CHUNK):
                yield chunk

    def rows(self, after: int = 0) -> Iterator[TableRow]:
        """Yields the rows that begin after line ``after`` and are not empty.

        Raises ``InvalidInput`` if the file cannot be split into rows, or changes while it is read.
        """
        yield from self._sheet_rows(after) if self._is_workbook else self._text_rows(after)
        self.check_unchanged()

    def check_unchanged(self) -> None:
        """Raises ``InvalidInput`` if the file has changed since it was opened."""
        if self._size_and_mtime() != self._opened_as:
            raise InvalidInput(f"{self.name}: was changed while it was read")

    def ignore_unless(self, column: str, fits: Callable[[Any], bool]) -> str:
        """Treats a column as an extra one if it has cells, but none that fits.

        This applies only if extra columns are ignored, and the user has not chosen this one.
        Returns the heading that is ignored from now on, or "".
        """
        columns, has_cells = self._columns, False
        if not columns.ignore_extra or column in columns.chosen:
            return ""
        for row in self.rows():
            if self.layout.header_line and column not in self.layout.used:
                return ""
            if (cell := row.cells.get(column)) not in (None, ""):
                if fits(cell):
                    return ""
                has_cells = True
        if not has_cells:
            return ""
        heading, self.layout = self.layout.used.get(column, column), Layout()
        self._columns = replace(columns, only_if_chosen=(*columns.only_if_chosen, column))
        return heading

    def refuse_consent_columns(self, remedy: Callable[[str], str]) -> None:
        """Sets ``Columns.consent_remedy`` for the readings that follow."""
        self._columns = replace(self._columns, consent_remedy=remedy)

    def equivalent_encodings(self, names: Iterable[str]) -> list[str]:
        """Returns those values of ``encoding`` that give the same text, if it is not Unicode."""
        if self._is_workbook or self._is_unicode:
            return []
        detected = self._detection.encoding
        if not (own := self.encoding or detected):
            return []
        codec_of = {name: name or detected for name in names if name or detected}
        return [n for n, codec in codec_of.items() if not differing_words(self._words, own, codec)]

    def skip_remedy(self, column: str) -> str:
        """Continues an error about a column with the option that skips it, if that can help."""
        if column not in self._columns.optional or column not in self.layout.used:
            return ""
        return f"; {skip_option(self.layout.used[column])} leaves this column out"

    def _sheet_rows(self, after: int) -> Iterator[TableRow]:
        # Imported late: most files are text, and need no library for workbooks.
        from notify.formats.tables.workbooks import sheet_lines

        with self._open() as raw:
            lines = sheet_lines(raw, self.name, self._sheet, self._columns, self.layout)
            yield from Grid(lines, self.name, self._columns, self.layout).rows(after)

    def _text_rows(self, after: int) -> Iterator[TableRow]:
        encoding, undecoded = self._decoding()
        if not (self.encoding or self._is_unicode):
            self.layout.detected_encoding = self._detection.encoding
        start, columns = self._start.decode(encoding, errors="ignore"), self._columns
        with (
            self._open_unpacked() as content,
            io.TextIOWrapper(content, encoding, errors="surrogateescape", newline="") as text,
        ):
            wrapper = _JSON_WRAPPER.match(start)
            is_wrapped = wrapper is not None and plain_name(wrapper[1]) in columns.json_lists
            if is_wrapped or _JSON_ARRAY.match(start):
                items = array_items(text, self.name, is_wrapped=is_wrapped)
            elif _JSON_LINES.match(start):
                items = line_items(_bounded_lines(text), self.name)
            elif (later := _LATER_JSON.match(start)) and columns.key not in later[1].lower():
                raise InvalidInput(f"{self.name}:1: has text before its JSON; remove that text")
            else:
                lines = csv_lines(_bounded_lines(text), self.name, columns)
                yield from Grid(lines, self.name, columns, self.layout, undecoded).rows(after)
                return
            self.layout.suspect_rows = self.layout.first_suspect_line = 0
            for number, item in items:
                if number > after:
                    yield json_row(self.name, number, item, columns, self.layout, undecoded)
            # Only now are all keys known. An object need not have one that is to be skipped.
            seen = self.layout.used.values()
            if seen and not after and (problem := columns.absent_problem(seen, with_skipped=False)):
                raise InvalidInput(f"{self.name}: {problem}")

    def _check_start(self) -> None:
        """Refuses other formats, and compares the byte order mark with the declared encoding."""
        for kind, signature in _OTHER_FORMATS.items():
            if signature.match(self._start):
                raise InvalidInput(f"{self.name}: is {kind}; save the list as CSV or .xlsx")
        marked = next((name for name, mark in _MARKS.items() if self._start.startswith(mark)), "")
        if not self.encoding:
            self.encoding = "" if marked == "utf-8" else marked
        declared = codecs.lookup(self.encoding or "utf-8").name
        if not declared.startswith(marked):
            raise InvalidInput(
                f"{self.name}: is {marked.upper()}, not {self.encoding}; remove --encoding"
            )
        for encoding, signature in _UNMARKED.items():
            if signature.match(self._start) and not declared.startswith(("utf-16", "utf-32")):
                raise InvalidInput(f"{self.name}: is UTF-16; use --encoding {encoding}")
        if declared.startswith(("utf-16", "utf-32")) and self._start and 0 not in self._start:
            raise InvalidInput(f"{self.name}: is not {self.encoding}; remove or correct --encoding")

    def _decoding(self) -> tuple[str, str]:
        """Returns the codec to use, and the problem of a cell that it cannot decode."""
        if not (self.encoding or self._is_unicode):
            detected, likely = self._detection
            if detected:
                return detected, f"is not {detected}, as other rows are; {_NAME_IT}"
            guesses = f", and may be {' or '.join(likely)}" if likely else ""
            return "utf-8", f"is not UTF-8{guesses}; {_NAME_IT}"
        declared = codecs.lookup(self.encoding or "utf-8").name
        if declared.startswith("utf-8"):
            return "utf-8-sig", f"is not UTF-8; {_NAME_IT}"
        if not declared.startswith("utf-") and self._is_unicode and self._words:
            # Most encodings would decode it to other letters. This refuses the affected rows.
            return "ascii", f"is UTF-8, not {self.encoding}; remove --encoding"
        return self.encoding, f"is not {self.encoding}; correct --encoding"

    @cached_property
    def _is_unicode(self) -> bool:
        """Whether the file is declared or marked as Unicode, or is valid UTF-8. One cell may be
        valid by chance, but a whole file in another encoding almost never is."""
        is_declared = self.encoding and codecs.lookup(self.encoding).name.startswith("utf-")
        if is_declared or self._start.startswith(codecs.BOM_UTF8):
            return True
        decoder = codecs.getincrementaldecoder("utf-8")()
        with self._open_unpacked() as content:
            try:
                while chunk := content.read(_CHUNK):
                    decoder.decode(chunk)
                decoder.decode(b"", final=True)
            except UnicodeDecodeError:
                return False
        return True

    @cached_property
    def _words(self) -> list[bytes]:
        with self._open_unpacked() as content:
            return sample_words(content)

    @cached_property
    def _detection(self) -> Detection:
        return detect_encoding(self._words)

    @contextmanager
    def _open(self) -> Iterator[BinaryIO]:
        try:
            with os.fdopen(os.dup(self._file.fileno()), "rb") as raw:
                raw.seek(0)
                yield raw
        except UnicodeError as error:
            encoding = self.encoding or "UTF-8"
            raise InvalidInput(f"{self.name}: cannot be read as {encoding}") from error
        except (EOFError, zlib.error, gzip.BadGzipFile) as error:
            raise InvalidInput(f"{self.name}: is a damaged gzip file") from error
        except OSError as error:
            raise InvalidInput(f"{self.name}: cannot be read: {error.strerror}") from error

    @contextmanager
    def _open_unpacked(self) -> Iterator[BinaryIO]:
        with self._open() as raw:
            is_packed = raw.read(len(_GZIP)) == _GZIP
            raw.seek(0)
            yield io.BufferedReader(gzip.GzipFile(fileobj=raw), _CHUNK) if is_packed else raw

    def _size_and_mtime(self) -> tuple[int, int]:
        stat = os.fstat(self._file.fileno())
        return stat.st_size, stat.st_mtime_ns


def _bounded_lines(file: TextIO) -> Iterator[str]:
    """Yields the file's lines; an overlong one is cut off just beyond the limit."""
    while line := file.readline(LONGEST_ROW + 1):
        rest = line
        while len(rest) >= LONGEST_ROW and not rest.endswith(("\n", "\r")):
            rest = file.readline(LONGEST_ROW)
        yield line


@contextmanager
def seekable_copy(source: BinaryIO) -> Iterator[BinaryIO]:
    """Copies a pipe to an unnamed temporary file, because a table is read more than once."""
    with TemporaryFile("w+b") as file:
        copyfileobj(source, file)
        file.flush()
        yield cast(BinaryIO, file)
