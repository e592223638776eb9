"""What the columns of a recipient file mean: turns a table's row into a notification."""

import math
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, Final

from notify.batches.batch import Row
from notify.batches.recipient_cells import (
    check_apostrophes,
    check_single,
    likely_headings,
    person_id_cell,
)
from notify.config import Settings
from notify.core.channels import ADDRESS_CHANNELS, CHANNELS, PERSON_ID, recipient_kind
from notify.core.fields.recipient_syntax import trim
from notify.core.text.exact_json import ExactNumber
from notify.core.text.untrusted_json import read_json
from notify.errors import InvalidNotification
from notify.formats.tables import (
    NULLS,
    Columns,
    Notation,
    TableRow,
    cell_text,
    plain_name,
    spreadsheet_damage,
)
from notify.intake import SendRequest, build
from notify.intake.request import FIELDS, RENDERED, TIMING
from notify.templates import Templates

# A cell holds one text, so these fields have a column for each name, such as ``label.city``.
_MAPPINGS: Final = {
    "label": "labels",
    "var": "variables",
    "header": "headers",
    "provider_variable": "provider_variables",
    "to": "to",
}
_JSON_ONLY: Final = (*_MAPPINGS.values(), "var", "v", "attachments", "created_at")
# A row is published at once, and its template is rendered here.
COLUMNS: Final = tuple(
    name for name in FIELDS if name not in (*TIMING, "template_version", "broadcast", *_JSON_ONLY)
)
# These cells are not trimmed: their text may be indented.
_VERBATIM: Final = ("body", "html")
# Semicolons separate the items in these cells.
_LIST_COLUMNS: Final = ("to.push", "to.quiet")
_LOWER_CASE: Final = ("channel", "priority")
# In JSON, null for one of these means "none", even if an option or a schedule gives a default.
_OPTIONAL: Final = (*RENDERED, "collapse_key", "unsubscribe", "callback")

_NEVER_TEXT: Final = (
    "priority",
    "expires_at",
    "link",
    "unsubscribe",
    "language",
    "cc",
    "bcc",
    "reply_to",
    "channels",
)
# An export may use these headings for something else: Mailchimp's CC is a country code.
_SKIPPABLE: Final = (
    *("cc", "bcc", "sender", "reply_to"),
    *("language", "link", "priority", "id", "channels"),
)
_OTHER_RECIPIENTS: Final = {f"to.{channel}": channel for channel in ADDRESS_CHANNELS}
_OTHER_RECIPIENTS.update(dict.fromkeys(("cc", "bcc", "reply_to"), "email"))
_CONVERSIONS: Final = {
    "number": Notation.number,
    "integer": Notation.integer,
    "boolean": Notation.boolean,
    "date": Notation.day,
    "datetime": Notation.instant,
}


def file_columns(defaults: Mapping[str, str]) -> Columns:
    """The columns of a file in which ``defaults`` fill the empty cells."""
    return Columns(
        name_of=_column_name,
        key="recipient",
        likely_keys=likely_headings(defaults.get("channel", "")),
        known=", ".join((*COLUMNS, *(f"{prefix}.NAME" for prefix in _MAPPINGS))),
        required={} if "channel" in defaults else {"channel": "add it, or use --channel"},
        json_keys=_JSON_ONLY,
        optional=_SKIPPABLE,
        refuses_hidden=True,
    )


def _column_name(heading: str) -> str | None:
    """Only the names after ``var.`` and ``to.`` are normalised; others keep their case."""
    prefix, dot, name = heading.partition(".")
    prefix = plain_name(prefix)
    if not dot:
        return prefix if prefix in COLUMNS else None
    if prefix not in _MAPPINGS:
        return None
    return f"{prefix}.{plain_name(name) if prefix in ('var', 'to') else trim(name)}"


@dataclass(frozen=True, kw_only=True)
class RowBuilder:
    """Builds the rows of one batch. ``defaults`` fill empty cells, by column.

    The notation does not apply to defaults: they are written as for a single notification.
    """

    batch: str
    defaults: Mapping[str, str] = field(default_factory=dict)
    notation: Notation = field(default_factory=Notation)
    templates: Templates | None = None
    settings: Settings | None = None

    @cached_property
    def _defaults(self) -> dict[str, Any]:
        return _nest(self.defaults)

    def row(self, source: TableRow) -> Row:
        """A row without an id gets ``batch:line``."""
        number = source.number
        if source.problem:
            return Row(number=number, column=source.column, problem=source.problem)
        try:
            values = {"id": f"{self.batch}:{number}"} | self._values(source)
            request = SendRequest.from_dict(values, variables_as_text=True)
            notification = build(request, self.templates, self.settings)
        except InvalidNotification as error:
            column = error.field.replace("variables.", "var.", 1)
            return Row(number=number, column=column, problem=error.problem)
        written = "" if request.recipient == notification.recipient else request.recipient
        return Row(number=number, notification=notification, written=written)

    def _values(self, source: TableRow) -> dict[str, Any]:
        """The row in a notification's JSON form, with the defaults filled in."""
        defaults = self._defaults
        own = _nest(_read_object(source.cells) if source.is_json else _read_cells(source.cells))
        template = own.get("template", defaults.get("template"))
        if "variables" in own:
            own["variables"] = self._variables(template, own["variables"], is_json=source.is_json)
        values = defaults | own
        for name in _MAPPINGS.values():
            if name in defaults and isinstance(own.get(name), dict):
                values[name] = defaults[name] | own[name]
        # A template would report this as its own problem, and quote the cell.
        if "channel" in values and values["channel"] not in CHANNELS:
            raise InvalidNotification("channel", f"must be one of {', '.join(CHANNELS)}")
        if "recipient" in own:
            values["recipient"] = _recipient(source, own["recipient"], values.get("channel", ""))
        if template is None and values.get("variables"):
            name = next(iter(values["variables"]))
            raise InvalidNotification(f"variables.{name}", "needs a template")
        return values

    def _variables(
        self, template: object, given: Mapping[str, Any], *, is_json: bool
    ) -> dict[str, Any]:
        """Rewrites each value in the standard form of the type that the template declares."""
        known = isinstance(template, str) and self.templates and self.templates.get(template)
        declared = known.variables if known else {}
        variables = {}
        for name, cell in given.items():
            kind = declared[name].type if name in declared else ""
            try:
                value = self._json_value(kind, cell) if is_json else self._cell_value(kind, cell)
            except ValueError as error:
                raise InvalidNotification(f"variables.{name}", str(error)) from None
            # JSON's null stays, because the variables as they were given identify a request.
            if value is not None or cell is None:
                variables[name] = value
        return variables

    def _cell_value(self, kind: str, cell: Any) -> str | None:
        """Returns None for a cell that stands for "no value"."""
        if kind not in _CONVERSIONS:
            return cell_text(cell)
        if cell == "null" and kind in ("number", "integer", "boolean"):
            # The template reads these types as JSON, so this is standard text already.
            return "null"
        return None if cell == "" or cell in NULLS else _CONVERSIONS[kind](self.notation, cell)

    def _json_value(self, kind: str, value: Any) -> Any:
        if isinstance(value, str) and (problem := spreadsheet_damage(value)):
            raise ValueError(problem)
        if kind not in _CONVERSIONS or value is None or isinstance(value, list | dict):
            return value
        if isinstance(value, str):
            # Programs write exact decimals as strings, such as "2.500".
            exact = kind == "number" and not self.notation.decimal and _is_plain_decimal(value)
            return value if exact else self._cell_value(kind, value)
        has_type = kind == "number" or (kind, type(value)) in (("integer", int), ("boolean", bool))
        return value if has_type else self._cell_value(kind, value)


def _recipient(source: TableRow, read: Any, channel: str) -> Any:
    """``read`` is the cell as any other text is read. That would alter a person's id."""
    if source.apostrophes:
        check_apostrophes(source, {"recipient": channel, **_OTHER_RECIPIENTS})
    if recipient_kind(channel) is PERSON_ID:
        return person_id_cell(source, "recipient")
    check_single("recipient", read, channel)
    return read


def _is_plain_decimal(text: str) -> bool:
    return text.removeprefix("-").replace(".", "", 1).isdecimal()


def _read_cells(cells: Mapping[str, Any]) -> dict[str, Any]:
    """Converts the cells of a CSV file or a sheet. Variables keep their type for now."""
    values = {}
    for column, cell in cells.items():
        if column.startswith("var."):
            values[column] = trim(cell) if isinstance(cell, str) else cell
            continue
        text = cell_text(cell) if column in _VERBATIM else trim(cell_text(cell))
        if column == "data":
            try:
                values[column] = read_json(text)
            except ValueError as error:
                raise InvalidNotification("data", f"is not valid JSON: {error}") from None
        elif text not in NULLS or not (column in _NEVER_TEXT or column.startswith("to.")):
            values[column] = text.lower() if column in _LOWER_CASE else text
    return values


def _read_object(given: Mapping[str, Any]) -> dict[str, Any]:
    """Drops the empty values of a JSON object, and converts numbers that stand for text."""
    values: dict[str, Any] = {}
    for key, value in given.items():
        is_nan = isinstance(value, float) and math.isnan(value)
        if key in RENDERED or (value is None and key in _OPTIONAL):
            values[key] = value
        elif value is None or is_nan or value == "":
            continue
        elif key in _LOWER_CASE and isinstance(value, str):
            values[key] = trim(value).lower()
        elif type(value) in (int, float, ExactNumber) and key.partition(".")[0] in (
            "id",
            "recipient",
            "label",
        ):
            values[key] = cell_text(value)
        else:
            values[key] = value
    for key in ("var", "variables"):
        if not isinstance(values.get(key, {}), dict):
            raise InvalidNotification(key, "must be an object")
    if "var" in values:
        if "variables" in values:
            raise InvalidNotification("variables", "is the same as var; give only one")
        values["variables"] = values.pop("var")
    return values


def _nest(values: Mapping[str, Any]) -> dict[str, Any]:
    """Collects columns such as ``label.city`` in their mappings."""
    nested = {column: value for column, value in values.items() if "." not in column}
    for column, value in values.items():
        prefix, dot, name = column.partition(".")
        if dot:
            mapping = nested.setdefault(_MAPPINGS[prefix], {})
            if not isinstance(mapping, dict):
                raise InvalidNotification(_MAPPINGS[prefix], "must be an object")
            mapping[name] = _split_list(column, value)
    return nested


def _split_list(column: str, cell: Any) -> Any:
    """Splits the cell of a list, and returns any other cell as it is."""
    if column in _LIST_COLUMNS and isinstance(cell, str):
        return [item for each in cell.split(";") if (item := each.strip())]
    return cell
