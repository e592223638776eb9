"""Everything that is scheduled for somebody: for their id, their addresses and their topics."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime, tzinfo
from typing import Any, Final

from notify.config.zonenames import zone as named_zone
from notify.core.channels import ADDRESS_CHANNELS
from notify.core.directory.changes import person_subject
from notify.core.directory.person import Person
from notify.core.kinds import WORKFLOW_KINDS
from notify.core.labels import InternalLabels
from notify.core.lifecycle.record import State
from notify.core.time.local_time import instant_in
from notify.core.workflows.runs import PERSON
from notify.lookup.cancelled_rows import CurrentRecords
from notify.lookup.identities import Identities, identities_of
from notify.lookup.status import look_up_scheduled
from notify.lookup.story import Story
from notify.lookup.waits import waits_of
from notify.schedules.failed.failures import without_directories
from notify.schedules.notices import with_suppressions
from notify.schedules.schedule import Schedule
from notify.schedules.storage.entry import Entry
from notify.schedules.storage.recipient_index import (
    inline_addresses,
    inline_key,
    recipient_key,
    recipient_keys,
    schedule_topics,
    topic_key,
)
from notify.schedules.store import Schedules
from notify.stores import Stores
from notify.stores.archive import RecordFilter
from notify.stores.archive.changes import latest_changes

# The index is in the order of names, so this many are read to find the soonest.
MAX_READ: Final = 500
MAX_TOPICS: Final = 1000
MAX_CHANGES: Final = 500
_NEVER: Final = datetime.max.replace(tzinfo=UTC)
_Topics = Mapping[str, Collection[str]]
"""The topics that each person follows, by the person's hash."""


@dataclass(frozen=True, kw_only=True, slots=True)
class AgendaItem:
    """A schedule or a ``send_at``, as it concerns one recipient."""

    schedule: Schedule
    state: str
    """The state of the schedule's entry, or ``cancelled`` if a cancellation covers it."""
    next_at: datetime | None
    due_at: datetime | None
    """``next_at`` after the schedule's quiet hours and jitter, in the recipient's zone."""
    topics: Sequence[str] = ()
    """The topics through which it reaches the recipient."""
    is_copy: bool = False
    is_former: bool = False
    """Whether it goes to an address that the person no longer has."""
    error: str = ""
    story: Story | None = None
    """The status of a ``send_at``."""

    @property
    def person_key(self) -> str:
        """The hash of a run's person, or an empty text."""
        return recipient_key(self.schedule) if self.schedule.channel == PERSON else ""

    @property
    def json_report(self) -> dict[str, Any]:
        """The item as JSON, without content and recipients."""
        return {
            "name": self.schedule.name,
            "state": self.state,
            "next_at": self.next_at,
            "due_at": self.due_at,
            "rule": None if self.schedule.at else self.schedule.describe(),
            "channel": self.schedule.channel,
            "template": self.schedule.template,
            "topics": [*self.topics],
            "copy": self.is_copy,
            "former_address": self.is_former,
            "error": self.error or None,
        }


@dataclass(frozen=True, kw_only=True, slots=True)
class WaitingRun:
    """A run or a digest that has begun. One in the person's zone does so up to a day early."""

    id: str
    template: str | None
    text: str
    until: datetime | None


@dataclass(frozen=True, kw_only=True, slots=True)
class Agenda:
    """Everything that is scheduled or waiting for a recipient.

    ``items`` begin with the soonest that is active. ``gaps`` say what may be missing.
    """

    items: Sequence[AgendaItem] = ()
    waiting: Sequence[WaitingRun] = ()
    gaps: Sequence[str] = ()
    step_labels: Sequence[Mapping[str, str]] = ()
    """The labels of the sequences' steps that go to the recipient, or are about them."""

    @property
    def next_due(self) -> datetime | None:
        """When the next active item is due, or the next waiting run goes on."""
        due = (each.due_at for each in self.items if each.state == "active")
        return min(filter(None, (*due, *(each.until for each in self.waiting))), default=None)


def read_agenda(who: Identities, stores: Stores, schedules: Schedules, limit: int) -> Agenda:
    """Returns what is scheduled for a recipient, using only indexes. Raises ``Unavailable``."""
    gaps, topics, index = [], {}, schedules.by_recipient
    for key in who.person_keys:
        most = max(MAX_TOPICS, limit) // len(who.people)
        followed = stores.topics.topics_of(key, limit=most + 1)
        topics[key] = {each.topic for each in followed[:most]}
        if followed[most:]:
            gaps = [f"Only a person's first {most:,} topics were searched for schedules."]
    former, has_older = _former_addresses(who, stores)
    if has_older:
        gaps.append(f"Only their latest {MAX_CHANGES} changes were searched for former addresses.")
    addresses = [*who.addresses, *former.addresses]
    keys = [*who.person_keys, *addresses, *map(inline_key, addresses)]
    keys += map(topic_key, sorted(set().union(*topics.values())))
    entries, has_more = index.first_entries(keys, most := max(MAX_READ, limit))
    entries = with_suppressions(schedules, stores.suppressions, entries)
    items = _items(entries, who, topics, stores, schedules, former)
    if has_more:
        gaps.append(f"Only {most:,} schedules were read. Others may be due sooner.")
    if len(items) > limit:
        gaps.append(f"Only the first {limit:,} of {len(items):,} schedules are shown.")
    if not index.covers_topics():
        gaps.append("Schedules for topics may be missing until the beat has indexed them.")
    waiting = _waiting_runs(who, stores, schedules, limit + 1)
    if len(waiting) > limit:
        gaps.append(f"Only {limit:,} waiting runs are shown.")
    steps = [each.schedule for each in entries if each.schedule and each.schedule.is_step]
    own = (each for each in steps if not {*recipient_keys(each)}.isdisjoint(who.person_keys))
    labels = [each.labels for each in sorted(own, key=lambda each: each.at or _NEVER)]
    return Agenda(items=items[:limit], waiting=waiting[:limit], gaps=gaps, step_labels=labels)


def scan_agenda(who: Identities, stores: Stores, schedules: Schedules) -> list[AgendaItem]:
    """Like ``read_agenda``, but reads all schedules, and therefore has no gaps."""
    topics = {key: {each.topic for each in stores.topics.topics_of(key)} for key in who.person_keys}
    entries = (each for page in schedules.scan() for each in page)
    return _items(entries, who, topics, stores, schedules, Identities())


def _former_addresses(who: Identities, stores: Stores) -> tuple[Identities, bool]:
    """Returns the other addresses that a single person has had since their last erasure, and
    whether their history is longer than what was read."""
    if len(who.people) != 1:
        return Identities(), False
    (person,) = who.people
    with stores.database.reading() as connection:
        history = latest_changes(connection, person_subject(person.key), MAX_CHANGES + 1)
    had = {
        (channel, each.set[channel])
        for each in history[:MAX_CHANGES]
        for channel in ADDRESS_CHANNELS
        if channel in each.set and not person.erased_since(each.at)
    }
    found = identities_of((), sorted(had)).addresses
    others = {key: found[key] for key in found if key not in who.addresses}
    return Identities(addresses=others), len(history) > MAX_CHANGES


def _waiting_runs(
    who: Identities, stores: Stores, schedules: Schedules, limit: int
) -> list[WaitingRun]:
    if not (keys := who.person_keys):
        return []
    wanted = RecordFilter(
        recipient_key=keys[0], with_runs_of=keys[1:], state=State.WAITING, limit=limit
    )
    records = CurrentRecords(stores.records, schedules).find(wanted).records
    waits = waits_of((each for each in records if each.kind in WORKFLOW_KINDS), stores)
    runs = [
        WaitingRun(id=each.id, template=each.template, text=wait.text, until=wait.until)
        for each in records
        if (wait := waits.get(each.id))
    ]
    return sorted(runs, key=lambda each: each.until or _NEVER)


def _items(
    entries: Iterable[Entry],
    who: Identities,
    topics: _Topics,
    stores: Stores,
    schedules: Schedules,
    former: Identities,
) -> list[AgendaItem]:
    found = {}
    for entry in entries:
        if item := next(_matches(entry, who, topics), None):
            found[entry.name] = entry, item
        elif former and (item := next(_matches(entry, former, topics), None)):
            found[entry.name] = entry, replace(item, is_former=True)
    items = {name: item for name, (_, item) in found.items()}
    for story in look_up_scheduled([entry for entry, _ in found.values()], stores, schedules):
        item = replace(items[story.id], story=story)
        if story.scheduled and item.schedule.local_time and not item.schedule.broadcast:
            item = replace(item, due_at=story.scheduled["at"])
        items[story.id] = replace(item, state="cancelled") if story.cancellation else item
    return sorted(items.values(), key=lambda each: (each.state != "active", each.due_at or _NEVER))


def _matches(entry: Entry, who: Identities, topics: _Topics) -> Iterator[AgendaItem]:
    """Yields an item for each way in which the entry reaches one of the identities."""
    if (schedule := entry.schedule) is None or entry.state == "cancelled":
        return
    named = {*recipient_keys(schedule)} - {InternalLabels(schedule.labels).about}
    for person in who.people:
        if person.key not in schedule.broadcast.get("excluded", ()):
            followed = [each for each in schedule_topics(schedule) if each in topics[person.key]]
            if person.key in named or (followed and entry.state != "ended"):
                yield replace(_item(entry, schedule, person), topics=followed)
    if who.addresses.keys() & {recipient_key(schedule), *inline_addresses(schedule)}:
        yield _item(entry, schedule, None)
    elif who.addresses.keys() & named:
        yield replace(_item(entry, schedule, None), is_copy=True)


def _item(entry: Entry, schedule: Schedule, person: Person | None) -> AgendaItem:
    next_at = entry.next_at
    planned = next_at or schedule.at
    due_at = planned and schedule.due(planned)
    if schedule.local_time:
        due_at = instant_in(schedule.local_time, _zone_of(person))
    elif due_at and schedule.spans_zones:
        due_at = instant_in(schedule.local(due_at).isoformat(), _zone_of(person))
    return AgendaItem(
        schedule=schedule,
        state=entry.state,
        next_at=next_at,
        due_at=due_at,
        error=without_directories(entry.error),
    )


def _zone_of(person: Person | None) -> tzinfo:
    with suppress(ValueError):  # Only a host with newer rules may know the zone.
        return named_zone(person.zone) if person and person.zone else UTC
    return UTC
