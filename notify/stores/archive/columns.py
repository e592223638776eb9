"""Makes arbitrary text safe to store in the archive's columns.

Text from outside may have characters that the database rejects, or be too long for an index. Either
would fail the whole transaction. Queries convert their search values in the same way, so that those
match what was stored.
"""

from typing import Any, Final

_MAX_INDEXED_BYTES: Final = 256


def indexed(text: str | None) -> str | None:
    """Returns a text as an indexed column stores it: cleaned, and cut to 256 bytes.

    Seven such columns share an index, whose entries PostgreSQL limits to 2,704 bytes.
    """
    return text and clean(text).encode()[:_MAX_INDEXED_BYTES].decode(errors="ignore")


def clean(value: Any, max_length: int | None = None) -> Any:
    """Replaces NUL and lone surrogates, which databases reject. Other types pass unchanged."""
    if not isinstance(value, str):
        return value
    if not value.isascii() or "\x00" in value:
        value = value.replace("\x00", "\ufffd").encode(errors="replace").decode()
    return value[:max_length]
