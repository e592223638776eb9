"""What pages call the people and tenants of whom a record has only a hash or an id."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from fastapi import Request

from notify.core.channels import CHANNELS
from notify.core.directory.person import Person
from notify.core.directory.tenant import Tenant
from notify.core.family import message_channel
from notify.core.labels import InternalLabels
from notify.core.lifecycle.record import NotificationRecord
from notify.errors import ConfigError, InvalidNotification, LedgerUnavailable
from notify.formats.recipients import mask
from notify.lookup.naming import person_of
from notify.lookup.resends import sent_again
from notify.lookup.story import Story
from notify.lookup.waits import waits_of
from notify.stores import Stores
from notify.web.console.wording import person_name


@dataclass(frozen=True, kw_only=True, slots=True)
class KnownNames:
    people: Mapping[str, Person] = field(default_factory=dict)
    tenants: Mapping[str, Tenant] = field(default_factory=dict)

    def person(self, key: str | None, channels: Collection[str] = ()) -> str | None:
        """A masked address of theirs, on one of any given ``channels``, or else their hash."""
        if not key:
            return None
        addresses = self.people[key].addresses if key in self.people else {}
        addresses = {k: v for k, v in addresses.items() if k in channels or not channels}
        address = addresses.get("email") or next(iter(addresses.values()), None)
        return mask(address) if address else person_name(key)


def run_channels(
    request: Request, template: str | None, messages: Iterable[str | None] = ()
) -> Collection[str]:
    """The channels of a run's ``messages``, given by their ids, or else those of its workflow."""
    if used := {message_channel(id) for id in messages if id}.intersection(CHANNELS):
        return used
    try:
        workflow = request.app.state.services.templates.get(template).workflow if template else None
    except (ConfigError, InvalidNotification):
        return ()
    return workflow.channels if workflow else ()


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
    again = sent_again(records, stores)
    return {"waits": waits_of(records, stores), "names": names, "sent_again": again}
