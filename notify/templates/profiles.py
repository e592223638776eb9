"""``person`` and ``tenant``, as a workflow's files see them.

Their texts are untrusted, so a link in them is defused, unless the template lists them as
``trusted``. A value that is not stored is blank: it is false in a condition, takes a ``default``,
and prints nothing.
"""

from collections.abc import Collection, Mapping
from decimal import Decimal
from typing import Any, Final

from notify.core.directory.person import Person
from notify.core.directory.properties import PropertyValue
from notify.core.directory.tenant import Tenant
from notify.templates.links import mark
from notify.templates.variables import CheckedUrl, NotGiven, PlainDecimal, host_of


class _Blank(NotGiven):
    __slots__ = ()

    def __str__(self) -> str:
        return ""


_BLANK: Final = _Blank("a value is missing; give it a default")


class _Profile:
    """It is false if it has no values."""

    def __init__(self, /, **values: Any) -> None:
        vars(self).update({name: _BLANK if each is None else each for name, each in values.items()})

    def __bool__(self) -> bool:
        return any(vars(self).values())


class _Properties(_Profile):
    def __getattr__(self, name: str) -> Any:
        # The sandbox asks for special names, such as "__html__".
        if name.startswith("_"):
            raise AttributeError(name)
        return _BLANK


def person_values(person: Person | None) -> Any:
    name, properties = (person.name, person.properties) if person else (None, {})
    return _Profile(name=name and mark(name), properties=_properties(properties))


def tenant_values(tenant: Tenant | None, trusted: Collection[str] = ()) -> Any:
    def shown(name: str, value: PropertyValue) -> str | int | Decimal:
        if isinstance(value, str) and f"tenant.{name}" in trusted:
            return CheckedUrl(value) if host_of(value) else value
        return _value(value)

    tenant = tenant or Tenant(id="")
    properties = {key: shown(f"properties.{key}", each) for key, each in tenant.properties.items()}
    return _Profile(
        id=shown("id", tenant.id) or None,
        name=tenant.name and shown("name", tenant.name),
        logo_url=CheckedUrl(tenant.logo_url or ""),
        color=tenant.color,
        properties=_Properties(**properties),
    )


def _properties(properties: Mapping[str, PropertyValue]) -> _Properties:
    return _Properties(**{name: _value(each) for name, each in properties.items()})


def _value(value: PropertyValue) -> str | int | Decimal:
    if isinstance(value, str):
        return mark(value)
    return PlainDecimal(repr(value)) if isinstance(value, float) else value
