"""Converts between dataclasses and the dictionaries in which they are stored.

A newer release of Notify may have stored fields that this release does not know, for example during
a rolling upgrade. Reading therefore ignores unknown fields.
"""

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
    """Returns a dataclass's fields by name. ``asdict`` copies deeply, and is ten times slower."""
    return {name: getattr(value, name) for name in value.__dataclass_fields__}
