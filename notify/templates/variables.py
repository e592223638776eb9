"""The variables that ``template.toml`` declares, and the validation of their values.

An invalid value is refused; only stray white space in a line is repaired. The text of a valid value
is marked as untrusted, so that ``links`` can keep it from becoming a link.
"""

import math
import re
import unicodedata
from collections.abc import Iterator, Mapping
from dataclasses import MISSING, field, make_dataclass
from datetime import date, datetime
from decimal import Decimal
from functools import partial
from keyword import iskeyword
from typing import Annotated, Any, Final, Literal, Self
from urllib.parse import urlsplit

import jinja2
from pydantic import (
    AfterValidator,
    AwareDatetime,
    BeforeValidator,
    ConfigDict,
    Field,
    PlainValidator,
    StrictBool,
    TypeAdapter,
    ValidationError,
    model_validator,
)
from pydantic import Strict as StrictType
from pydantic_core import ErrorDetails

from notify.config.types import Strict, Whole, describe_error
from notify.core.text.lines import as_one_line
from notify.templates.links import contains_link, mark

VARIABLE_NAME: Final = re.compile(r"[a-z][a-z0-9_]{0,39}")
# These names have a meaning in Jinja2.
_RESERVED: Final = frozenset(("loop", "self", "super", "caller", "true", "false", "none"))
_MAX_LENGTHS: Final = {"text": 10_000, "line": 200, "name": 100, "url": 2048, "list": 100}
# Numbers must stay exact in JSON and short as text. A sum of floats can have 17 decimal places.
_MAX_NUMBER: Final = 10**15
_MAX_DECIMAL_PLACES: Final = 30

_LINE_BREAKS: Final = re.compile(r"[\x00-\x1f\x7f-\x9f\u2028\u2029]")
_CONTROLS: Final = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f]")
_NAME_PUNCTUATION: Final = frozenset(
    "'’‘`´.,-‐‑–&()\"“”„"
    "·・゠＝，（）"  # Catalan, Chinese and Japanese
    "\u05be\u05f3\u05f4\u060c\u0f0b"  # Hebrew's maqaf and geresh, Arabic's comma, Tibetan's tsheg
    "\u00ad\u200c\u200d\u200e\u200f\u061c"  # the soft hyphen, joiners and direction marks
)
# As in "Raj s/o Kumar".
_SLASH_IN_NAME: Final = re.compile(r"(?<=[^\W\d_])/(?=[^\W\d_])")
_URL: Final = re.compile(r"https?://[!#$%&'()*+,/:;=?@\[\]~0-9a-z._-]+", re.I)

_BOOLEAN: Final = TypeAdapter(bool)

_RANGE: Final = f"must be between -{_MAX_NUMBER} and {_MAX_NUMBER}"
_NUMBER: Final = "must be a number, such as 1234.50"
# The message for each type of pydantic's errors, with the error's context as placeholders.
_MESSAGES: Final = {
    "bool_type": "must be true or false",
    "dataclass_type": "must be an object with names and values",
    "date_type": "must be a date, such as 2027-12-24",
    "datetime_type": "must be a date and time, such as 2027-12-24T09:00:00+01:00",
    "decimal_max_places": "must have at most {decimal_places} decimal places",
    "decimal_parsing": _NUMBER,
    "decimal_type": _NUMBER,
    "finite_number": _NUMBER,
    "greater_than_equal": _RANGE,
    "int_type": "must be a whole number, such as 42",
    "less_than_equal": _RANGE,
    "string_unicode": "must be valid Unicode text, without unpaired surrogates",
    "timezone_aware": "must have a UTC offset, such as Z or +01:00",
}


class CheckedUrl(str):
    """A validated URL: the only kind of value that may be the target of a link."""

    __slots__ = ()


class PlainDecimal(Decimal):
    """A decimal that is rendered with its given digits, never as 1E-7."""

    def __str__(self) -> str:
        return f"{self:f}"


class NotGiven(jinja2.Undefined):
    """An optional value that was omitted: false in a condition, and an error if it is rendered."""

    __slots__ = ()
    __str__ = jinja2.StrictUndefined.__str__


def _read_links(value: Any) -> Any:
    """Besides "defuse", it takes every spelling of a boolean, such as "yes" or 1."""
    try:
        return value if value == "defuse" else _BOOLEAN.validate_python(value)
    except ValidationError:
        raise ValueError('must be true, false or "defuse"') from None


class VariableType(Strict):
    """The type and the constraints of a variable, or of an item or field of a list."""

    type: Literal[
        "line", "text", "name", "url", "integer", "number", "boolean", "date", "datetime", "list"
    ]
    required: bool = True
    default: Any = None
    max_length: Whole | None = Field(default=None, ge=1)
    links: Annotated[bool | str, PlainValidator(_read_links)] = False
    hosts: tuple[str, ...] = ()
    of: "VariableType | None" = None
    fields: "Mapping[str, VariableType]" = Field(default_factory=dict)

    @model_validator(mode="before")
    @classmethod
    def _expand(cls, values: Any) -> Any:
        """Expands the shorthand ``of = "line"``, and makes a value with a default optional."""
        if isinstance(values, str):
            return {"type": values}
        if isinstance(values, dict) and "default" in values:
            return {"required": False} | values
        return values

    @model_validator(mode="after")
    def _check(self) -> Self:
        if self.max_length and self.type not in _MAX_LENGTHS:
            raise ValueError(f"max_length: does not apply to the type {self.type}")
        if self.type == "url" and not self.hosts:
            raise ValueError('hosts: is required for a url; list the allowed hosts, or ["*"]')
        if self.type != "url" and self.hosts:
            raise ValueError("hosts: applies only to the type url")
        if self.type == "list" and (self.of is not None) == bool(self.fields):
            raise ValueError('a list needs exactly one of "of" and "fields"')
        if self.type != "list" and (self.of is not None or self.fields):
            raise ValueError('"of" and "fields" apply only to the type list')
        if any(spec.type == "list" for spec in (self.of, *self.fields.values()) if spec):
            raise ValueError("a list cannot contain lists")
        check_names(self.fields)
        if self.default is not None:
            if self.required:
                raise ValueError("default: is never used, because the variable is required")
            try:
                TypeAdapter(self.value_type).validate_python(self.default)
            except ValidationError as error:
                raise ValueError(f"default: {describe_value_error(error.errors()[0])}") from None
        return self

    @property
    def value_type(self) -> Any:
        """The annotation by which pydantic checks a value."""
        max_length = self.max_length or _MAX_LENGTHS.get(self.type, 0)
        length = Field(max_length=max_length)
        match self.type:
            case "boolean":
                return StrictBool
            case "integer":
                return Annotated[int, StrictType(), Field(ge=-_MAX_NUMBER, le=_MAX_NUMBER)]
            case "number":
                limits = Field(ge=-_MAX_NUMBER, le=_MAX_NUMBER, decimal_places=_MAX_DECIMAL_PLACES)
                return Annotated[Decimal, limits, AfterValidator(PlainDecimal)]
            case "date":
                return Annotated[date, StrictType(), BeforeValidator(partial(_from_iso, date))]
            case "datetime":
                parse = BeforeValidator(partial(_from_iso, datetime))
                return Annotated[AwareDatetime, StrictType(), parse, AfterValidator(_to_the_second)]
            case "list":
                spec: Any = self.of.value_type if self.of else values_type(self.fields)
                min_length = Field(min_length=1 if self.required else 0)
                cut = BeforeValidator(partial(_cut_list, max_length + 1))
                return Annotated[tuple[spec, ...], length, min_length, cut]
            case "url":
                return Annotated[str, StrictType(), length, AfterValidator(self._check_url)]
            case "text":
                return Annotated[str, StrictType(), length, AfterValidator(self._check_text)]
            case _:
                repair, check = BeforeValidator(_repair_line), AfterValidator(self._check_text)
                return Annotated[str, StrictType(), length, repair, check]

    def _check_text(self, text: str) -> str:
        if self.required and not text.strip():
            raise ValueError("must not be empty")
        if self.type == "text" and _CONTROLS.search(text):
            raise ValueError("must not contain control characters")
        if self.type != "text" and _LINE_BREAKS.search(text):
            raise ValueError("must not contain control characters or line breaks")
        if not self.links and contains_link(text):
            raise ValueError(
                "contains a link or an email address; the template must allow it with links = true,"
                ' or make it harmless with links = "defuse"'
            )
        if self.type == "name" and not all(
            char in _NAME_PUNCTUATION or unicodedata.category(char)[0] in "LMZ"
            for char in _SLASH_IN_NAME.sub("", text)
        ):
            raise ValueError("must contain only letters, spaces and the punctuation of names")
        return text if self.links is True else mark(text)

    def _check_url(self, text: str) -> CheckedUrl:
        if text or self.required:
            host = host_of(text)
            if not host:
                raise ValueError("must be a URL like https://example.com/path, percent-encoded")
            if "*" not in self.hosts and host not in self.hosts:
                raise ValueError("does not use one of the declared hosts")
        return CheckedUrl(text)


class Variable(VariableType):
    """A variable of a template, with a value to try the template with."""

    sample: Any


def describe_value_error(item: ErrorDetails) -> str:
    """Says what a value must be. The value itself is never quoted."""
    message = _MESSAGES.get(item["type"])
    return message.format_map(item.get("ctx", {})) if message else describe_error(item)


def check_printable(value: Any) -> Any:
    """Returns a value that a template may print as text. Raises ``TemplateRuntimeError``."""
    printable = isinstance(value, str | int | Decimal | date | jinja2.Undefined)
    if not printable or isinstance(value, bool):
        problem = "only text, numbers and dates can be printed; use if, for or |join"
        raise jinja2.TemplateRuntimeError(problem)
    return value


def values_type(items: Mapping[str, VariableType]) -> Any:
    """Returns a type that validates a mapping of values into an object with attributes.

    Templates must not get the mapping itself, because a name such as ``items`` would find its
    method.
    """
    fields = []
    for name, spec in items.items():
        default: Any
        if spec.required:
            default = MISSING
        elif spec.default is None:
            default = NotGiven(name=name)
        else:
            default = TypeAdapter(spec.value_type).validate_python(spec.default)
        fields.append((name, spec.value_type, field(default=default)))
    config = {"__pydantic_config__": ConfigDict(extra="forbid")}
    values_class = make_dataclass("Values", fields, kw_only=True, namespace=config)
    return Annotated[values_class, BeforeValidator(partial(_given_values, items))]


def trusted_texts(items: Mapping[str, VariableType], values: Mapping[str, Any]) -> Iterator[str]:
    """Yields the checked values of the variables, items and fields that have ``links = true``."""
    for name, spec in items.items():
        value = values[name]
        if isinstance(value, str) and spec.links is True:
            yield value
        for item in value if isinstance(value, tuple) else ():
            if spec.of:
                yield from trusted_texts({name: spec.of}, {name: item})
            else:
                yield from trusted_texts(spec.fields, vars(item))


def check_names(names: Mapping[str, Any]) -> None:
    """Raises ``ValueError`` for an invalid name of a variable or field."""
    for name in names:
        if not VARIABLE_NAME.fullmatch(name) or name in _RESERVED or iskeyword(name):
            raise ValueError(
                f"{name}: must be lower-case letters, digits and '_', and not a keyword"
            )


def numbers_as_text(items: Mapping[str, VariableType], values: Any) -> Any:
    """Returns the values, with each number that is given for a line or a text as a string."""
    if not isinstance(values, Mapping):
        return values
    return {
        name: _number_as_text(items[name], value) if name in items else value
        for name, value in values.items()
    }


def _number_as_text(spec: VariableType, value: Any) -> Any:
    if spec.type == "list" and isinstance(value, list | tuple):
        if spec.of:
            return [_number_as_text(spec.of, item) for item in value]
        # PHP writes an item without fields as [].
        return [{} if item == [] else numbers_as_text(spec.fields, item) for item in value]
    is_number = type(value) is int or (isinstance(value, float) and math.isfinite(value))
    return str(value) if is_number and spec.type in ("line", "text") else value


def _given_values(items: Mapping[str, VariableType], values: Any) -> Any:
    """Drops the values that are None, and all undeclared ones but the first.

    Only the first error is reported, and building thousands of others would stall the HTTP API.
    """
    if not isinstance(values, Mapping):
        return values
    given = [name for name, value in values.items() if value is not None]
    undeclared = [name for name in given if name not in items][:1]
    return {name: values[name] for name in given if name in items or name in undeclared}


def _repair_line(value: Any) -> Any:
    return as_one_line(value) if isinstance(value, str) else value


def _cut_list(length: int, value: Any) -> Any:
    """Keeps enough of a list to find it too long. pydantic would first check every item."""
    return value[:length] if isinstance(value, list) else value


def _from_iso(kind: type[date], value: Any) -> Any:
    """Parses a date that arrives as a string, as it does from JSON, options and files."""
    try:
        return kind.fromisoformat(value) if isinstance(value, str) else value
    except ValueError:
        return value


def _to_the_second(value: datetime) -> datetime:
    return value.replace(microsecond=0)


def host_of(url: str) -> str | None:
    """Returns the URL's host, or None if programs might parse the URL in different ways."""
    if not _URL.fullmatch(url):
        return None
    try:
        parts = urlsplit(url)
        return None if parts.port == 0 or "@" in parts.netloc else parts.hostname
    except ValueError:
        return None
