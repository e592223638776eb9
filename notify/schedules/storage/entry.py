"""An entry: a schedule with its progress and state, and its stored form. Needs no server."""

import json
import zlib
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from functools import partial
from itertools import chain, repeat
from typing import Any, Final, Self

from pydantic import ValidationError

from notify.config.cron import first_instant
from notify.config.zone_rules import offset_at, same_local_time
from notify.core.message import TASK
from notify.core.time.local_time import FIRST_ZONE
from notify.schedules import once
from notify.schedules.begun import BegunOccurrence, after_begun, is_planned
from notify.schedules.failed.failures import FailedOccurrences
from notify.schedules.recurrence import TICK
from notify.schedules.schedule import Schedule, validation_problems
from notify.schedules.storage.old_entries import current_texts
from notify.schedules.storage.stops import TENANT_DELETED, Stops

# Scores of inactive entries; RedBeat ignores all below zero.
PAUSED: Final = -1.0
ENDED: Final = -2.0
QUARANTINED: Final = -3.0
STATES: Final = {PAUSED: "paused", ENDED: "ended", QUARANTINED: "quarantined"}
# The score of a cancelled ``send_at`` is its time, negated, and so is always below this.
CANCELLED_BELOW: Final = -1000.0
# The beat checks an entry this often while one of its batches runs.
_BATCH_POLL: Final = timedelta(seconds=2)
_HISTORY: Final = 20
# A time that the clock has skipped fires up to this much later.
_SKIPPED_HOUR: Final = timedelta(hours=1)
# An application may have a schedule for each user, and finds older occurrences in its lists.
_APPLICATIONS_HISTORY: Final = 3


@dataclass(frozen=True, kw_only=True, slots=True)
class Occurrence:
    """The result of a planned instant. ``id`` names the notification or the batch; ``at`` is when
    RabbitMQ confirmed the notification, or when the batch began."""

    planned: datetime
    at: datetime | None = None
    id: str = ""
    error: str = ""

    @property
    def is_extra(self) -> bool:
        """Whether it was fired by hand, outside the plan, which has only whole seconds."""
        return bool(self.planned.microsecond)


@dataclass(frozen=True, kw_only=True, slots=True)
class Position:
    """A schedule's progress, stored as RedBeat's meta."""

    watermark: datetime
    runs: int = 0
    error: str = ""
    """Why the last attempt to fire failed."""
    error_source: str = ""
    """What the ``error`` is about, as in ``FailedOccurrences.source``."""
    recoverable: bool = False
    """Whether the ``error`` is known to be no reason for a quarantine."""
    fired_ahead: tuple[datetime, ...] = ()
    """Instants after the watermark that have already fired, because the clock was ahead."""
    running: tuple[datetime, ...] = ()
    """Planned instants whose batches have not ended."""
    history: tuple[Occurrence, ...] = ()
    """The latest occurrences, newest first."""
    offset: int | None = None
    """The zone's offset in seconds at the latest occurrence or at a ``send_at``, when that was
    stored. It shows which local time was meant after the zone's rules have changed."""
    kept: tuple[tuple[datetime, datetime], ...] = ()
    """The occurrences that were pending when an edit moved the watermark past them. Each has its
    planned time with the zone's offset, and the time until which it had to wait."""
    tried: datetime | None = None
    """The last planned instant that an error has kept from firing."""
    failures: tuple[FailedOccurrences, ...] = ()
    begun: tuple[BegunOccurrence, ...] | None = None
    """A topic's recent occurrences that were published early, oldest first. 0.7 and earlier did
    not store this field, so read it through ``begun_under``."""
    rescheduled: tuple[tuple[datetime, datetime], ...] = ()
    """Failed occurrences of a daily schedule that was then moved to later on their date. Each has
    its planned instant, and the one that takes its place."""

    def begun_under(self, schedule: Schedule) -> tuple[BegunOccurrence, ...]:
        """Returns ``begun`` or, without that, what the history shows of it."""
        if self.begun is not None:
            return self.begun
        if not schedule.spans_zones or self.offset != offset_at(self.watermark, FIRST_ZONE):
            return ()
        fired = ((e.planned, e.at) for e in self.history if e.at and not e.is_extra)
        return tuple(BegunOccurrence.of(schedule, *each) for each in sorted(fired))

    def with_begun(self, schedule: Schedule, fired: Iterable[Occurrence]) -> Self:
        """Notes occurrences that this schedule has published, if it does so early."""
        if not schedule.spans_zones:
            return self
        begun = {each.planned: each for each in self.begun_under(schedule)}
        begun |= {e.planned: BegunOccurrence.of(schedule, e.planned, e.at) for e in fired if e.at}
        return replace(self, begun=tuple(begun[each] for each in sorted(begun)))

    def planned_until(self, schedule: Schedule) -> datetime:
        """The instant after which planning goes on."""
        until = after_begun(self.begun or (), schedule, self._local_watermark(schedule))
        for fired in self.fired_ahead:
            if schedule.next_after(until) == fired:
                until = fired
        return until

    def _local_watermark(self, schedule: Schedule) -> datetime:
        """The end of what is dealt with. That is the watermark, unless another zone or
        new rules of the zone have moved the local time of a past occurrence to a later instant."""
        for each in self.history if schedule.has_times_of_day else ():
            if each.planned <= self.watermark and not each.is_extra:
                moved = same_local_time(each.planned, schedule.zone_name or "UTC", self.offset)
                if moved <= self.watermark:
                    break
                nearest = schedule.rule_after(moved - _SKIPPED_HOUR - TICK)
                if nearest and nearest <= moved:
                    return moved
        return self.watermark

    def pending(self, schedule: Schedule) -> dict[datetime, datetime]:
        """Returns the ``kept`` occurrences that the schedule still plans, with their due times."""
        moved = ((_in_zone_of(schedule, planned), waited) for planned, waited in self.kept)
        return {
            planned: max(schedule.due(planned), waited)
            for planned, waited in moved
            if planned <= self.watermark and is_planned(planned, self.begun or (), schedule)
            if all(each.planned != planned for each in self.history)
        }

    def upcoming(self, schedule: Schedule) -> datetime | None:
        """Returns the first planned instant that is not dealt with."""
        if self.kept and (pending := self.pending(schedule)):
            return min(pending)
        return schedule.next_after(self.planned_until(schedule))

    def past(self, schedule: Schedule, planned: datetime) -> Self:
        """Returns the position once everything up to a planned instant is dealt with."""
        # The record of a failed replacement needs the occurrence that it replaces.
        oldest = min([planned, *(each.planned for each in self.failures if each.count)])
        return replace(
            self,
            watermark=max(planned, self.watermark),
            offset=self.offset if schedule.at else offset_at(planned, schedule.tz),
            kept=tuple(each for each in self.kept if _in_zone_of(schedule, each[0]) > planned),
            tried=self.tried if self.tried and self.tried > planned else None,
            begun=self.begun and tuple(each for each in self.begun if each.matters_at(oldest)),
        )

    @property
    def record_at(self) -> datetime | None:
        """When the next record of failed occurrences is due."""
        return min((each.record_at for each in self.failures if each.count), default=None)

    def encode(self, kept: int = _HISTORY) -> str:
        history = [
            [each.planned.isoformat(), each.at and each.at.isoformat(), each.id, each.error]
            for each in self.history[:kept]
        ]
        values = {"last_run_at": self.watermark.isoformat(), "total_run_count": self.runs}
        running = [each.isoformat() for each in self.running[-_HISTORY:]]
        others = {
            "error": self.error,
            "running": running,
            "history": history,
            "kept": [[time.isoformat() for time in each] for each in self.kept],
            "rescheduled": [[time.isoformat() for time in each] for each in self.rescheduled],
            "tried": self.tried and self.tried.isoformat(),
            "failures": [each.to_row() for each in self.failures],
            "sources": [each.source for each in self.failures],
            "error_source": self.error and self.error_source,
        }
        values |= {name: value for name, value in others.items() if value}
        values |= {"recoverable": True} if self.error and self.recoverable else {}
        values |= {} if self.offset is None else {"offset": self.offset}
        if self.begun is not None:
            values["begun"] = [each.to_row() for each in self.begun]
        if ahead := [each.isoformat() for each in self.fired_ahead if each > self.watermark]:
            values["fired_ahead"] = ahead
        return json.dumps(values, ensure_ascii=False, separators=(",", ":"))

    @classmethod
    def decode(cls, text: str) -> Self:
        """Raises ``ValueError``, ``TypeError``, ``KeyError`` or ``AttributeError``."""
        values = json.loads(text)
        read = datetime.fromisoformat
        rows, sources = values.get("failures", ()), chain(values.get("sources", ()), repeat(""))
        kept = *values.get("kept", ()), *values.get("replacing", ())  # 0.9 stored two lists.
        return cls(
            watermark=read(values["last_run_at"]),
            runs=int(values["total_run_count"]),
            fired_ahead=tuple(map(read, values.get("fired_ahead", ()))),
            offset=int(values["offset"]) if "offset" in values else None,
            error=str(values.get("error", "")),
            error_source=str(values.get("error_source", "")),
            recoverable=bool(values.get("recoverable")),
            running=tuple(map(read, values.get("running", ()))),
            kept=tuple((read(planned), read(waited)) for planned, waited in kept),
            rescheduled=tuple((read(old), read(new)) for old, new in values.get("rescheduled", ())),
            tried=read(values["tried"]) if "tried" in values else None,
            failures=tuple(map(FailedOccurrences.from_row, rows, sources)),
            begun=tuple(map(BegunOccurrence.from_row, values["begun"]))
            if "begun" in values
            else None,
            history=tuple(
                Occurrence(planned=read(planned), at=at and read(at), id=id, error=error)
                for planned, at, id, error in values.get("history", ())
            ),
        )


def _in_zone_of(schedule: Schedule, planned: datetime) -> datetime:
    """Returns the instant that a kept local time has in the schedule's current zone."""
    if schedule.has_times_of_day and planned.utcoffset() != schedule.local(planned).utcoffset():
        return first_instant(planned.replace(tzinfo=None), schedule.tz)
    return planned.astimezone(UTC)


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
        return "cancelled" if self.score < CANCELLED_BELOW else STATES.get(self.score, "active")

    def as_cancelled(self) -> Self:
        """Returns the entry of a ``send_at`` in the state ``cancelled``, which never fires."""
        assert self.schedule is not None and self.schedule.at is not None
        position = replace(self.position, failures=())
        return replace(self, score=-self.schedule.at.timestamp(), position=position)

    def with_fired(
        self, planned: datetime, id: str, at: datetime, *, is_early: bool = True
    ) -> Self:
        """Returns the entry after an occurrence that was given up has been sent after all.

        Without ``is_early``, it has not waited for people's zones, whatever the zone is now.
        """
        fired, position = Occurrence(planned=planned, at=at, id=id), self.position
        if self.schedule and is_early:
            position = position.with_begun(self.schedule, [fired])
        history = tuple(fired if each.planned == planned else each for each in position.history)
        is_over = history[:1] == (fired,) and not position.tried and self.state != "quarantined"
        error = "" if is_over else position.error
        return replace(self, position=replace(position, history=history, error=error))

    def begun(self, now: datetime) -> list[BegunOccurrence]:
        """Returns the occurrences that were published early, and are still ahead in some zone."""
        begun = self.position.begun_under(self.schedule) if self.schedule else ()
        return [each for each in begun if each.ends_at > now]

    @property
    def is_spent(self) -> bool:
        """Whether it is a one-off that has fired. It stays while its batch or its zones go on."""
        at = self.schedule.at if self.schedule else None
        return any(each.id and each.planned == at for each in self.position.history)

    def has_waiting(self, now: datetime) -> bool:
        """Whether an occurrence of a recurring schedule is pending, or has begun."""
        if self.schedule is None or self.schedule.at or self.state != "active":
            return False
        return bool(self.begun(now)) or bool(self.next_at and self.next_at <= now)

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
        return self.position.upcoming(self.schedule)

    def evolve(self, schedule: Schedule, position: Position) -> Self:
        """Returns the entry with this schedule and position, and the score that follows from
        them."""
        score = PAUSED
        if not schedule.paused:
            following = position.upcoming(schedule)
            due_times = [schedule.due(following)] if following else _last_zone(schedule, position)
            due_times += [datetime.now(UTC) + _BATCH_POLL] if position.running else []
            score = min(due_times).timestamp() if due_times else ENDED
        return replace(self, schedule=schedule, position=position, score=score, problem="")


def _last_zone(schedule: Schedule, position: Position) -> list[datetime]:
    """Returns when the time of a topic's last occurrence comes in the last zone, if still ahead."""
    end = max((each.ends_at for each in position.begun_under(schedule)), default=None)
    return [end] if end and end > datetime.now(UTC) else []


def new_entry(schedule: Schedule, position: Position) -> Entry:
    """An entry that can be written only if its name is free."""
    if schedule.at and schedule.zone:
        position = replace(position, offset=offset_at(schedule.at, schedule.tz))
    return Entry(name=schedule.name, position=position).evolve(schedule, position)


class PackedEntries:
    """Readable entries that wait to be written, compressed so that a million fit in memory."""

    def __init__(self) -> None:
        self.names: list[str] = []
        self._pages: list[bytes] = []

    def extend(self, entries: Iterable[Entry]) -> None:
        rows = [
            (
                e.name,
                [encode_definition(e.schedule), e.position.encode(), ""],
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
                yield replace(parse_entry(name, texts, score), definition=definition, meta=meta)


def encode_meta(schedule: Schedule, position: Position) -> str:
    """RedBeat's meta, with as much history as this kind of schedule keeps."""
    return position.encode(_APPLICATIONS_HISTORY if schedule.application else _HISTORY)


def encode_definition(schedule: Schedule) -> str:
    """RedBeat's definition. The schedule is nested as text, because RedBeat's decoder would turn
    parts of it into objects.

    The origin of rendered content is stored beside the schedule.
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


def parse_entry(name: str, row: Any, score: float | None) -> Entry:
    """Parses Redis's answer for one entry. A broken entry keeps its raw texts, so that they can
    be searched when a person is erased."""
    texts = [text or "" for text in row] if isinstance(row, list) else ["", "", ""]
    entry = partial(Entry, name=name, score=score, definition=texts[0], meta=texts[1])
    definition, meta = current_texts(*texts)
    try:
        position = Position.decode(meta)
        kwargs = json.loads(definition)["kwargs"]
        if "rendered_from" in kwargs:
            schedule = once.with_origin(kwargs["schedule"], json.loads(kwargs["rendered_from"]))
        else:
            schedule = Schedule.from_json(kwargs["schedule"])
        if "trace" in kwargs:
            schedule = schedule.evolve(trace=kwargs["trace"])
        if "days" in kwargs:
            schedule = schedule.with_days(json.loads(kwargs["days"]))
        if schedule.name != name:
            raise ValueError("has another name than the one it is stored under")
        return entry(schedule=schedule, position=position)
    except ValidationError as error:
        problem = str(next(validation_problems(error)))
    except (ValueError, TypeError, KeyError, AttributeError) as error:
        # A decoder's message quotes its input, which may be personal data.
        own = type(error) is ValueError and definition and meta
        problem = str(error) if own else "is not a readable schedule"
    return entry(position=Position(watermark=datetime.fromtimestamp(0, UTC)), problem=problem)
