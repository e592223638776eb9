"""Reads notifications from a file, one per row: CSV or JSON Lines, optionally in gzip.

Errors name file, line and column, and never quote the content. As in a spreadsheet, the case of a
column's name, blanks around a name or value, and empty rows and columns do not matter.
"""

import codecs
import csv
import gzip
import hashlib
import io
import json
import os
import re
import zlib
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass, field
from itertools import chain
from shutil import copyfileobj
from tempfile import TemporaryFile
from types import MappingProxyType
from typing import Any, BinaryIO, Final, TextIO, cast

from notify.batches.batch import Batch, Row
from notify.compat.batches.fingerprints import earlier_fingerprints
from notify.config import Settings
from notify.core.notification import VERSION, Notification
from notify.core.recipient_syntax import INVISIBLE
from notify.core.untrusted_json import read_json
from notify.errors import InvalidInput, InvalidNotification, UsageError
from notify.intake import SendRequest, build
from notify.intake.request import FIELDS, RENDERED, TIMING
from notify.templates import Templates

STDIN: Final = "-"
# A row is published at once, and its template is rendered here.
_FIELDS: Final = tuple(name for name in FIELDS if name not in (*TIMING, "template_version"))
# A cell holds one text. Labels and variables have a column for each name.
COLUMNS: Final = tuple(
    name for name in _FIELDS if name not in ("attachments", "labels", "variables", "created_at")
)
LONGEST_ROW: Final = 1 << 20
LONGEST_CELL: Final = 1 << 17
_CELL_TOO_LONG: Final = f"has more than {LONGEST_CELL} characters"
_LABEL: Final = "label."
_VARIABLE: Final = "var."
# These cells are not stripped: their text may be indented.
_VERBATIM: Final = ("body", "html")
# Excel's hidden first line, which declares the delimiter.
_SEPARATOR: Final = re.compile(r"[\ufeff\"]*sep=([^\w\s\"]|\t)[\"\s,;]*", re.IGNORECASE)
_NAME: Final = re.compile(r"[A-Za-z_.-]{1,32}")
_KEY: Final = re.compile(r'"([A-Za-z_]{1,32})"\s*:')
# Bytes that cannot be decoded become these surrogates.
_UNDECODED: Final = re.compile("[\udc80-\udcff]")
_OTHER_ENCODING: Final = "has bytes that are invalid in this encoding; set --encoding"
_CHUNK: Final = 1 << 16
_UTF_16: Final = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)

NotificationFactory = Callable[[SendRequest], Notification]
"""Builds a row's notification. Raises ``InvalidNotification``."""


@dataclass(frozen=True, kw_only=True, slots=True)
class FileFormat:
    """A file and how to read it. ``defaults`` fill empty cells, by column."""

    path: str
    encoding: str = ""
    defaults: Mapping[str, str] = field(default_factory=dict)

    def to_dict(self) -> dict[str, Any]:
        return asdict(self)


class RecipientFile:
    """The rows of a file, which can be read any number of times.

    ``fingerprint`` covers all that determines the rows: content, encoding, defaults and the
    template's version. ``fingerprints`` has it first, then those that earlier releases computed.
    """

    def __init__(
        self, file_format: FileFormat, file: BinaryIO, settings: Settings, templates: Templates
    ) -> None:
        """Hashes the file. Raises ``InvalidInput`` if it cannot be read, and ``UsageError`` for an
        unknown encoding."""
        try:
            "a".encode(file_format.encoding or "utf-8")
        except (LookupError, ValueError):
            raise UsageError("--encoding: is not a known text encoding") from None
        self.name = "standard input" if file_format.path == STDIN else file_format.path
        self._format = file_format
        self._file = file
        self._settings = settings
        self._templates = templates
        self._opened_as = self._size_and_mtime()
        hashed = hashlib.sha256()
        with self._translate_errors():
            file.seek(0)
            while chunk := file.read(_CHUNK):
                hashed.update(chunk)
        template = file_format.defaults.get("template")
        version = templates.get(template).version if template else ""
        texts = templates.get(template).texts if template else {}
        earlier = earlier_fingerprints(
            hashed.hexdigest(), file_format.encoding, file_format.defaults, texts
        )
        options = [
            file_format.encoding,
            {k: v for k, v in file_format.defaults.items() if v},
            version,
        ]
        if any(options):
            hashed.update(json.dumps(options, sort_keys=True).encode())
        self.fingerprint = hashed.hexdigest()
        self.fingerprints = self.fingerprint, *earlier

    def check_same(self, batch: Batch) -> None:
        """Raises ``InvalidInput`` where these are not the rows that the batch began with."""
        if batch.fingerprint not in self.fingerprints:
            raise InvalidInput(f"{self.name}: it or its template is not what it was")

    def rows(self, batch: str, after: int = 0) -> Iterator[Row]:
        """Yields the rows that begin after line ``after``. A row without an id gets ``batch:line``.

        Raises ``InvalidInput`` if the file cannot be split into rows, or changes while it is read.
        """
        with self._translate_errors(), os.fdopen(os.dup(self._file.fileno()), "rb") as file:
            file.seek(0)
            plain: io.BufferedReader = file
            if file.peek(2)[:2] == b"\x1f\x8b":
                plain = io.BufferedReader(gzip.GzipFile(fileobj=file), _CHUNK)
            start = plain.peek(_CHUNK)[:_CHUNK]
            encoding = self._format.encoding or "utf-8-sig"
            if start.startswith(_UTF_16) and not self._format.encoding:
                raise InvalidInput(f"{self.name}: is not UTF-8; try --encoding utf-16")
            is_json = start.decode(encoding, errors="ignore").lstrip().startswith("{")
            with io.TextIOWrapper(plain, encoding, errors="surrogateescape", newline="") as text:
                lines, defaults = _bounded_lines(text), self._format.defaults
                if is_json:
                    yield from json_rows(lines, batch, self._build, defaults, after)
                else:
                    yield from csv_rows(lines, self.name, batch, self._build, defaults, after)
        if self._size_and_mtime() != self._opened_as:
            raise InvalidInput(f"{self.name}: was changed while it was read")

    def _build(self, request: SendRequest) -> Notification:
        return build(request, self._templates, self._settings)

    def _size_and_mtime(self) -> tuple[int, int]:
        stat = os.fstat(self._file.fileno())
        return stat.st_size, stat.st_mtime_ns

    @contextmanager
    def _translate_errors(self) -> Iterator[None]:
        try:
            yield
        except UnicodeError as error:
            encoding = self._format.encoding or "UTF-8"
            raise InvalidInput(f"{self.name}: cannot be read as {encoding}") from error
        except (EOFError, zlib.error, gzip.BadGzipFile) as error:
            raise InvalidInput(f"{self.name}: is a damaged gzip file") from error
        except OSError as error:
            raise InvalidInput(f"{self.name}: cannot be read: {error.strerror}") from error


@contextmanager
def open_recipient_file(
    file_format: FileFormat, source: BinaryIO, settings: Settings, templates: Templates
) -> Iterator[RecipientFile]:
    """Reads the rows of an open file. Standard input or a pipe is copied to an unnamed temporary
    file, because rows are read more than once. Raises ``InvalidInput`` and ``UsageError``."""
    if file_format.path != STDIN and source.seekable():
        yield RecipientFile(file_format, source, settings, templates)
        return
    with TemporaryFile("w+b") as file:
        copyfileobj(source, file)
        file.flush()
        yield RecipientFile(file_format, cast(BinaryIO, file), settings, templates)


def csv_rows(
    lines: Iterable[str],
    name: str,
    batch: str,
    build: NotificationFactory = build,
    defaults: Mapping[str, str] = MappingProxyType({}),
    after: int = 0,
) -> Iterator[Row]:
    """Yields the rows of CSV text that begin after line ``after``.

    The header names fields of a notification (``data`` is JSON), ``label.NAME``, and with a
    ``template`` its variables as ``var.NAME``. The delimiter is a comma, a semicolon or a tab.
    ``name`` names the file in errors. Raises ``InvalidInput`` if the text cannot be split into
    rows.
    """
    # Python's default limit is lower than ours, and its error does not name the cell.
    csv.field_size_limit(LONGEST_ROW + 1)
    source = _CsvLines(lines)
    reader = csv.reader(source, strict=True, delimiter=source.delimiter, skipinitialspace=True)
    header = _read_header(reader, source, name, defaults)
    while True:
        line = source.line + 1
        try:
            cells = next(reader)
        except StopIteration:
            return
        except (_LineTooLong, csv.Error) as error:
            if source.line > line:
                problem = "the rest of the file cannot be split into rows"
                raise InvalidInput(
                    f"{name}:{line}: {error}; {problem}: is a quotation mark missing?"
                ) from error
            column, problem = "", str(error)
            if isinstance(error, _LineTooLong):
                # The beginning of the line shows which cell is too long.
                cells = next(csv.reader([source.last], delimiter=source.delimiter))
                column, problem = _longest_column(header, cells), _CELL_TOO_LONG
            yield Row(number=line, column=column, problem=problem)
            continue
        if line <= after or not any(cell.strip(INVISIBLE) for cell in cells):
            continue
        try:
            filled = {
                **defaults,
                **_cells_by_column(header, cells, source.line if source.line > line else 0),
            }
            values, variables = _split_cells(filled)
        except InvalidNotification as error:
            yield Row.invalid(line, error)
        else:
            yield _row(line, batch, values, variables, build)


class _LineTooLong(Exception):
    """A line is longer than a row may be."""


class _CsvLines:
    """Feeds lines to ``csv.reader``: detects the delimiter, counts lines, and keeps the
    ``last``."""

    def __init__(self, lines: Iterable[str]) -> None:
        given = iter(lines)
        first, self.line = next(given, ""), 0
        declared = _SEPARATOR.fullmatch(first)
        if declared:
            first, self.line = next(given, ""), 1

        def known_columns(delimiter: str) -> int:
            cells = first.split(delimiter)
            return sum(_is_known(_column(cell.strip(f'"{INVISIBLE}'))) for cell in cells)

        self.delimiter = max((declared[1] if declared else ",", ",", ";", "\t"), key=known_columns)
        self._lines = chain([first] if first else [], given)
        self.last = ""

    def __iter__(self) -> "_CsvLines":
        return self

    def __next__(self) -> str:
        self.last = next(self._lines)
        self.line += 1
        if len(self.last) > LONGEST_ROW:
            raise _LineTooLong(f"has more than {LONGEST_ROW} characters")
        return self.last


def _bounded_lines(file: TextIO) -> Iterator[str]:
    """Yields the file's lines; an overlong one is cut off just beyond the limit."""
    while line := file.readline(LONGEST_ROW + 1):
        rest = line
        while len(rest) >= LONGEST_ROW and not rest.endswith(("\n", "\r")):
            rest = file.readline(LONGEST_ROW)
        yield line


def _is_known(column: str) -> bool:
    return column in COLUMNS or column.startswith((_LABEL, _VARIABLE))


def _column(cell: str) -> str:
    """Normalises a column's name. The name of a label keeps its case."""
    kind, dot, label = cell.strip(INVISIBLE).partition(".")
    name = f"{kind}{dot}".lower()
    return f"{name}{label}" if name == _LABEL else f"{name}{label.lower()}"


def _read_header(
    reader: Any, source: _CsvLines, name: str, defaults: Mapping[str, str]
) -> list[str]:
    """Reads and checks the column names. Empty names at the end are dropped."""
    try:
        cells = next(reader, None)
    except (csv.Error, _LineTooLong) as error:
        raise InvalidInput(f"{name}:{source.line}: {error}") from error
    if not cells:
        raise InvalidInput(f"{name}: is empty; the first line must name the columns")
    header = [_column(cell) for cell in cells]
    while header and not header[-1]:
        header.pop()
    named = [column for column in header if column]
    for number, column in enumerate(header, 1):
        if column and not _is_known(column):
            # If the header is missing, this cell is somebody's number or text. A lone word may be
            # a password, to whose file somebody has linked a schedule's recipients.
            is_name = len(header) > 1 and _NAME.fullmatch(column)
            shown = repr(column) if is_name else f"number {number}"
            known = ", ".join(COLUMNS)
            raise InvalidInput(f"{name}:{source.line}: unknown column {shown}; known: {known}")
    for column in ("channel", "recipient"):
        if column not in header and column not in defaults:
            raise InvalidInput(f"{name}:{source.line}: column {column!r} is missing")
    if len(set(named)) < len(named):
        raise InvalidInput(f"{name}:{source.line}: a column appears twice")
    return header


def _longest_column(header: Sequence[str], cells: Sequence[str]) -> str:
    """The column of the longest cell."""
    number = max(range(len(cells)), key=lambda each: len(cells[each]))
    return header[number] if number < len(header) else f"number {number + 1}"


def _cells_by_column(header: Sequence[str], cells: list[str], last: int) -> dict[str, str]:
    """Checks a row and returns its non-empty cells by column. ``last`` is the last line of a row
    that spans several, otherwise 0."""
    if any(len(cell) > LONGEST_CELL for cell in cells):
        raise InvalidNotification(_longest_column(header, cells), _CELL_TOO_LONG)
    while len(cells) > len(header) and not cells[-1].strip(INVISIBLE):
        cells.pop()
    if len(cells) != len(header):
        upto = f" (up to line {last})" if last else ""
        problem = f"has {len(cells)} cells, the header has {len(header)}{upto}"
        raise InvalidNotification("", problem)
    filled = {}
    for number, (column, cell) in enumerate(zip(header, cells, strict=True), 1):
        value = cell.strip(INVISIBLE)
        if value and not column:
            raise InvalidNotification(f"number {number}", "has a value, but no name in the header")
        if value and not value.isascii() and _UNDECODED.search(value):
            raise InvalidNotification(column, _OTHER_ENCODING)
        if value:
            filled[column] = cell if column in _VERBATIM else value
    return filled


def _split_cells(filled: Mapping[str, str]) -> tuple[dict[str, Any], dict[str, str]]:
    """Splits cells into the fields of a notification and the variables of a template."""
    labels, variables, values = {}, {}, dict[str, Any]()
    for column, cell in filled.items():
        if column.startswith(_LABEL):
            labels[column.removeprefix(_LABEL)] = cell
        elif column.startswith(_VARIABLE):
            variables[column.removeprefix(_VARIABLE)] = cell
        elif column == "data":
            try:
                values[column] = read_json(cell)
            except ValueError as error:
                raise InvalidNotification("data", f"is not valid JSON: {error}") from None
        else:
            values[column] = cell.lower() if column in ("channel", "priority") else cell
    return values | {"labels": labels}, variables


def json_rows(
    lines: Iterable[str],
    batch: str,
    build: NotificationFactory,
    defaults: Mapping[str, str],
    after: int = 0,
) -> Iterator[Row]:
    """The rows of a JSON Lines file after that line: a notification's fields, or ``template`` and
    its variables in ``variables`` (or ``var``)."""
    default_values, default_variables = _split_cells(defaults)
    labels = default_values.pop("labels")
    default_values |= {"labels": labels} if labels else {}
    for number, line in enumerate(lines, 1):
        if number <= after or not line.strip():
            continue
        try:
            values = default_values | _parse_object(line)
            key = "var" if "var" in values else "variables"
            variables = values.pop(key, {})
            if not isinstance(variables, dict):
                raise InvalidNotification(key, "must be an object")
            if "variables" in values:
                raise InvalidNotification("variables", "is the same as var; give only one")
            if values.pop("v", VERSION) != VERSION:
                raise InvalidNotification("v", f"must be {VERSION}")
            for name in values:
                if name not in _FIELDS:
                    shown = name if _KEY.fullmatch(f'"{name}":') else "of another name"
                    raise InvalidNotification(shown, "is not a field of a notification")
                if "template" in values and name in RENDERED:
                    raise InvalidNotification(name, "does not go with a template")
        except InvalidNotification as error:
            yield Row.invalid(number, error)
        else:
            yield _row(number, batch, values, default_variables | variables, build)


def _parse_object(line: str) -> dict[str, Any]:
    if len(line) > LONGEST_ROW:
        # Report the key whose value seems to be the longest.
        keys = [*_KEY.finditer(line)]
        ends = [*(key.start() for key in keys[1:]), len(line)]
        lengths = {key[1]: end - key.end() for key, end in zip(keys, ends, strict=True)}
        longest = max(lengths, key=lambda name: lengths[name], default="")
        raise InvalidNotification(longest, f"the row has more than {LONGEST_ROW} characters")
    if not line.isascii() and _UNDECODED.search(line):
        raise InvalidNotification("", _OTHER_ENCODING)
    try:
        values = read_json(line.strip())
    except json.JSONDecodeError as error:
        problem = f"is not valid JSON: {error.msg} at character {error.colno}"
        raise InvalidNotification("", problem) from None
    except ValueError:
        raise InvalidNotification("", "is not valid JSON: too deeply nested") from None
    if not isinstance(values, dict):
        raise InvalidNotification("", "is no JSON object")
    return values


def _row(
    number: int,
    batch: str,
    values: dict[str, Any],
    variables: Mapping[str, Any],
    build: NotificationFactory,
) -> Row:
    written = values.get("recipient")
    try:
        if variables and values.get("template") is None:
            raise InvalidNotification(f"variables.{next(iter(variables))}", "needs a template")
        given = {"id": f"{batch}:{number}", "variables": variables} | values
        notification = build(SendRequest.from_dict(given, variables_as_text=True))
    except InvalidNotification as error:
        column = error.field.replace("variables.", _VARIABLE, 1)
        return Row(number=number, column=column, problem=error.problem)
    same = written == notification.recipient
    return Row(number=number, notification=notification, written="" if same else str(written))
