"""What pages call the people and tenants of whom a record has only a hash or an id."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from notify.core.labels import InternalLabels
from notify.core.person import Person
from notify.core.record import NotificationRecord
from notify.core.tenant import Tenant
from notify.errors import LedgerUnavailable
from notify.operations.lookup.naming import person_of
from notify.operations.lookup.story import Story
from notify.operations.lookup.waits import waits_of
from notify.recipients import mask
from notify.stores import Stores
from notify.web.console.wording import person_name


@dataclass(frozen=True, kw_only=True, slots=True)
class KnownNames:
    people: Mapping[str, Person] = field(default_factory=dict)
    tenants: Mapping[str, Tenant] = field(default_factory=dict)

    def person(self, key: str | None) -> str | None:
        """A masked address of theirs, or else the start of their hash."""
        if not key:
            return None
        addresses = self.people[key].addresses if key in self.people else {}
        address = addresses.get("email") or next(iter(addresses.values()), None)
        return mask(address) if address else person_name(key)


def read_names(
    stores: Stores, people: Iterable[str | None], labels: Iterable[Mapping[str, str] | None]
) -> KnownNames:
    """Takes a round trip for the people, and one for the tenants. Without Redis it knows none."""
    tenants = (InternalLabels(each).tenant for each in labels)
    try:
        return KnownNames(
            people=stores.people.get_many({*filter(None, people)}),
            tenants={each.id: each for each in stores.tenants.get_many({*filter(None, tenants)})},
        )
    except LedgerUnavailable:
        return KnownNames()


def row_values(
    records: Sequence[NotificationRecord],
    stores: Stores,
    people: Iterable[str] = (),
    unrecorded: Sequence[Story] = (),
) -> dict[str, Any]:
    """What ``rows.html`` needs for these rows. ``people`` are others whom the page names."""
    labels = [*(each.labels for each in records), *(each.details.labels for each in unrecorded)]
    keys = [*map(person_of, records), *(each.person_key for each in unrecorded), *people]
    names = read_names(stores, keys, labels)
    return {"waits": waits_of(records, stores), "names": names}
