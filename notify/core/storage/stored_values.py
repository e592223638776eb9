"""Reads a value that another version of Notify may have stored."""

from collections.abc import Mapping
from typing import Any, ClassVar, Protocol, TypeVar


class _Dataclass(Protocol):
    __dataclass_fields__: ClassVar[dict[str, Any]]


_T = TypeVar("_T", bound=_Dataclass)


def from_known_fields(kind: type[_T], values: Mapping[str, Any]) -> _T:
    """Builds a dataclass from the values for which it has fields, and ignores the others."""
    known = kind.__dataclass_fields__
    return kind(**{name: value for name, value in values.items() if name in known})


def field_values(value: _Dataclass) -> dict[str, Any]:
    """Like ``asdict``, which takes ten times as long, because it copies each value deeply."""
    return {name: getattr(value, name) for name in value.__dataclass_fields__}
