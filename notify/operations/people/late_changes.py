"""Keeps a change to a person that arrives late from undoing a newer one.

It reads the person's history, which also covers what any earlier release has logged, and survives a
loss of Redis.
"""

from collections.abc import Mapping
from datetime import datetime
from typing import Any, Final

from notify.core.directory.changes import ERASED, person_subject
from notify.core.directory.person import PERSON_FIELDS, REPLACED_FIELDS, Person, person_key
from notify.intake.person_changes import read_fields, read_own_properties
from notify.operations.change_log import history
from notify.stores import Stores

_FIELDS: Final = frozenset(("name", *PERSON_FIELDS))
_PROPERTY: Final = "x:"


def is_changed_since(stores: Stores, id: str, time: datetime, *, or_erased: bool = False) -> bool:
    """Whether a field or a property has changed. Preferences and devices do not count.

    Raises ``Unavailable`` unless both Redis and the archive answer.
    """
    return any(
        name in _FIELDS or name.startswith(_PROPERTY) or (or_erased and name == ERASED)
        for change in history(stores, person_subject(person_key(id)))
        if change.at > time
        for name in (*change.set, *change.unset)
    )


def would_undo_newer(
    stores: Stores, id: str, time: datetime, given: Mapping[str, Any], *, replace: bool
) -> bool:
    """Whether storing these fields would overwrite a change or an erasure after ``time``.

    A request that changes nothing undoes nothing, so it can be repeated after a lost response.
    ``replace`` is true for ``People.put``. Also raises ``InvalidNotification``.
    """
    person = stores.people.get(id)
    if _has_already(person, given, stores, replace=replace):
        return False
    # The history counts whole milliseconds, and Redis may have lost the time of the erasure.
    return person.erased_since(time) or is_changed_since(stores, id, time, or_erased=True)


def _has_already(
    person: Person, given: Mapping[str, Any], stores: Stores, *, replace: bool
) -> bool:
    fields = dict.fromkeys(REPLACED_FIELDS if replace else ()) | dict(given)
    properties: Mapping[str, Any] = person.properties
    if "properties" in fields:
        new = fields.pop("properties")
        kept = {} if replace or new is None else properties
        properties = {**kept, **read_own_properties(new or {})}
    stored = {name: getattr(person, name) for name in ("name", "language", "zone")}
    stored |= {**person.addresses, "quiet": [*person.quiet] or None}
    wanted = read_fields(fields, stores.settings)
    return (
        person.stored
        and all(stored.get(name) == value for name, value in wanted.items())
        and {name: each for name, each in properties.items() if each is not None}
        == person.properties
    )
