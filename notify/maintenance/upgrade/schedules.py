"""Moves all that release 0.1 knew of its schedules into today's entries in Redis.

``schedules.storage.old_entries`` can read its schedules in Redis at any time. But that release had
more, mostly in the archive: the history, the batches that were running, and by default the
authoritative copy of each schedule, from which it restored Redis.

The move first lists what the old beat published, for ``worker.old_messages``, and deletes the old
bookkeeping last. So it can be interrupted and repeated, and may run beside a beat or another move.
"""

import json
import logging
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import replace
from datetime import datetime
from typing import Final

from pydantic import ValidationError

from notify.batches import Batch
from notify.batches.batch import RUNNING
from notify.batches.store import BatchStore
from notify.core.lifecycle.record import NotificationRecord, State
from notify.core.outcomes import Reason
from notify.core.time.times import instant
from notify.maintenance.upgrade.schedule_tables import OccurrenceRow, ScheduleRow, ScheduleTables
from notify.runtime.telemetry.logs import event
from notify.schedules.schedule import Schedule, occurrence_id, with_flat_file
from notify.schedules.storage.entry import QUARANTINED, Entry, Occurrence, Position
from notify.schedules.storage.entry_store import chunks
from notify.schedules.storage.old_entries import WATERMARK
from notify.schedules.store import Schedules
from notify.stores import Stores
from notify.stores.archive import RecordStore
from notify.stores.broker.queues import count_queues
from notify.stores.broker.topology import work_queue
from notify.stores.ledger.old_schedule_keys import BOOKKEEPING, PUBLISHED, signature
from notify.stores.redis.connection import translated

log = logging.getLogger(__name__)

# The other fields of an old entry: its revision, the instants that it owed from before an edit,
# the last error, and two that only the old beat needed.
_FIELDS: Final = ("r", "o", "x", "v", "a", WATERMARK)
# The beats of 0.2 to 0.9 set this flag, which nothing reads.
_LOOKED: Final = ":looked-in-archive"
_PUBLISHED_SECONDS: Final = 30 * 86400
# A batch that was killed may have published this many rows beyond its cursor.
_WINDOW: Final = 1000
_MAX_BATCHES: Final = 100_000


def is_pending(stores: Stores) -> bool:
    """Whether Redis has schedules of 0.1 that have not been moved. Raises ``LedgerUnavailable``."""
    return bool(stores.ledger.query("EXISTS", [f"beat:{key}" for key in BOOKKEEPING]))


def drain_warning(stores: Stores) -> str:
    """Returns what to drain first if 0.1 ran here last and messages wait, else "".

    The messages are not looked at, because that would count as a delivery of each. Raises
    ``Unavailable``.
    """
    if not is_pending(stores):
        return ""
    settings = stores.settings
    counts = count_queues(settings.broker, [work_queue(*pair) for pair in settings.queues()])
    waiting = ", ".join(f"{name} ({each.ready})" for name, each in counts.items() if each.ready)
    return waiting and (
        f"messages of release 0.1 wait in {waiting}. If your applications use ids that begin"
        " with schedule:, status: or heartbeat:, drain these queues with the old workers first: the"
        " new ones archive such messages as invalid."
    )


def move_schedules(schedules: Schedules) -> None:
    """Does nothing if neither store has anything of 0.1. Raises ``Unavailable``."""
    url = schedules.settings.archive.url
    with closing(ScheduleTables(url)) as tables, translated(schedules.redis):
        bookkeeping = [schedules.prefix + key for key in BOOKKEEPING]
        schedules.redis.delete(schedules.prefix + _LOOKED)
        numbers = tables.numbers()
        seen = schedules.redis.hgetall(f"{schedules.prefix}:truth")
        # Redis may have the schedules of another database, as after a mistake in the configuration.
        ours = (
            bool(numbers) and int(seen.get("identity", numbers["identity"])) == numbers["identity"]
        )
        if not ours and not schedules.redis.exists(*bookkeeping):
            return
        # Redis lacks the changes after the last that it has seen, or any if it was lost since.
        complete = ours and int(seen.get("pulse", -1)) >= numbers["pulse"]
        move = _Move(schedules, tables if ours else None, int(seen["change"]) if complete else 0)
        moved = move.run()
        if ours:
            tables.finish()
        schedules.redis.delete(*bookkeeping)
    log.info("schedules of 0.1 taken over", extra=event(schedules=moved))


class _Move:
    """Redis already knows of the changes in ``tables`` up to ``last_seen``."""

    def __init__(self, schedules: Schedules, tables: ScheduleTables | None, last_seen: int) -> None:
        self._schedules = schedules
        self._redis = schedules.redis
        self._tables = tables
        self._last_seen = last_seen
        self._running: dict[str, list[Batch]] = defaultdict(list)

    def run(self) -> int:
        """Returns the number of schedules that are in Redis now."""
        names = {
            *self._schedules.names(),
            *self._redis.zrange(f"{self._schedules.prefix}:quarantine", 0, -1),
        }
        # The key exists even if nothing waits: it also tells the workers of the upgrade.
        self._list_published({"": ""})
        if self._tables is not None:
            self._list_occurrences(self._tables)
            self._list_batches()
            names |= {*self._tables.names(), *self._running}
        for chunk in chunks(sorted(names)):
            self._end_one_offs(chunk)
            while chunk:
                chunk = self._move(chunk)
        return self._schedules.counts()["stored"]

    def _list_published(self, fields: Mapping[str, str | int]) -> None:
        if fields:
            self._redis.hset(self._schedules.prefix + PUBLISHED, mapping=fields)
            self._redis.expire(self._schedules.prefix + PUBLISHED, _PUBLISHED_SECONDS)

    def _list_occurrences(self, tables: ScheduleTables) -> None:
        """Lists those that no worker has claimed. Of a schedule that was changed or removed since,
        the content is not known any more."""
        for chunk in chunks(tables.recently_fired()):
            known, _ = self._schedules.ledger.summaries([each.ref for each in chunk])
            waiting = [each for each in chunk if each.ref not in known]
            rows = tables.schedules([each.schedule for each in waiting])
            published = {}
            for each in waiting:
                row = rows.get(each.schedule)
                same = row is not None and row.spec and row.changed_at < each.actual
                published[each.ref] = signature(row.spec) if row and same else ""
            self._list_published(published)

    def _list_batches(self) -> None:
        with closing(BatchStore(self._schedules.settings.archive.url)) as batches:
            old = [each for each in batches.latest(_MAX_BATCHES) if "release" in each.source]
        self._list_published({each.name: each.cursor + _WINDOW * bool(each.owner) for each in old})
        for batch in old:
            if batch.state == RUNNING:
                self._running[batch.source["schedule"]].append(batch)

    def _end_one_offs(self, names: Sequence[str]) -> None:
        """Gives the one-offs that were cancelled or missed a record, which ``status`` shows."""
        rows = self._tables.schedules(names).values() if self._tables else ()
        if ended := [record for row in rows if (record := _record_of(row))]:
            with closing(RecordStore(self._schedules.settings.archive.url)) as records:
                records.add(ended)

    def _move(self, names: Sequence[str]) -> list[str]:
        """Writes these entries, and returns the names of those that were changed meanwhile."""
        rows = self._tables.schedules(names) if self._tables else {}
        histories = self._tables.histories(names) if self._tables else {}
        entries = self._schedules.read(names)
        with self._redis.pipeline(transaction=False) as pipe:
            for name in names:
                pipe.hmget(self._schedules.prefix + name, *_FIELDS)
            replies = pipe.execute(raise_on_error=False)
        reasons = self._redis.hmget(f"{self._schedules.prefix}:reasons", names)
        changed: list[Entry] = []
        last_fired: dict[str, str] = {}
        for entry, reply, reason in zip(entries, replies, reasons, strict=True):
            fields = dict(zip(_FIELDS, reply, strict=True)) if isinstance(reply, list) else {}
            old = {name: value for name, value in fields.items() if value is not None}
            row, history = rows.get(entry.name), histories.get(entry.name, [])
            if row is not None:
                # What an earlier schedule of this name did is no part of its history.
                history = [each for each in history if each.actual >= row.created_at]
            last_fired |= _last_fired(entry)
            unseen = row if row and self._is_news(row, entry) else None
            if unseen and unseen.ending and entry.definition:
                changed.append(replace(entry, schedule=None, score=None))
                continue
            new = self._with_progress(_with_row(entry, old, unseen), old, history)
            if reason is not None and _is_old(entry):
                new = replace(new, position=replace(new.position, error=reason), score=QUARANTINED)
            if new != entry or _is_old(entry):
                changed.append(new)
        for id, expected in last_fired.items():
            self._redis.hsetnx(self._schedules.prefix + PUBLISHED, id, expected)
        written = self._schedules.write(changed, replicated=True)
        with self._redis.pipeline(transaction=False) as pipe:
            for entry, done in zip(changed, written, strict=True):
                if done and entry.schedule is not None:
                    pipe.hdel(self._schedules.prefix + entry.name, *_FIELDS)
            pipe.execute()
        return [entry.name for entry, done in zip(changed, written, strict=True) if not done]

    def _is_news(self, row: ScheduleRow, entry: Entry) -> bool:
        """Whether the archive knows better than Redis. An entry in today's form is always newer."""
        if entry.schedule is None and entry.definition:
            return True
        return row.change > self._last_seen and (entry.schedule is None or _is_old(entry))

    def _with_progress(
        self, entry: Entry, old: Mapping[str, str], history: Sequence[OccurrenceRow]
    ) -> Entry:
        """Adds the history, the last error, and the batches that the beat is to go on with."""
        schedule, position = entry.schedule, entry.position
        batches = self._running.get(entry.name, [])
        running = {datetime.fromisoformat(each.source["planned"]) for each in batches}
        if schedule is None and batches and not entry.definition:
            # A schedule that fires once was deleted as soon as its batch had begun.
            fired = Schedule.model_validate_json(batches[0].source["definition"])
            if fired.at is not None:
                schedule, position = fired, Position(watermark=fired.at)
        if schedule is None:
            unlisted = entry.score is None and entry.definition
            return replace(entry, score=QUARANTINED) if unlisted else entry
        if entry.score == QUARANTINED and WATERMARK not in old:
            return entry
        known = {each.planned: each for each in (*_occurrences(history, old), *position.history)}
        over = [each.planned for each in history if each.outcome != "extra"]
        position = replace(
            position,
            watermark=max([position.watermark, *over]),
            error=position.error or old.get("x", ""),
            running=tuple(sorted({*position.running, *running})),
            history=tuple(known[planned] for planned in sorted(known, reverse=True)),
        )
        return entry.evolve(schedule, position)


def _with_row(entry: Entry, old: Mapping[str, str], row: ScheduleRow | None) -> Entry:
    """Returns the entry with the archive's copy of the schedule, if that differs."""
    if row is None or not row.spec:
        return entry
    if entry.schedule and (old.get("r"), entry.schedule.paused) == (row.revision, row.paused):
        return entry
    try:
        values = {**with_flat_file(row.spec), "paused": row.paused}
        schedule = Schedule.model_validate_json(json.dumps(values))
    except ValidationError:
        log.error("schedule of 0.1 cannot be read", extra=event(schedule=row.name))
        return entry
    watermark = max(entry.position.watermark, row.since)
    return entry.evolve(schedule, replace(entry.position, watermark=watermark))


def _is_old(entry: Entry) -> bool:
    """Whether the entry was read from Redis in the form of 0.1, and could be understood."""
    return entry.schedule is not None and "spec" in json.loads(entry.definition)["kwargs"]


def _last_fired(entry: Entry) -> dict[str, str]:
    """The last occurrence of an old entry, which a beat that was killed has not recorded."""
    schedule = entry.schedule
    if schedule is None or schedule.for_many or not _is_old(entry) or not entry.position.runs:
        return {}
    id = occurrence_id(entry.name, entry.position.watermark)
    return {id: signature(schedule.to_dict())}


def _occurrences(history: Sequence[OccurrenceRow], old: Mapping[str, str]) -> Iterator[Occurrence]:
    # These were due when the schedule got other times, and no beat has run since.
    for owed in filter(None, old.get("o", "").split(",")):
        yield Occurrence(planned=instant(int(owed)), error="1 skipped: the times were changed")
    for each in history:
        if each.outcome in ("fired", "extra"):
            yield Occurrence(planned=each.planned, at=each.actual, id=each.ref)
        else:
            error = f"{each.count} {each.outcome}" + (f": {each.note}" if each.note else "")
            yield Occurrence(planned=each.planned, error=error)


def _record_of(row: ScheduleRow) -> NotificationRecord | None:
    """The recipient of a one-off was deleted when it ended."""
    if row.origin != "once" or row.ending not in ("removed", "missed", "skipped", "failed"):
        return None
    cancelled = row.ending == "removed"
    return NotificationRecord(
        id=row.name,
        generation=1,
        state=State.CANCELLED if cancelled else State.FAILED,
        channel=row.channel or "",
        priority="normal",
        recipient="***",
        recipient_key="",
        created_at=row.created_at,
        changed_at=row.changed_at,
        reason=Reason.CANCELLED if cancelled else Reason.EXPIRED,
    )
