"""Converts texts and times to the forms that columns store, and back."""

from datetime import UTC, datetime, timedelta
from typing import Any, Final, overload

_MAX_INDEXED_BYTES: Final = 256
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MICROSECOND: Final = timedelta(microseconds=1)


def indexed(text: str | None) -> str | None:
    """Return a text as an indexed column stores it: cleaned, and cut to 256 bytes.

    Seven such columns share an index, whose entries PostgreSQL limits to 2,704 bytes.
    """
    return text and clean(text).encode()[:_MAX_INDEXED_BYTES].decode(errors="ignore")


def clean(value: Any, max_length: int | None = None) -> Any:
    """Replace NUL and lone surrogates, which databases reject. Other types pass unchanged."""
    if not isinstance(value, str):
        return value
    if not value.isascii() or "\x00" in value:
        value = value.replace("\x00", "\ufffd").encode(errors="replace").decode()
    return value[:max_length]


@overload
def micros(time: datetime) -> int: ...
@overload
def micros(time: None) -> None: ...
def micros(time: datetime | None) -> int | None:
    """Convert a time to microseconds since 1970, as the tables store it."""
    return None if time is None else (time - _EPOCH) // _MICROSECOND


@overload
def instant(value: int) -> datetime: ...
@overload
def instant(value: None) -> None: ...
def instant(value: int | None) -> datetime | None:
    """Convert microseconds since 1970 to a time in UTC."""
    return None if value is None else _EPOCH + value * _MICROSECOND
