"""The one rule for sending a failed occurrence, by a replay, the console or ``schedule fire``.

An occurrence that was never queued is rendered from the current schedule. It keeps its id and its
``created_at``, so that cancellations and erasures still cover it.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import date, datetime
from functools import partial
from typing import Final, NamedTuple

from pydantic import ValidationError

from notify.batches.old_letters import was_never_queued
from notify.batches.replay import Replays
from notify.batches.replay_rules import CurrentOccurrence, LeftOutReason
from notify.config import Settings
from notify.core.deadletter import DeadLetter
from notify.core.labels import REPLANNED_LABEL, InternalLabels
from notify.core.notification import Notification
from notify.core.text.exact_json import compact_json
from notify.core.time.clock import site_now
from notify.core.time.local_time import FIRST_ZONE, PERSONS_ZONE
from notify.errors import ConfigError, InvalidNotification, LedgerUnavailable
from notify.schedules.beat.firing import AWAITING_RESTORE
from notify.schedules.failed.failures import without_directories
from notify.schedules.publishing import prepare_accepted
from notify.schedules.schedule import Schedule, notification, occurrence_id
from notify.schedules.storage.entry import Entry
from notify.schedules.store import Schedules
from notify.stores import Stores
from notify.templates import Templates

_FOR_SOME_ZONES: Final = (
    "it replaces a cancelled occurrence only in some zones, and its schedule now has a fixed zone"
)


def replays_on(stores: Stores, *, renews_expiry: bool = False) -> Replays:
    """Builds ``Replays``. With ``renews_expiry``, an occurrence's lifetime begins now."""
    return Replays.using(stores, StoredSchedules(stores.settings, renews_expiry))


class _Firing(NamedTuple):
    name: str
    planned: datetime
    spans_zones: bool
    """Whether ``planned`` stood for a local time in every zone. An edit does not change that."""


def _firing_of(letter: DeadLetter) -> _Firing | None:
    """Returns None for a ``send_at``, and for whatever a worker has ended."""
    name = letter.labels.get("schedule")
    if not (name and name != letter.id and letter.notification and was_never_queued(letter)):
        return None
    planned = datetime.fromisoformat(letter.labels["planned"])
    is_own = planned.tzinfo is not None and letter.id == occurrence_id(name, planned)
    failed = letter.notification  # That is the schedule, if rendering has failed.
    spans_zones = failed.get("local_time") or (
        failed.get("topic") and failed.get("zone") == PERSONS_ZONE
    )
    return _Firing(name, planned, bool(spans_zones)) if is_own else None


@dataclass(frozen=True)
class StoredSchedules:
    """The ``OccurrenceSource`` of all replays. It connects only if a letter is an occurrence."""

    settings: Settings
    renews_expiry: bool = False

    def current(
        self, letters: Sequence[DeadLetter], *, named: bool
    ) -> list[CurrentOccurrence | None]:
        firings = [*map(_firing_of, letters)]
        if not (names := sorted({each.name for each in firings if each})):
            return [None] * len(letters)
        with Schedules(self.settings) as schedules:
            stored = [each for each in schedules.read(names) if each.score is not None]
            if schedules.awaiting_restore(stored):
                raise LedgerUnavailable(AWAITING_RESTORE)
            stops = schedules.stops(stored)
            remaining = schedules.rezoned([each.after(stops)[0] for each in stored])
        entries = {each.name: each for each in remaining if each.score is not None}
        judge = partial(self._judge, templates=schedules.templates, named=named)
        return [
            judge(letter, firing, entries.get(firing.name)) if firing else None
            for letter, firing in zip(letters, firings, strict=True)
        ]

    def mark_sent(self, letters: Sequence[DeadLetter]) -> None:
        if firings := [*filter(None, map(_firing_of, letters))]:
            with Schedules(self.settings) as schedules:
                for firing in firings:
                    schedules.update(firing.name, partial(_after_sending, firing))

    def _judge(
        self,
        letter: DeadLetter,
        firing: _Firing,
        entry: Entry | None,
        *,
        templates: Templates,
        named: bool,
    ) -> CurrentOccurrence | None:
        planned = firing.planned
        if entry is None:
            if not named:
                return CurrentOccurrence(left_out=LeftOutReason.SCHEDULE_DELETED)
            if (schedule := _schedule_in(letter)) is None:
                return None
        elif (schedule := entry.schedule) is None:
            return CurrentOccurrence(problem=f"its schedule cannot be read: {entry.problem}")
        elif schedule.paused:
            return CurrentOccurrence(left_out=LeftOutReason.SCHEDULE_PAUSED)
        elif _day_of(firing, schedule) in schedule.exclude:
            return CurrentOccurrence(left_out=LeftOutReason.EXCLUDED)
        elif planned in dict(entry.position.rescheduled):
            return CurrentOccurrence(left_out=LeftOutReason.RESCHEDULED)
        elif schedule.for_many:
            return CurrentOccurrence(left_out=LeftOutReason.READDRESSED)
        if InternalLabels(letter.labels).replanned and not schedule.spans_zones:
            return CurrentOccurrence(problem=_FOR_SOME_ZONES)
        try:
            built = notification(_as_planned(firing, schedule), planned, templates, self.settings)
            built = _as_replacement(built, letter)
            built = prepare_accepted(built, self.settings)
        except (InvalidNotification, ConfigError) as error:
            return CurrentOccurrence(problem=without_directories(str(error).partition("\n")[0]))
        if not _has_same_addressee(letter, built, schedule):
            return CurrentOccurrence(left_out=LeftOutReason.READDRESSED)
        expires_at = built.expires_at
        if expires_at and self.renews_expiry:
            expires_at = site_now() + (built.lifetime or expires_at - planned)
        return CurrentOccurrence(
            notification=built.evolve(created_at=letter.created_at, expires_at=expires_at)
        )


def _as_planned(firing: _Firing, schedule: Schedule) -> Schedule:
    """An occurrence of a fixed zone waits for nobody's clock, even if the zone is now "person"."""
    is_rezoned = schedule.spans_zones and not firing.spans_zones
    return schedule.evolve(person_zone="UTC") if is_rezoned else schedule


def _as_replacement(built: Notification, letter: DeadLetter) -> Notification:
    """A replacement still leaves out those who may have had the occurrence that it replaces."""
    if not (replanned := InternalLabels(letter.labels).replanned):
        return built
    late = (letter.notification or {}).get("late", {})
    return built.evolve(late=late, labels={**built.labels, REPLANNED_LABEL: replanned})


def _day_of(firing: _Firing, schedule: Schedule) -> date:
    tz = FIRST_ZONE if firing.spans_zones else _as_planned(firing, schedule).tz
    return firing.planned.astimezone(tz).date()


def _schedule_in(letter: DeadLetter) -> Schedule | None:
    """Returns the schedule that a letter holds in place of a notification, if it does."""
    values = {name: each for name, each in (letter.notification or {}).items() if name != "late"}
    try:
        return Schedule.from_json(compact_json(values))
    except ValidationError:
        return None


def _has_same_addressee(letter: DeadLetter, built: Notification, schedule: Schedule) -> bool:
    failed = letter.notification or {}
    topic = failed.get("topic") or next(iter(failed.get("broadcast", {}).get("topics", ())), None)
    former = letter.channel, letter.recipient, InternalLabels(letter.labels).tenant, topic
    tenant = InternalLabels(built.labels).tenant
    return former == (built.channel, built.recipient, tenant, schedule.topic)


def _after_sending(firing: _Firing, entry: Entry) -> Entry | None:
    if entry.schedule is None or entry.score is None:
        return None
    id = occurrence_id(entry.name, firing.planned)
    fired = entry.with_fired(firing.planned, id, site_now(), is_early=firing.spans_zones)
    # A topic's runs may wait for their zones again.
    return fired.evolve(entry.schedule, fired.position) if entry.state == "ended" else fired
