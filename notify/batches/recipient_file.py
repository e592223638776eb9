"""A file of notifications, one per row, and the fingerprint by which it is recognised again."""

import hashlib
import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, nullcontext, suppress
from dataclasses import asdict, dataclass, field
from functools import cached_property, partial
from itertools import chain
from typing import Any, BinaryIO, Final

from notify.batches.batch import Batch, RepeatedRows, Row
from notify.batches.checked_rows import CheckedRows
from notify.batches.columns import RowBuilder, file_columns
from notify.batches.kept_templates import keep_template, use_version
from notify.batches.old_fingerprints import earlier_fingerprints
from notify.config import Settings
from notify.errors import ConfigError, InvalidInput, InvalidNotification, LedgerUnavailable
from notify.formats.tables import (
    Layout,
    Notation,
    Table,
    csv_table,
    is_consent_heading,
    seekable_copy,
    skip_option,
)
from notify.stores.template_versions import TemplateVersions
from notify.templates import Template, Templates

STDIN: Final = "-"
_ALWAYS_STORED: Final = ("path", "encoding", "defaults")
# A fingerprint has the encoding as it was typed. These are the usual spellings.
_ENCODINGS: Final = (
    "",
    *(f"{prefix}{page}" for page in range(1250, 1258) for prefix in ("cp", "windows-")),
    *("latin-1", "latin1", "latin2", "iso-8859-1", "iso-8859-2", "iso-8859-9", "iso-8859-15"),
    *("cp874", "cp932", "shift_jis", "cp936", "gbk", "gb2312", "gb18030", "cp949", "euc-kr"),
    *("cp950", "big5", "big5hkscs", "mac-roman", "mac_roman", "macroman", "cp850", "koi8-r"),
)


@dataclass(frozen=True, kw_only=True, slots=True)
class FileFormat:
    """A file and how to read it. ``defaults`` fill empty cells, by column."""

    path: str
    encoding: str = ""
    defaults: Mapping[str, str] = field(default_factory=dict)
    sheet: str = ""
    decimal: str = ""
    date_order: str = ""
    ignore_extra_columns: bool = False
    column: Sequence[str] = ()
    skip_column: Sequence[str] = ()
    apostrophes: str = ""

    def to_dict(self) -> dict[str, Any]:
        """The stored form. It omits unused options."""
        return {key: value for key, value in asdict(self).items() if value or key in _ALWAYS_STORED}


class RecipientFile:
    """The rows of a file, which can be read any number of times.

    ``fingerprint`` covers all that determines the rows: content, options, defaults and the
    template's version. ``fingerprints`` has it first, then those of the same text with another
    or no ``encoding``, and those that 0.1 has stored.
    """

    def __init__(
        self, file_format: FileFormat, file: BinaryIO, settings: Settings, templates: Templates
    ) -> None:
        """Hashes the file. Raises ``InvalidInput`` if it cannot be read, and ``UsageError`` for an
        unknown encoding or contradicting options."""
        self.name = "standard input" if file_format.path == STDIN else file_format.path
        self._format = file_format
        self._settings = settings
        self._templates = templates
        self._columns = file_columns(file_format.defaults).with_options(
            column=file_format.column,
            skip_column=file_format.skip_column,
            apostrophes=file_format.apostrophes,
            ignore_extra=file_format.ignore_extra_columns,
        )
        self._table = Table(
            file, self.name, self._columns, encoding=file_format.encoding, sheet=file_format.sheet
        )
        self._content = hashlib.sha256()
        for chunk in self._table.chunks():
            self._content.update(chunk)
        self._checked: CheckedRows | None = None
        self._checked_without = RepeatedRows()
        self.left_out = RepeatedRows()
        """The rows that ``rows`` passes over."""
        self.notice = ""
        """Says so if a batch continues with an earlier version of its template."""

    @property
    def template(self) -> Template | None:
        """That of all rows. Raises ``InvalidNotification`` and ``ConfigError``."""
        name = self._format.defaults.get("template")
        return self._templates.get(name) if name else None

    @property
    def fingerprint(self) -> str:
        """Raises as ``template`` does."""
        return self._fingerprint(
            self.template.version if self.template else "", self._table.encoding
        )

    @property
    def fingerprints(self) -> tuple[str, ...]:
        """Raises as ``template`` does."""
        version = self.template.version if self.template else ""
        current = tuple(self._fingerprint(version, each) for each in self._encodings)
        if self._reading_options():
            return current
        content, texts = self._content.hexdigest(), self.template.texts if self.template else {}
        defaults = self._format.defaults
        earlier = (earlier_fingerprints(content, each, defaults, texts) for each in self._encodings)
        return *current, *chain.from_iterable(earlier)

    @property
    def layout(self) -> Layout:
        """Where the rows were found, once they have been read."""
        return self._table.layout

    def error(self, row: Row) -> InvalidInput:
        """The error of an invalid row, with the option that skips its column if that can help."""
        return InvalidInput(f"{row.error(self.name)}{self._table.skip_remedy(row.column)}")

    def refuse_consent_columns(self) -> None:
        """Makes ``rows`` refuse a file with an ignored column that looks like consent.

        This is for a new batch or schedule. One that has been accepted is not stopped halfway.
        """
        self._table.refuse_consent_columns(
            lambda heading: (
                f"remove the rows of those who have not agreed, and use {skip_option(heading)}"
            )
        )

    def ignored_consent(self) -> list[str]:
        """The headings for which it would be refused, once the rows have been read."""
        unknown = (each for each in self.layout.ignored if self._columns.meanings(each) is None)
        return [*filter(is_consent_heading, unknown)]

    def keep_template(self, versions: TemplateVersions) -> None:
        """Keeps the template for a new batch of this file."""
        if self.template:
            keep_template(versions, self.template, self._fingerprint("", self._table.encoding))

    def kept_versions(self, versions: TemplateVersions) -> dict[str, str]:
        """The template's versions with which this file was sent, by their batches' fingerprints."""
        if self._format.defaults.get("template"):
            with suppress(LedgerUnavailable):
                return {
                    self._fingerprint(version, encoding): version
                    for encoding in self._encodings
                    for version in versions.of_file(self._fingerprint("", encoding))
                }
        return {}

    def continues(self, batch: Batch, versions: TemplateVersions) -> bool:
        """Whether these are the rows that the batch began with.

        If only the template has changed since, they are rendered with the batch's version from now
        on. The rows that the batch has left out stay out. Raises ``LedgerUnavailable``, and as
        ``template`` does.
        """
        self.left_out = batch.left_out
        with suppress(ConfigError, InvalidNotification):
            if batch.fingerprint in self.fingerprints:
                return True
        if version := self.kept_versions(versions).get(batch.fingerprint):
            name = self._format.defaults["template"]
            use_version(versions, self._templates, name, version)
            self.notice = f"the template {name} has changed; the batch keeps its version {version}"
        return batch.fingerprint in self.fingerprints

    def check_same(self, batch: Batch, versions: TemplateVersions) -> None:
        """Like ``continues``, but raises ``InvalidInput`` for other rows."""
        if not self.continues(batch, versions):
            raise InvalidInput(f"{self.name}: it or its template has changed since the batch began")

    def rows(self, batch: str, after: int = 0) -> Iterator[Row]:
        """Yields the rows that begin after line ``after``. A row without an id gets ``batch:line``.

        Raises ``InvalidInput`` if the file cannot be split into rows, or changes while it is read.
        """
        # A concurrent command may have stored the batch first, with other rows left out.
        if self._checked and self.left_out == self._checked_without:
            self._table.check_unchanged()
            yield from self._checked.rows(partial(self._read, batch), after)
        else:
            yield from self._read(batch, after)

    def check_rows(self, batch: str) -> Iterator[Row]:
        """Like ``rows``, for the check of a new batch. ``rows`` then need not build them again."""
        self.close()
        self._checked, self._checked_without = CheckedRows(), self.left_out
        return self._checked.keeping(self._read(batch, 0))

    def close(self) -> None:
        if self._checked:
            self._checked.close()
        self._checked = None

    def _read(self, batch: str, after: int) -> Iterator[Row]:
        builder = RowBuilder(
            batch=batch,
            defaults=self._format.defaults,
            notation=Notation(decimal=self._format.decimal, date_order=self._format.date_order),
            templates=self._templates,
            settings=self._settings,
        )
        rows = map(builder.row, self._table.rows(after))
        yield from (row for row in rows if row.problem or row.number not in self.left_out)

    @cached_property
    def _encodings(self) -> list[str]:
        """The given encoding, then the others with which the file has the same rows."""
        spellings = (
            case(each) for case in (str.lower, str.upper, str.title) for each in _ENCODINGS
        )
        return [
            *dict.fromkeys([self._table.encoding, *self._table.equivalent_encodings(spellings)])
        ]

    def _fingerprint(self, version: str, encoding: str) -> str:
        """A fingerprint is a stored format: an option counts only if it is given.

        ``ignore_extra_columns`` and keeping apostrophes never count. They change no row that is
        valid without them, and adding them must not send a file again.
        """
        options: list[object] = [encoding, _set_only(self._format.defaults), version]
        if reading := self._reading_options():
            options.append(reading)
        hashed = self._content.copy()
        if any(options):
            hashed.update(json.dumps(options, sort_keys=True).encode())
        return hashed.hexdigest()

    def _reading_options(self) -> dict[str, str]:
        given = self._format
        return _set_only(
            {
                "sheet": given.sheet,
                "decimal": given.decimal,
                "date_order": given.date_order,
                "columns": "\n".join(self._columns.choices()),
                "apostrophes": "strip" if given.apostrophes == "strip" else "",
            }
        )


def _set_only(values: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in values.items() if value}


@contextmanager
def open_recipient_file(
    file_format: FileFormat, source: BinaryIO, settings: Settings, templates: Templates
) -> Iterator[RecipientFile]:
    """Reads the rows of an open file or pipe. Raises ``InvalidInput`` and ``UsageError``."""
    is_file = file_format.path != STDIN and source.seekable()
    with (
        nullcontext(source) if is_file else seekable_copy(source) as file,
        closing(RecipientFile(file_format, file, settings, templates)) as opened,
    ):
        yield opened


def csv_rows(lines: Iterable[str], name: str, batch: str) -> Iterator[Row]:
    """The rows of CSV text whose recipients are normalised already. Raises ``InvalidInput``."""
    return map(RowBuilder(batch=batch).row, csv_table(lines, name, file_columns({})))
