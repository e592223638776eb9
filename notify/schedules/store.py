"""The schedules in Redis, under RedBeat's keys. Programs and commands use ``Schedules``.

Below the prefix (``notify:beat:``) there are:

    NAME         RedBeat's hash: "definition", with the schedule as one JSON text, and "meta";
                 "tenant" repeats its tenant, which the beat reads for a whole backlog
    :schedule    RedBeat's sorted set: entries by the second they are due; inactive ones below 0
    :recipients  the entries by recipient, template and label; see ``recipient_index``
    :mirror      ``:schedule`` without applications' recurring schedules; see ``recipient_index``
    :lock        held by the leading beat
    :copies      the stamps of the copies that ``notify schedule export`` wrote, by host and path

Every write is a compare-and-set against what was read, which keeps edits and beats from overwriting
each other. The watermark in the meta says up to which instant the plan is dealt with. Adding or
resuming a schedule, or changing its times, sets the watermark to now, so nothing of the past fires.
If only the content changes, due instants fire with the new content.
"""

import json
import zlib
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from functools import partial
from itertools import islice
from typing import Any, Final, Self, TypeVar

from pydantic import ValidationError

from notify.compat import old_keyword
from notify.compat.schedules.definitions import ScheduledId, scheduled_id
from notify.compat.schedules.entries import WATERMARK, current_texts
from notify.config import Settings
from notify.config.zone_rules import offset_at, same_local_time
from notify.config.zonenames import zone as named_zone
from notify.core.clock import site_now
from notify.core.consent import ERASED, person_subject
from notify.core.local_time import instant_in
from notify.core.memories import MEMORIES, Memory
from notify.core.message import TASK
from notify.core.notification import Notification
from notify.core.outcomes import Reason
from notify.core.person import person_key
from notify.core.runs import PERSON
from notify.core.times import instant
from notify.directory.erasures import ErasedAddresses
from notify.directory.people import PersonStore
from notify.directory.sync import ConsentSync
from notify.directory.tenants import TenantStore
from notify.errors import (
    ConfigError,
    IdReused,
    InvalidInput,
    InvalidNotification,
    NotFound,
    ShardUnavailable,
    UsageError,
)
from notify.intake import SendRequest
from notify.ledger import Cancellation, Ledger
from notify.ledger.admissions import admission_keys
from notify.ledger.cancellations import APPLICATION, LABEL, RECIPIENT, SCHEDULE
from notify.ledger.scripts import NOTE_FUNCTIONS
from notify.redis_client.cluster import connect
from notify.redis_client.connection import Command, Replication, Script, translated
from notify.redis_client.durability import check_can_keep, wait_until_durable
from notify.schedules import once
from notify.schedules.names import application_of
from notify.schedules.recipient_index import (
    INDEX_FUNCTIONS,
    RecipientIndex,
    index_keys,
    recipient_keys,
    recurring_key,
    selector_key,
)
from notify.schedules.recurrence import RULES
from notify.schedules.schedule import (
    AUDIENCE,
    Schedule,
    read_schedule,
    validation_problems,
)
from notify.schedules.stops import (
    STOP_FUNCTIONS,
    TENANT_DELETED,
    StopEvent,
    Stops,
    stop_argument,
    stop_subject,
)
from notify.stores.loss_check import notice_loss
from notify.stores.template_versions import TemplateVersions
from notify.templates import Templates

# Scores of inactive entries; RedBeat ignores all below zero.
PAUSED: Final = -1.0
ENDED: Final = -2.0
QUARANTINED: Final = -3.0
STATES: Final = {PAUSED: "paused", ENDED: "ended", QUARANTINED: "quarantined"}
# The score of a cancelled ``send_at`` is its time, negated, and so is always below this.
_CANCELLED_BELOW: Final = -1000.0
# Entries that are read and written together.
CHUNK: Final = 500
# The beat checks an entry this often while one of its batches runs.
_BATCH_POLL: Final = timedelta(seconds=2)
_HISTORY: Final = 20
# An application may have a schedule for each user, and finds older occurrences in its lists.
_APPLICATIONS_HISTORY: Final = 3
# So many of applications' recurring schedules are read for a cancellation's report.
_SAMPLE: Final = 50
_Item = TypeVar("_Item")

# KEYS: the sorted set, then the entries. ARGV, 8 for each entry: the expected meta ("" for none)
# and definition ("" for any, if there is a meta); the new definition and meta ("" keeps them); the
# new score ("" removes the entry); the hashes for the index; the ``stop_argument``; the tenant.
# Returns 1 for each entry that was written, otherwise 0. Two more ARGV are a hash of the index, and
# the number of its entries at which nothing is written.
_WRITE: Final = Script(
    INDEX_FUNCTIONS
    + STOP_FUNCTIONS
    + """
if redis.call('EXISTS', KEYS[1]) == 0 then redis.call('ZADD', index, 0, FILLED) end
local hash, limit = ARGV[8 * #KEYS - 7], tonumber(ARGV[8 * #KEYS - 6])
if hash and redis.call('ZLEXCOUNT', index, '(' .. hash .. ':', '(' .. hash .. ';') >= limit then
  return {0}
end
local done = {}
for n = 2, #KEYS do
  local was, of, definition, meta, score, recipients, stop, tenant =
    unpack(ARGV, 8 * n - 15, 8 * n - 8)
  local found = redis.pcall('HMGET', KEYS[n], 'meta', 'definition')
  if (found[1] or '') ~= was or ((of ~= '' or was == '') and (found[2] or '') ~= of) then
    done[n - 1] = 0
  else
    if definition ~= '' then
      redis.call('HSET', KEYS[n], 'definition', definition)
      reindex(KEYS[n], definition, recipients)
      if tenant ~= '' then redis.call('HSET', KEYS[n], 'tenant', tenant)
      else redis.call('HDEL', KEYS[n], 'tenant') end
    end
    if meta ~= '' then redis.call('HSET', KEYS[n], 'meta', meta) end
    if score ~= '' then redis.call('ZADD', KEYS[1], score, KEYS[n])
    else
      unindex(KEYS[n])
      redis.call('DEL', KEYS[n])
      redis.call('ZREM', KEYS[1], KEYS[n])
    end
    mirror_score(KEYS[n])
    log_stop(stop)
    done[n - 1] = 1
  end
end
return done
"""
)
# KEYS: the sorted set, the entry, and the two keys of the note that the HTTP API may have made of
# it, unless a cluster has that. ARGV: the ``stop_argument``, and 1 to log it even without an entry.
# Returns 0 if there was no entry.
_REMOVE: Final = Script(f"""{NOTE_FUNCTIONS}{INDEX_FUNCTIONS}{STOP_FUNCTIONS}
unindex(KEYS[2])
local removed = redis.call('DEL', KEYS[2]) + redis.call('ZREM', KEYS[1], KEYS[2])
mirror_score(KEYS[2])
if removed > 0 and KEYS[3] then delete_note(KEYS[3], KEYS[4]) end
if removed > 0 or ARGV[2] == '1' then log_stop(ARGV[1]) end
return removed
""")
# KEYS: entries, which may be gone or have the wrong type.
_TENANTS: Final = Script("""
local tenants = {}
for n, entry in ipairs(KEYS) do
  local tenant = redis.pcall('HGET', entry, 'tenant')
  tenants[n] = type(tenant) == 'string' and tenant or ''
end
return tenants
""")
# KEYS: the sorted set. ARGV: the time, and the most entries to list.
_DUE: Final = Script("""
local due = redis.call('ZRANGEBYSCORE', KEYS[1], 0, ARGV[1], 'LIMIT', 0, ARGV[2])
local later = '(' .. ARGV[1]
local following = redis.call('ZRANGEBYSCORE', KEYS[1], later, '+inf', 'WITHSCORES', 'LIMIT', 0, 1)
return {due, following[2] or '', redis.call('TIME')}
""")


@dataclass(frozen=True, kw_only=True, slots=True)
class Occurrence:
    """The result of a planned instant. ``id`` names the notification or the batch; ``at`` is when
    RabbitMQ confirmed the notification, or when the batch began."""

    planned: datetime
    at: datetime | None = None
    id: str = ""
    error: str = ""


@dataclass(frozen=True, kw_only=True, slots=True)
class Position:
    """A schedule's progress, stored as RedBeat's meta."""

    watermark: datetime
    runs: int = 0
    error: str = ""
    """Why the last attempt to fire failed."""
    recoverable: bool = False
    """Whether the ``error`` is known to be no reason for a quarantine."""
    running: tuple[datetime, ...] = ()
    """Planned instants whose batches have not ended."""
    history: tuple[Occurrence, ...] = ()
    """The latest occurrences, newest first."""
    offset: int | None = None
    """The zone's offset in seconds at the latest occurrence or at a ``send_at``, when that was
    stored. It shows which local time was meant after the zone's rules have changed."""

    def planned_until(self, schedule: Schedule) -> datetime:
        """The instant after which planning goes on. That is the watermark, unless new rules of the
        zone have moved the local time of its occurrence to a later instant."""
        at, zone = self.watermark, schedule.zone_name
        if zone and schedule.has_times_of_day and any(each.planned == at for each in self.history):
            return max(at, same_local_time(at, zone, self.offset))
        return at

    def encode(self, kept: int = _HISTORY) -> str:
        history = [
            [each.planned.isoformat(), each.at and each.at.isoformat(), each.id, each.error]
            for each in self.history[:kept]
        ]
        values = {"last_run_at": self.watermark.isoformat(), "total_run_count": self.runs}
        running = [each.isoformat() for each in self.running[-_HISTORY:]]
        others = {"error": self.error, "running": running, "history": history}
        values |= {name: value for name, value in others.items() if value}
        values |= {"recoverable": True} if self.error and self.recoverable else {}
        values |= {} if self.offset is None else {"offset": self.offset}
        return json.dumps(values, ensure_ascii=False, separators=(",", ":"))

    @classmethod
    def decode(cls, text: str) -> Self:
        """Raises ``ValueError``, ``TypeError``, ``KeyError`` or ``AttributeError``."""
        values = json.loads(text)
        read = datetime.fromisoformat
        return cls(
            watermark=read(values["last_run_at"]),
            runs=int(values["total_run_count"]),
            offset=int(values["offset"]) if "offset" in values else None,
            error=str(values.get("error", "")),
            recoverable=bool(values.get("recoverable")),
            running=tuple(map(read, values.get("running", ()))),
            history=tuple(
                Occurrence(planned=read(planned), at=at and read(at), id=id, error=error)
                for planned, at, id, error in values.get("history", ())
            ),
        )


@dataclass(frozen=True, kw_only=True, slots=True)
class Entry:
    """A schedule as it was read from Redis, or as it is to be written.

    An unreadable entry has a ``problem`` and no ``schedule``. ``score`` is when the entry is due,
    one of ``STATES``, or None if it does not exist. ``definition`` and ``meta`` are the texts that
    were read, which a write compares with the stored ones.
    """

    name: str
    schedule: Schedule | None = field(default=None, repr=False)
    position: Position
    score: float | None = None
    problem: str = ""
    definition: str = field(default="", repr=False)
    meta: str = ""

    @property
    def state(self) -> str:
        if self.schedule is None or self.score is None:
            return STATES[QUARANTINED]
        return "cancelled" if self.score < _CANCELLED_BELOW else STATES.get(self.score, "active")

    def as_cancelled(self) -> Self:
        """Returns the entry of a ``send_at`` in the state ``cancelled``, which never fires."""
        assert self.schedule is not None and self.schedule.at is not None
        return replace(self, score=-self.schedule.at.timestamp())

    def after(self, stops: Stops) -> tuple[Self, str]:
        """Returns the entry as the stops leave it, and the reason if they have changed it."""
        if self.schedule is None:
            return self, ""
        remaining, reason = stops.apply(self.schedule, self.position.watermark)
        if remaining is None:
            return replace(self, score=None), reason
        score = PAUSED if remaining.paused and self.state == "active" else self.score
        if not reason:
            return self, ""
        position = (
            replace(self.position, error=reason) if reason == TENANT_DELETED else self.position
        )
        return replace(self, schedule=remaining, score=score, position=position), reason

    @property
    def error(self) -> str:
        return self.problem or self.position.error

    @property
    def next_at(self) -> datetime | None:
        """The next planned instant; None unless the schedule is active."""
        if self.schedule is None or self.state != "active":
            return None
        return self.schedule.next_after(self.position.planned_until(self.schedule))

    def evolve(self, schedule: Schedule, position: Position) -> Self:
        """Returns the entry with this schedule and position, and the score that follows from
        them."""
        score = PAUSED
        if not schedule.paused:
            following = schedule.next_after(position.planned_until(schedule))
            due_times = [schedule.due(following)] if following else []
            due_times += [datetime.now(UTC) + _BATCH_POLL] if position.running else []
            score = min(due_times).timestamp() if due_times else ENDED
        return replace(self, schedule=schedule, position=position, score=score, problem="")


def new_entry(schedule: Schedule, position: Position) -> Entry:
    """An entry that can be written only if its name is free."""
    if schedule.at and schedule.zone:
        position = replace(position, offset=offset_at(schedule.at, schedule.tz))
    return Entry(name=schedule.name, position=position).evolve(schedule, position)


@dataclass(frozen=True, kw_only=True, slots=True)
class DueEntries:
    """The ``names`` that are due, the score of the ``following`` entry, and Redis's ``time``."""

    names: Sequence[str]
    following: float | None
    time: float


class Schedules:
    """Writes schedules; a beat fires them. One per process is enough.

    For example:

        with Schedules(load_settings()) as schedules:
            schedules.send_at(notification, datetime(2027, 3, 1, 9, tzinfo=UTC))
            schedules.add("standup", {"cron": "0 9 * * 1-5", "zone": "Europe/Berlin", ...})

    Methods raise ``InvalidInput`` naming the key, ``NotFound``, and ``LedgerUnavailable``.
    """

    @old_keyword("actor", "Schedules(settings)")
    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.templates = Templates(settings.templates)
        self.prefix = f"{settings.redis.prefix}:beat:"
        # An entry that is broken must not break reading the others.
        self._shared = connect(settings.redis, errors="surrogateescape")
        self._replication = Replication(self._shared, settings.redis.replicas)
        self.redis: Any = self._shared.client
        self.ledger = Ledger(
            self._shared,
            prefix=settings.redis.prefix,
            replicas=settings.redis.replicas,
            durability=settings.redis.durability,
            assume_noeviction=settings.redis.assume_noeviction,
        )
        self._versions = TemplateVersions(self._shared, prefix=settings.redis.prefix)
        self.due_key = f"{self.prefix}:schedule"
        self.by_recipient = RecipientIndex(self._shared, self.prefix, self.read, self.enforce_stops)

    def close(self) -> None:
        self.ledger.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def add(self, name: str, values: Mapping[str, Any]) -> Schedule:
        """Stores a new schedule. ``values`` is like a table in ``config/schedules/*.toml``."""
        schedule = read_schedule(self.settings, self.templates, name, values)
        self._check_audience(schedule)
        if not all(self.put([schedule])):
            raise InvalidInput(f"name: there is a schedule {name!r}; remove it first")
        return schedule

    def send_at(
        self, notification: Notification, at: datetime, *, zone: str | None = None
    ) -> ScheduledId:
        """Schedules one notification, and returns its id once Redis has stored it durably.

        Repeating the call with the same id, time and content changes nothing; another time or
        content raises ``InvalidInput``, and so does a cancelled id. A time in the last five minutes
        means now. An earlier one is refused, and so are a time without an offset and attached
        files. Attached content is stored in Redis, and counts towards ``send.max_bytes``.

        With a ``zone``, the time needs no offset. For a run, "person" stands for the person's zone.
        """
        timing = {"send_at": at} if zone is None else once.read_timing(at, zone, "at")
        request = SendRequest(
            channel=notification.channel, recipient=notification.recipient, **timing
        )
        values = once.once_values(request, notification)
        if notification.template_files and notification.template_version:
            self._versions.keep(notification.template_version, notification.template_files)
        schedule = self.add_once(notification.id, values, once.requested_expiry(notification))
        return scheduled_id(schedule.name, schedule.at)

    def add_once(
        self, id: str, values: Mapping[str, Any], expires_at: datetime | None = None
    ) -> Schedule:
        """Like ``send_at``, from a schedule's ``values``. A template is rendered now."""
        # One ``now`` serves throughout, so an instant that passes during this call still fires.
        now = site_now()
        schedule = self.read_once(id, values, expires_at, now)
        self.put_once(schedule, now)
        self.wait_for_disk()
        return schedule

    def read_once(
        self, id: str, values: Mapping[str, Any], expires_at: datetime | None, now: datetime
    ) -> Schedule:
        """Makes the checks of ``add_once``, without Redis."""
        return once.read_once(self.settings, self.templates, id, values, expires_at, now)

    def plan_once(self, request: SendRequest, built: Notification, now: datetime) -> Schedule:
        """``read_once`` for a request with ``send_at``, and the notification built from it."""
        values = once.once_values(request, built)
        schedule = self.read_once(built.id, values, once.requested_expiry(built), now)
        return schedule.evolve(trace=built.trace) if built.trace else schedule

    def put_once(self, schedule: Schedule, now: datetime) -> None:
        """Stores what ``read_once`` returned. It is safe only after ``wait_for_disk``."""
        check_can_keep(self._shared, self.settings.redis)
        record = self.ledger.record(schedule.name)
        if record and record.step and record.step.reason == Reason.CANCELLED:
            raise IdReused("id: was cancelled, and stays used; take another")
        if schedule.channel == PERSON and schedule.rendered:
            self._keep_workflow(schedule.template or "", schedule.rendered.version)
        if not all(self.put([schedule], now=now)):
            entry = self.get(schedule.name)
            stored, offset = entry.schedule, entry.position.offset
            if stored is None or not once.is_repeat(stored, schedule, now, offset):
                raise IdReused("id: is in use, for another time or with other content")

    def scheduled(self, id: str) -> dict[str, Any] | None:
        """Returns the status of a ``send_at`` notification, or None if it is not waiting.

        Its ``state`` is "scheduled", "paused", "quarantined" or "missed".
        """
        return self.statuses(self.read([id])).get(id)

    def statuses(self, entries: Sequence[Entry]) -> dict[str, dict[str, Any]]:
        """Like ``scheduled``, by id, for entries that were read. At most one round trip."""
        waiting = [
            (each, each.schedule)
            for each in entries
            if each.schedule and each.schedule.origin == "once" and each.state != "cancelled"
        ]
        times, found = self._planned_times([schedule for _, schedule in waiting]), {}
        for entry, schedule in waiting:
            history = entry.position.history
            found[entry.name] = {
                "state": {"active": "scheduled", "ended": "missed"}.get(entry.state, entry.state),
                "at": times[schedule.name],
                "problem": entry.error or (history[0].error if history else ""),
            }
        return found

    def planned_time(self, schedule: Schedule) -> datetime | None:
        """When a ``send_at`` is sent; one in the person's zone, by the zone that they have now."""
        return self._planned_times([schedule])[schedule.name]

    def _planned_times(self, schedules: Sequence[Schedule]) -> dict[str, datetime | None]:
        times = {each.name: each.at for each in schedules}
        local = [
            (each, each.local_time, person_key(each.recipient))
            for each in schedules
            if each.local_time is not None and each.recipient is not None and not each.broadcast
        ]
        if local:
            store = PersonStore(self._shared, prefix=self.settings.redis.prefix)
            people = store.get_many(key for *_, key in local)
            for each, local_time, key in local:
                zone = people[key].overlaid(each.to).zone
                times[each.name] = instant_in(local_time, named_zone(zone) if zone else UTC)
        return times

    def in_persons_zones(self, schedules: Sequence[Schedule]) -> list[Schedule]:
        """Gives those that follow one person the zone which that person has now, or UTC."""
        keys = {
            n: person_key(each.recipient or "")
            for n, each in enumerate(schedules)
            if each.follows_one_person
        }
        store = PersonStore(self._shared, prefix=self.settings.redis.prefix)
        people, found = store.get_many(keys.values()), [*schedules]
        for n, key in keys.items():
            try:
                named_zone(zone := people[key].overlaid(found[n].to).zone or "UTC")
            except ValueError:  # Only a host with newer rules knows this zone.
                zone = found[n].person_zone or "UTC"
            if zone != found[n].person_zone:
                found[n] = found[n].evolve(person_zone=zone)
        return found

    def rezoned(self, entries: Sequence[Entry]) -> list[Entry]:
        """Applies ``in_persons_zones`` to entries, and leaves their scores as they are."""
        zoned = iter(self.in_persons_zones([each.schedule for each in entries if each.schedule]))
        return [replace(each, schedule=next(zoned)) if each.schedule else each for each in entries]

    def cancel(self, id: str) -> None:
        """Removes a ``send_at`` notification before it is due, which frees its id."""
        stored = self.get(id).schedule
        if stored is not None and stored.origin != "once":
            raise NotFound(f"{id}: is not a scheduled notification")
        self.remove(id)

    def edit(
        self, name: str, changes: Mapping[str, Any], clear: Iterable[str] = ()
    ) -> tuple[Schedule, Schedule]:
        """Sets the keys in ``changes`` and removes those in ``clear``; returns the old and the new
        schedule. If the times stay the same, due instants fire with the new content."""
        cleared = [*clear]

        def change(old: Schedule) -> Schedule:
            values = old.to_dict()
            for alternatives in (RULES, AUDIENCE):
                if not changes.keys().isdisjoint(alternatives):
                    values = {
                        key: value for key, value in values.items() if key not in alternatives
                    }
            for key in cleared:
                if values.pop(key, None) is None:
                    raise UsageError(f"there is no {key} to remove")
            if old.every_days and (start := old.bounds[0]) and "start" in values:
                if "every_days" not in values | dict(changes):
                    values.pop("time", None)
                elif "zone" in changes:
                    # The days are counted from the same date in the new zone.
                    values["start"] = start.astimezone(old.tz).date()
            for key in once.outdated_by_edit(old, {*changes, *cleared}, self.templates):
                values.pop(key, None)
            new, misfire = dict(changes), changes.get("misfire")
            if isinstance(misfire, Mapping) and "policy" not in misfire:
                new["misfire"] = values.get("misfire", {}) | misfire
            edited = read_schedule(self.settings, self.templates, name, values | new)
            if edited.audience != old.audience:
                self._check_audience(edited)
            return once.rendered(edited, self.templates)

        return self._edit(name, change)

    def pause(self, name: str) -> None:
        """Stops a schedule from firing, even if it is already due."""
        self._edit(name, lambda old: old.evolve(paused=True))

    def resume(self, name: str) -> None:
        """Reactivates a paused or quarantined schedule. Missed occurrences do not fire."""
        self._edit(name, lambda old: old.evolve(paused=False), anew=True)

    def remove(self, name: str) -> None:
        """Removes a schedule. Notifications that it has already published are still sent, except
        for a topic's runs in their people's zones."""
        if name.startswith(":"):  # These are the store's own keys, such as the sorted set.
            raise _not_found(name)
        note: tuple[str, ...] = admission_keys(self.settings.redis.prefix, name)
        if self.ledger.partitions.cluster:
            # The note goes first: without its schedule, it would pass a repeat off as stored.
            self._shared.execute(stored := Command[int]("EXISTS", self.prefix + name))
            if stored.reply:
                self.ledger.forget_admission(name)
            note = ()
        entry = self.read([name])[0]
        watermark = entry.position.watermark if entry.schedule else site_now()
        stop = stop_argument("removed", name, watermark)
        self._cancel_held_runs(entry.schedule)
        # The API reports success for a schedule that Redis has lost, so no copy may bring it back.
        arguments = stop, int(bool(application_of(name)))
        keys = self.due_key, self.prefix + name, *note
        removed: Command[int] = _REMOVE.command(keys, arguments)
        self._replication.confirm(self.settings.redis.prefix, removed)
        if not removed.reply:
            raise _not_found(name)

    def get(self, name: str) -> Entry:
        """Returns a schedule with its current state."""
        entry = self.read([name])[0]
        if entry.score is None and not entry.meta:
            raise _not_found(name)
        return entry

    def put(self, schedules: Iterable[Schedule], now: datetime | None = None) -> list[bool]:
        """Stores new schedules, which fire only after ``now``; returns whether each name was
        free."""
        position = Position(watermark=now or site_now())
        zoned = (each for chunk in chunks(schedules) for each in self.in_persons_zones(chunk))
        return self.write(
            (new_entry(each, position) for each in zoned), replicated=True, event="started"
        )

    def replace(self, entry: Entry, new: Schedule, *, anew: bool = False) -> bool:
        """Replaces an entry's schedule; returns False if the entry has changed since it was read.
        ``anew`` drops the instants that are already due."""
        old, position = entry.schedule, replace(entry.position, error="")
        (new,) = self.in_persons_zones([new])
        same = old is not None and old.times() == new.times() and old.paused == new.paused
        if anew or not same:
            position = replace(position, watermark=site_now())
        if new.at and new.zone and (old is None or old.times() != new.times()):
            position = replace(position, offset=offset_at(new.at, new.tz))
        event: StopEvent | None = None
        if old is None or old.paused != new.paused:
            event = "paused" if new.paused else "started"
        if event == "paused" or not new.spans_zones:
            self._cancel_held_runs(old)
        return self.write([entry.evolve(new, position)], replicated=True, event=event)[0]

    def update(self, name: str, change: Callable[[Entry], Entry | None]) -> None:
        """Applies ``change`` to an entry, unless it returns None. Starts over if a beat or an edit
        has written the entry in between."""
        while True:
            new = change(self.read([name])[0])
            if new is None or self.write([new])[0]:
                return

    def write(
        self,
        entries: Iterable[Entry],
        *,
        replicated: bool = False,
        event: StopEvent | None = None,
        quota: tuple[str, int] | None = None,
    ) -> list[bool]:
        """Writes each entry unless it has changed since it was read; returns whether each was
        written. An entry without a score is removed. The ``event`` goes into the change log.

        A ``replicated`` write waits for Redis's replicas. A beat needs none: if a failover undoes
        its progress, it publishes the same ids again. A ``quota``, for a single entry, is a hash of
        the index and the most entries that it may list.
        """
        done: list[bool] = []
        for chunk in chunks(entries):
            arguments: list[str] = []
            for each in chunk:
                definition, meta = "", ""
                if each.schedule is not None:
                    kept = _APPLICATIONS_HISTORY if each.schedule.application else _HISTORY
                    definition, meta = _definition(each.schedule), each.position.encode(kept)
                edited = definition != each.definition
                # Merely advancing an entry does not conflict with an edit of its content.
                moved = not edited and each.score is not None
                arguments += [each.meta, "" if moved else each.definition]
                arguments += [definition if edited else "", meta]
                arguments.append("" if each.score is None else repr(each.score))
                arguments.append(" ".join(index_keys(each.schedule)) if edited else "")
                arguments.append(stop_argument(event, each.name, each.position.watermark))
                arguments.append((each.schedule.tenant or "") if each.schedule else "")
            keys = [self.due_key, *(self.prefix + each.name for each in chunk)]
            written: Command[list[int]] = _WRITE.command(keys, [*arguments, *(quota or ())])
            if replicated:
                self._replication.confirm(self.settings.redis.prefix, written)
            else:
                self._shared.execute(written)
            done += map(bool, written.reply)
        return done

    def due(self, now: datetime, limit: int = CHUNK) -> DueEntries:
        """Lists the due entries, soonest first."""
        self._shared.execute(command := self.due_command(now, limit))
        return command.reply

    def due_command(self, now: datetime, limit: int = CHUNK) -> Command[DueEntries]:
        """Like ``due``, as a command that can share a round trip."""

        def parse(reply: Any) -> DueEntries:
            keys, following, (seconds, micros) = reply
            return DueEntries(
                names=[self._name(key) for key in keys],
                following=float(following) if following else None,
                time=int(seconds) + int(micros) / 1e6,
            )

        return _DUE.command([self.due_key], [repr(now.timestamp()), limit], parse)

    def read(self, names: Sequence[str]) -> list[Entry]:
        """Reads entries in one round trip. One that does not exist has no score and no texts."""
        if not names:
            return []
        keys = [self.prefix + name for name in names]
        with translated(self.redis), self.redis.pipeline(transaction=False) as pipe:
            pipe.zmscore(self.due_key, keys)
            for key in keys:
                pipe.hmget(key, "definition", "meta", WATERMARK)
            # A key of the wrong type is an error of that entry only.
            scores, *rows = pipe.execute(raise_on_error=False)
            if isinstance(scores, Exception):
                raise scores
        return [_parse_entry(*each) for each in zip(names, rows, scores, strict=True)]

    def tenants(self, names: Sequence[str]) -> list[str]:
        """Returns each entry's tenant, or an empty text, without reading its schedule."""
        return [*self._shared.run(_TENANTS, [self.prefix + name for name in names], ())]

    def names(self) -> list[str]:
        """Returns the names of all schedules, sorted."""
        with translated(self.redis):
            return sorted(
                {self._name(key) for key, _ in self.redis.zscan_iter(self.due_key, count=1000)}
            )

    def entries(self) -> Iterator[Entry]:
        """Yields all entries: the active ones, soonest first, then the inactive ones.

        It holds all names in memory, which ``scan`` does not.
        """
        for low, high in ((0, "+inf"), ("-inf", "(0")):
            with translated(self.redis):
                keys = self.redis.zrangebyscore(self.due_key, low, high)
            for chunk in chunks(map(self._name, keys)):
                yield from (each for each in self.read(chunk) if each.score is not None)

    def scan(
        self,
        named: Callable[[str], object] | None = None,
        *,
        key: str | None = None,
        due_by: datetime | None = None,
    ) -> Iterator[list[Entry]]:
        """Yields pages of all entries, or of those whose names pass a test, in no order.

        They may be written in between. While many are being removed, one may come twice. ``key``
        is the sorted set to read. ``due_by`` leaves out applications' recurring schedules that are
        not due by then.
        """
        with translated(self.redis):
            rows = self.redis.zscan_iter(key or self.due_key, count=CHUNK)
            names = (
                name
                for name, score in ((self._name(member), score) for member, score in rows)
                if not (due_by and application_of(name)) or 0 <= score <= due_by.timestamp()
            )
            for chunk in chunks(filter(named, names) if named else names):
                entries = self.read(chunk)
                yield [each for each in entries if each.score is not None]

    def stops(self, entries: Sequence[Entry], *, firing: bool = False) -> Stops:
        """Reads what Redis knows of these entries' removals, pauses, recipients and tenants.

        A ``send_at`` that is ``firing`` meets an erasure in the worker, which gives it a record.
        """
        site = self.settings.redis.prefix
        found = [each.schedule for each in entries if each.schedule]
        checked = (each for each in found if not (firing and each.origin == "once"))
        keys = [*{key for each in checked for key in recipient_keys(each)}]
        erased = ErasedAddresses(self._shared, prefix=site).times(keys)
        with translated(self.redis), self.redis.pipeline(transaction=False) as pipe:
            for each in entries:
                pipe.hgetall(f"{site}:{stop_subject(each.name)}")
            for key in keys:
                pipe.hget(f"{site}:{person_subject(key)}", ERASED)
            replies = iter(pipe.execute())
        facts = {each.name: next(replies) for each in entries}
        erased |= {key: instant(at) for key, at in zip(keys, replies, strict=True) if at}
        ids = {each.tenant for each in found if each.tenant and each.origin != "once"}
        tenants = TenantStore(self._shared, prefix=site).get_many(ids)
        return Stops(facts, erased, {each.id: each for each in tenants})

    def enforce_stops(self, entries: Sequence[Entry], *, firing: bool = False) -> list[Entry]:
        """Removes or changes the entries that ``stops`` covers, and returns the others."""
        stops = self.stops(entries, firing=firing)
        judged = [each.after(stops) for each in entries]
        stopped = [each for each, reason in judged if reason]
        self.write_stopped(stopped)
        return [each for each, reason in judged if not reason]

    def write_stopped(self, entries: Sequence[Entry]) -> None:
        """Writes results of ``Entry.after``. Like ``remove``, it frees the ids of removed ones,
        unless their recipients were erased."""
        removed = [each for each in entries if each.score is None]
        erased = self.stops(removed).erased if removed else {}
        for each in removed:
            keys = erased.keys() & recipient_keys(each.schedule) if each.schedule else ()
            was_erased = any(each.position.watermark <= erased[key] for key in keys)
            with suppress(ShardUnavailable):  # The other schedules must not wait for a shard.
                (self.ledger.cancel_erased if was_erased else self.ledger.forget_admission)(
                    each.name
                )
        self.write(entries)

    def notice_loss(self) -> None:
        """Makes older schedules wait for the restore, if the archive shows that Redis needs one."""
        redis = ConsentSync(self._shared, prefix=self.settings.redis.prefix)
        notice_loss(redis, self.ledger, self.settings.archive.url)

    def awaiting_restore(self, entries: Sequence[Entry]) -> set[str]:
        """Names the entries that must not fire yet, because Redis may have lost their stops."""
        watch = self.ledger.consent
        lost_at = watch.state().lost_at if watch.check() else None
        return {each.name for each in entries if lost_at and each.position.watermark <= lost_at}

    def selected(self, selector: str) -> list[Entry]:
        """Returns the entries that may have a cancellation's selector. Scans for an application.

        Of applications' recurring schedules, it returns only a few.
        """
        kind, _, value = selector.partition(" ")
        if kind == RECIPIENT:
            return self.by_recipient.entries(value)
        if kind == APPLICATION:
            key = self.by_recipient.send_at_key()
            pages = self.scan(lambda name: name.startswith(f"{value}:"), key=key)
            entries = [each for page in pages for each in page]
        else:
            entries = self.by_recipient.entries(selector_key(selector))
        entries += self.by_recipient.entries(recurring_key(selector), _SAMPLE)
        found = {each.name: each for each in entries}
        # Each firing has this label, which is not stored with the schedule.
        if (name := selector.removeprefix(f"{LABEL} {SCHEDULE}=")) != selector:
            found |= {each.name: each for each in self.read([name]) if each.schedule}
        return [*found.values()]

    def page(self, state: str, start: int, limit: int) -> tuple[list[Entry], dict[str, int]]:
        """Reads ``limit`` entries of one state from the ``start``-th on, the soonest first, and
        counts the entries of each state. The work does not grow with their number."""
        scores = {"cancelled": (float("-inf"), _CANCELLED_BELOW)}
        scores |= {STATES[score]: (score, score) for score in sorted(STATES)}
        scores["active"] = (0, float("inf"))
        with translated(self.redis), self.redis.pipeline() as pipe:
            for low, high in scores.values():
                pipe.zcount(self.due_key, low, high)
            pipe.zcount(self.due_key, "-inf", f"({scores[state][0]}")
            *numbers, below = pipe.execute()
            counts = dict(zip(scores, numbers, strict=True))
            end = min(start + limit, counts[state])
            keys = self.redis.zrange(self.due_key, below + start, below + end - 1) if end else []
        entries = self.read([self._name(key) for key in keys])
        return [each for each in entries if each.score is not None], counts

    def purge_cancelled(self, now: datetime) -> None:
        """Deletes up to ``CHUNK`` cancelled entries whose time has passed."""
        with translated(self.redis):
            keys = self.redis.zrangebyscore(
                self.due_key, -now.timestamp(), _CANCELLED_BELOW, start=0, num=CHUNK
            )
        entries = self.read([self._name(key) for key in keys])
        self.write(replace(each, score=None) for each in entries if each.state == "cancelled")

    def counts(self) -> dict[str, int]:
        """Counts the ``stored`` schedules, and among them the ``paused`` and ``quarantined``."""
        with translated(self.redis), self.redis.pipeline(transaction=False) as pipe:
            pipe.zcard(self.due_key)
            for score in (PAUSED, QUARANTINED):
                pipe.zcount(self.due_key, score, score)
            return dict(zip(("stored", "paused", "quarantined"), pipe.execute(), strict=True))

    def _cancel_held_runs(self, schedule: Schedule | None) -> None:
        """Cancels a topic's runs that were published up to a day before their local times."""
        if schedule and schedule.spans_zones:
            now = self.ledger.now().astimezone(UTC)
            kept = MEMORIES[Memory.CANCELLATIONS].lasts(self.settings.retentions())
            until = int(now.timestamp() + kept)
            self.ledger.cancel(
                Cancellation(kind=SCHEDULE, value=schedule.name, before=now, kept_until=until)
            )

    def _keep_workflow(self, name: str, version: str | None) -> None:
        """Stores the files that a run was checked against, which may change before it is due."""
        with suppress(ConfigError, InvalidNotification):
            template = self.templates.get(name)
            if template.version == version:
                self._versions.keep(template.version, template.packed)

    def _check_audience(self, schedule: Schedule) -> None:
        if schedule.for_many:
            # Imported late: batches bring in the archive's database, which a beat does not need.
            from notify.schedules.audience import check_audience

            check_audience(schedule, self.settings)

    def _edit(
        self, name: str, change: Callable[[Schedule], Schedule], *, anew: bool = False
    ) -> tuple[Schedule, Schedule]:
        while True:
            entry = self.get(name)
            if entry.schedule is None:
                raise InvalidInput(f"{name}: cannot be read: {entry.problem}")
            if entry.state == "cancelled":
                raise InvalidInput(f"{name}: is cancelled; notify cancel --list shows what to lift")
            new = change(entry.schedule)
            (new,) = self.in_persons_zones([new])
            if not new.paused and new.next_after(site_now()) is None:
                raise InvalidInput(f"{name}: nothing would ever be fired")
            if self.replace(entry, new, anew=anew):
                return entry.schedule, new

    def wait_for_disk(self) -> None:
        """Waits until earlier writes are on Redis's disk or, by ``redis.durability``, a replica."""
        wait_until_durable(self._shared, self.settings.redis, marker=f"{self.prefix}:durable")

    def _name(self, key: str) -> str:
        return key.removeprefix(self.prefix)


class PackedEntries:
    """Readable entries that wait to be written, compressed so that a million fit in memory."""

    def __init__(self) -> None:
        self.names: list[str] = []
        self._pages: list[bytes] = []

    def extend(self, entries: Iterable[Entry]) -> None:
        rows = [
            (
                e.name,
                [_definition(e.schedule), e.position.encode(), ""],
                e.score,
                e.definition,
                e.meta,
            )
            for e in entries
            if e.schedule
        ]
        self.names += (row[0] for row in rows)
        self._pages.append(zlib.compress(json.dumps(rows).encode(), 1))

    def __len__(self) -> int:
        return len(self.names)

    def __iter__(self) -> Iterator[Entry]:
        for page in self._pages:
            for name, texts, score, definition, meta in json.loads(zlib.decompress(page)):
                yield replace(_parse_entry(name, texts, score), definition=definition, meta=meta)


def chunks(items: Iterable[_Item]) -> Iterator[list[_Item]]:
    """Splits items into lists of ``CHUNK``."""
    remaining = iter(items)
    while chunk := [*islice(remaining, CHUNK)]:
        yield chunk


def _definition(schedule: Schedule) -> str:
    """RedBeat's definition. The schedule is nested as text, because RedBeat's decoder would turn
    parts of it into objects.

    The origin of rendered content is stored beside the schedule. So the beats of earlier releases,
    which refuse unknown keys, can read the schedule, and send its content as it is.
    """
    origin = {*once.ORIGIN_FIELDS} if schedule.rendered else set()
    kwargs = {"schedule": schedule.to_json(exclude=origin)}
    if origin:
        kwargs["rendered_from"] = schedule.model_dump_json(include=origin, exclude_none=True)
    if schedule.trace:
        kwargs["trace"] = schedule.trace
    if days := schedule.days():
        kwargs["days"] = json.dumps(days)
    values = {
        "name": schedule.name,
        "task": TASK,
        "args": [],
        "kwargs": kwargs,
        "options": {},
        "schedule": {"__type__": "notify"},
        "enabled": not schedule.paused,
    }
    return json.dumps(values, ensure_ascii=False, separators=(",", ":"))


def _parse_entry(name: str, row: Any, score: float | None) -> Entry:
    """Parses Redis's answer for one entry. A broken entry keeps its raw texts, so that they can
    be searched when a person is erased."""
    texts = [text or "" for text in row] if isinstance(row, list) else ["", "", ""]
    entry = partial(Entry, name=name, score=score, definition=texts[0], meta=texts[1])
    definition, meta = current_texts(*texts)
    try:
        position = Position.decode(meta)
        kwargs = json.loads(definition)["kwargs"]
        schedule = Schedule.from_json(kwargs["schedule"])
        if "rendered_from" in kwargs:
            schedule = once.with_origin(schedule, json.loads(kwargs["rendered_from"]))
        if "trace" in kwargs:
            schedule = schedule.evolve(trace=kwargs["trace"])
        if "days" in kwargs:
            schedule = schedule.with_days(json.loads(kwargs["days"]))
        if schedule.name != name:
            raise ValueError("has another name than the one it is stored under")
        return entry(schedule=schedule, position=position)
    except ValidationError as error:
        problem = next(validation_problems(error))
    except (ValueError, TypeError, KeyError, AttributeError) as error:
        # A decoder's message quotes its input, which may be personal data.
        own = type(error) is ValueError and definition and meta
        problem = str(error) if own else "is not a readable schedule"
    return entry(position=Position(watermark=datetime.fromtimestamp(0, UTC)), problem=problem)


def _not_found(name: str) -> NotFound:
    return NotFound(f"there is no schedule {name!r}")
