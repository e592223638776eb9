"""The schedules in Redis, in RedBeat's keys; ``Schedules`` is how programs and commands write them.

Below the prefix (``notify:beat:``) there are

    NAME         hash of RedBeat: definition, in which the schedule is one JSON text, and meta
    :schedule    sorted set of RedBeat: entries by the second they are due; below 0 they rest
    :lock        of the beat that leads
    :copies      stamps of the copies that ``notify schedule export`` has written, by where they are

Whatever changes an entry names what it was made from, and changes nothing where that is another by
now: an edit and the beat meet there, and so do two beats. The watermark in the meta says up to
where everything planned is over. What is new, resumed, or gets other times has it at that moment,
and fires nothing of the past; with other content alone, what is due is fired with the new one.
"""

import json
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from functools import partial
from itertools import islice
from typing import Any, Final, Self, TypeVar

from pydantic import ValidationError
from redis.exceptions import ResponseError

from notify.config import Settings
from notify.core.message import TASK
from notify.core.notification import Notification
from notify.core.origin import check_id
from notify.errors import (
    InvalidInput,
    InvalidNotification,
    LedgerUnavailable,
    NotFound,
    UsageError,
)
from notify.ledger.commands import Script, SharedRedis
from notify.ledger.connection import translated
from notify.ledger.persistence import appends
from notify.schedules.schedule import AUDIENCE, CONTENT, Schedule, describe, read_schedule
from notify.templates import Templates

# Scores of what rests; RedBeat leaves alone all below zero.
PAUSED: Final = -1.0
ENDED: Final = -2.0
QUARANTINED: Final = -3.0
STATES: Final = {PAUSED: "paused", ENDED: "ended", QUARANTINED: "quarantined"}
# Entries that are read and written together.
CHUNK: Final = 500
# While a batch of an entry runs, it is looked at so often.
_LOOK_AGAIN: Final = timedelta(seconds=2)
_HISTORY: Final = 20
# By its defaults Redis writes to the disk once a second, and a second later where that is slow.
_LONGEST: Final = 5.0
# Further ahead, what is sent once is a mistake.
_AHEAD: Final = timedelta(days=5 * 366)
_TIMES: Final = ("cron", "every", "at")
_Item = TypeVar("_Item")

# KEYS: the sorted set, then entries. ARGV, for each entry: the meta that it must have ("" for none)
# and the definition ("" for any); its new definition, meta ("" leaves them alone) and score (""
# removes it). 1 where that was done.
_WRITE: Final = Script("""
local done = {}
for n = 2, #KEYS do
  local was, of, definition, meta, score = unpack(ARGV, 5 * n - 9, 5 * n - 5)
  local found = redis.pcall('HMGET', KEYS[n], 'meta', 'definition')
  if (found[1] or '') ~= was or (of ~= '' and found[2] ~= of) then
    done[n - 1] = 0
  else
    if definition ~= '' then redis.call('HSET', KEYS[n], 'definition', definition) end
    if meta ~= '' then redis.call('HSET', KEYS[n], 'meta', meta) end
    if score ~= '' then redis.call('ZADD', KEYS[1], score, KEYS[n])
    else
      redis.call('DEL', KEYS[n])
      redis.call('ZREM', KEYS[1], KEYS[n])
    end
    done[n - 1] = 1
  end
end
return done
""")


@dataclass(frozen=True, kw_only=True, slots=True)
class Occurrence:
    """What became of a planned instant: ``at`` is when RabbitMQ had ``id``, the notification, or
    when the batch of that name began; ``error`` says what went wrong."""

    planned: datetime
    at: datetime | None = None
    id: str = ""
    error: str = ""


@dataclass(frozen=True, kw_only=True, slots=True)
class Position:
    """How far a schedule is: RedBeat's last_run_at is the ``watermark``, its total_run_count
    ``runs``. ``error`` says why it could not be fired when that was tried last. ``running`` are
    planned instants whose batch is not over. ``history`` has the last occurrences, newest first."""

    watermark: datetime
    runs: int = 0
    error: str = ""
    running: tuple[datetime, ...] = ()
    history: tuple[Occurrence, ...] = ()

    def encode(self) -> str:
        history = [
            [each.planned.isoformat(), each.at and each.at.isoformat(), each.id, each.error]
            for each in self.history[:_HISTORY]
        ]
        values = {"last_run_at": self.watermark.isoformat(), "total_run_count": self.runs}
        running = [each.isoformat() for each in self.running[-_HISTORY:]]
        others = {"error": self.error, "running": running, "history": history}
        values |= {name: value for name, value in others.items() if value}
        return json.dumps(values, ensure_ascii=False, separators=(",", ":"))

    @classmethod
    def decode(cls, text: str) -> Self:
        """Raises ``ValueError``, ``TypeError``, ``KeyError`` or ``AttributeError``."""
        values = json.loads(text)
        read = datetime.fromisoformat
        return cls(
            watermark=read(values["last_run_at"]),
            runs=int(values["total_run_count"]),
            error=str(values.get("error", "")),
            running=tuple(map(read, values.get("running", ()))),
            history=tuple(
                Occurrence(planned=read(planned), at=at and read(at), id=id, error=error)
                for planned, at, id, error in values.get("history", ())
            ),
        )


@dataclass(frozen=True, kw_only=True, slots=True)
class Entry:
    """A schedule as it is stored, or is to be stored in place of what was read.

    ``problem`` says why it cannot be read; then it has no ``schedule``. ``score`` is when it is to
    be looked at, or one of ``STATES``; without one there is none. ``definition`` and ``meta`` are
    the texts that were read: what is written replaces these and no others.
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
        return STATES.get(self.score, "active")

    @property
    def error(self) -> str:
        return self.problem or self.position.error

    @property
    def next_at(self) -> datetime | None:
        """The next planned instant of one that is active."""
        if self.schedule is None or self.state != "active":
            return None
        return self.schedule.next_after(self.position.watermark)

    def evolve(self, schedule: Schedule, position: Position) -> Self:
        """What is to be stored in its place, to be looked at when that is due."""
        score = PAUSED
        if not schedule.paused:
            following = schedule.next_after(position.watermark)
            looks = [schedule.due(following)] if following else []
            looks += [datetime.now(UTC) + _LOOK_AGAIN] if position.running else []
            score = min(looks).timestamp() if looks else ENDED
        return replace(self, schedule=schedule, position=position, score=score, problem="")


def new_entry(schedule: Schedule, position: Position) -> Entry:
    """For a name that is free."""
    return Entry(name=schedule.name, position=position).evolve(schedule, position)


@dataclass(frozen=True, kw_only=True, slots=True)
class Due:
    """``names`` that are due, the score that follows, and what time Redis has."""

    names: Sequence[str]
    following: float | None
    time: float


class Schedules:
    """Writes schedules; a beat fires them. One per process is enough.

    with Schedules(load_settings()) as schedules:
        schedules.send_at(notification, datetime(2027, 3, 1, 9, tzinfo=ZoneInfo("Europe/Berlin")))
        schedules.add("standup", {"cron": "0 9 * * 1-5", "zone": "Europe/Berlin", ...})

    Methods raise ``InvalidInput`` naming the key, ``NotFound``, and ``LedgerUnavailable``.
    """

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.templates = Templates(settings.templates)
        self.prefix = f"{settings.redis.prefix}:beat:"
        # An entry that is broken must not break reading the others.
        self._shared = SharedRedis(
            settings.redis.url, settings.redis.timeout, errors="surrogateescape"
        )
        self.redis: Any = self._shared.client
        self._due = f"{self.prefix}:schedule"

    def close(self) -> None:
        self.redis.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def add(self, name: str, values: Mapping[str, Any]) -> Schedule:
        """``values`` are those of a table in ``config/schedules/*.toml``."""
        schedule = read_schedule(self.settings, self.templates, name, values)
        self._check_audience(schedule)
        if not all(self.put([schedule])):
            raise InvalidInput(f"name: there is a schedule {name!r}; remove it first")
        return schedule

    def send_at(self, notification: Notification, at: datetime) -> str:
        """Sends it then, and returns its id when it is on Redis's disk.

        The same id for the same time and content again changes nothing; for others it raises
        ``InvalidInput``. Refused are an instant without an offset, one in the past, and
        attachments.
        """
        if notification.attachments:
            raise InvalidNotification("attachments", "cannot be sent at an instant")
        names = ("channel", "recipient", "priority", *CONTENT)
        values = {name: getattr(notification, name) for name in names}
        values |= {"at": at, "labels": dict(notification.labels)}
        return self.add_once(notification.id, values, notification.expires_at).name

    def add_once(
        self, id: str, values: Mapping[str, Any], expires_at: datetime | None = None
    ) -> Schedule:
        """The same for a schedule's ``values``, ``at`` among them, perhaps with a template."""
        try:
            check_id(id)
        except InvalidNotification as error:
            raise InvalidInput(str(error)) from None
        # Whatever is ahead now is sent, should its moment pass while it is being stored.
        now, read = datetime.now(UTC), partial(read_schedule, self.settings, self.templates, id)
        schedule = read(values, origin="once", now=now)
        if schedule.at is None:
            raise InvalidInput("at: is missing")
        if schedule.at > now + _AHEAD:
            raise InvalidInput("at: is more than five years ahead")
        if expires_at is not None:
            seconds = (expires_at - schedule.at).total_seconds()
            if seconds <= 0:
                raise InvalidInput("expires_at: must be after the instant at which it is sent")
            schedule = read({**values, "expires_after": seconds}, origin="once", now=now)
        with translated(self.redis):
            if appends(self.redis) is False:
                raise LedgerUnavailable("at: nothing would keep it: Redis has no append-only file")
        if not all(self.put([schedule], now=now)):
            found = self.get(id).schedule
            if found is None or found.evolve(paused=False) != schedule:
                raise InvalidInput("id: is in use, for another time or with other content")
        self._wait_for_disk()
        return schedule

    def scheduled(self, id: str) -> dict[str, Any] | None:
        """What is known of a notification that ``send_at`` is to send, or could not; None once it
        is published, and for others. ``state`` is "scheduled", "paused", "quarantined" or
        "missed"."""
        entry = self.read([id])[0]
        schedule, history = entry.schedule, entry.position.history
        if schedule is None or schedule.origin != "once":
            return None
        state = {"active": "scheduled", "ended": "missed"}.get(entry.state, entry.state)
        problem = entry.error or (history[0].error if history else "")
        return {"state": state, "at": schedule.at, "problem": problem}

    def cancel(self, id: str) -> None:
        """What ``send_at`` was to send is not sent."""
        found = self.get(id).schedule
        if found is not None and found.origin != "once":
            raise NotFound(f"{id}: is no notification that is sent at an instant")
        self.remove(id)

    def edit(
        self, name: str, changes: Mapping[str, Any], clear: Iterable[str] = ()
    ) -> tuple[Schedule, Schedule]:
        """Changes these keys, takes others away, and nothing else; it as it was, and as it is.

        With the same times as before, what is due already is fired with the new content.
        """

        def change(old: Schedule) -> Schedule:
            values = old.to_dict()
            for either in (_TIMES, AUDIENCE):
                if not changes.keys().isdisjoint(either):
                    values = {key: value for key, value in values.items() if key not in either}
            for key in clear:
                if values.pop(key, None) is None:
                    raise UsageError(f"there is no {key} to be taken away")
            new, misfire = dict(changes), changes.get("misfire")
            if isinstance(misfire, Mapping) and "policy" not in misfire:
                new["misfire"] = values.get("misfire", {}) | misfire
            made = read_schedule(self.settings, self.templates, name, values | new)
            if made.audience != old.audience:
                self._check_audience(made)
            return made

        return self._edit(name, change)

    def pause(self, name: str) -> None:
        """It fires nothing, be it due already."""
        self._edit(name, lambda old: old.evolve(paused=True))

    def resume(self, name: str) -> None:
        """It fires from its next planned instant on, and nothing of what was planned meanwhile;
        also one that is in quarantine."""
        self._edit(name, lambda old: old.evolve(paused=False), anew=True)

    def remove(self, name: str) -> None:
        key = self.prefix + name
        with translated(self.redis), self.redis.pipeline() as pipe:
            pipe.delete(key)
            pipe.zrem(self._due, key)
            if not any(pipe.execute()):
                raise _unknown(name)

    def get(self, name: str) -> Entry:
        found = self.read([name])[0]
        if found.score is None and not found.meta:
            raise _unknown(name)
        return found

    def put(self, schedules: Iterable[Schedule], now: datetime | None = None) -> list[bool]:
        """Stores new ones, which fire for nothing planned until ``now``; whether each name was
        free."""
        position = Position(watermark=now or datetime.now(UTC))
        return self.write(new_entry(each, position) for each in schedules)

    def replace(self, entry: Entry, new: Schedule, *, anew: bool = False) -> bool:
        """Puts another one in the place of what was read; False where that was changed meanwhile.
        ``anew``: from now on, whatever was due before."""
        old, position = entry.schedule, replace(entry.position, error="")
        same = old is not None and old.times() == new.times() and old.paused == new.paused
        if anew or not same:
            position = replace(position, watermark=datetime.now(UTC))
        return self.write([entry.evolve(new, position)])[0]

    def update(self, name: str, change: Callable[[Entry], Entry | None]) -> None:
        """Changes an entry, or leaves it where ``change`` returns None. Beats and edits move
        entries at any time: then it is read and changed again."""
        while True:
            new = change(self.read([name])[0])
            if new is None or self.write([new])[0]:
                return

    def write(self, entries: Iterable[Entry]) -> list[bool]:
        """Stores each, unless what it was made from is another one by now; whether it did. One
        without a score is removed."""
        done: list[bool] = []
        for some in chunks(entries):
            words: list[str] = []
            for each in some:
                definition, meta = "", ""
                if each.schedule is not None:
                    definition, meta = _definition(each.schedule), each.position.encode()
                edited = definition != each.definition
                # Who only moves it on does not mind another text.
                moved = not edited and each.score is not None
                words += [each.meta, "" if moved else each.definition]
                words += [definition if edited else "", meta]
                words.append("" if each.score is None else repr(each.score))
            keys = [self._due, *(self.prefix + each.name for each in some)]
            done += map(bool, self._shared.run(_WRITE, keys, words))
        return done

    def due(self, now: datetime, limit: int = CHUNK) -> Due:
        """What is due, soonest first."""
        at = now.timestamp()
        with translated(self.redis), self.redis.pipeline(transaction=False) as pipe:
            pipe.zrangebyscore(self._due, 0, at, start=0, num=limit)
            pipe.zrangebyscore(self._due, f"({at!r}", "+inf", start=0, num=1, withscores=True)
            pipe.time()
            due, following, (seconds, micros) = pipe.execute()
        return Due(
            names=[self._name(key) for key in due],
            following=following[0][1] if following else None,
            time=seconds + micros / 1e6,
        )

    def read(self, names: Sequence[str]) -> list[Entry]:
        """These entries; one without a score and a text is not there."""
        if not names:
            return []
        keys = [self.prefix + name for name in names]
        with translated(self.redis), self.redis.pipeline(transaction=False) as pipe:
            pipe.zmscore(self._due, keys)
            for key in keys:
                pipe.hmget(key, "definition", "meta")
            # What is no hash at all is an error of that one.
            scores, *rows = pipe.execute(raise_on_error=False)
            if isinstance(scores, Exception):
                raise scores
        return [_read(*each) for each in zip(names, rows, scores, strict=True)]

    def names(self) -> list[str]:
        """All there are, sorted."""
        with translated(self.redis):
            return sorted(
                {self._name(key) for key, _ in self.redis.zscan_iter(self._due, count=1000)}
            )

    def entries(self) -> Iterator[Entry]:
        """All there are: the soonest first, then what rests."""
        for low, high in ((0, "+inf"), ("-inf", "(0")):
            with translated(self.redis):
                keys = self.redis.zrangebyscore(self._due, low, high)
            for some in chunks(map(self._name, keys)):
                yield from (each for each in self.read(some) if each.score is not None)

    def counts(self) -> dict[str, int]:
        """How many there are: ``stored``, and of these ``paused`` and ``quarantined``."""
        with translated(self.redis), self.redis.pipeline(transaction=False) as pipe:
            pipe.zcard(self._due)
            for rests in (PAUSED, QUARANTINED):
                pipe.zcount(self._due, rests, rests)
            return dict(zip(("stored", "paused", "quarantined"), pipe.execute(), strict=True))

    def _check_audience(self, schedule: Schedule) -> None:
        if schedule.for_many:
            # With the batch engine comes the archive's database, which no beat needs.
            from notify.schedules.audience import check_audience

            check_audience(schedule, self.settings)

    def _edit(
        self, name: str, change: Callable[[Schedule], Schedule], *, anew: bool = False
    ) -> tuple[Schedule, Schedule]:
        while True:
            entry = self.get(name)
            if entry.schedule is None:
                raise InvalidInput(f"{name}: cannot be read: {entry.problem}")
            new = change(entry.schedule)
            if not new.paused and new.next_after(datetime.now(UTC)) is None:
                raise InvalidInput(f"{name}: nothing would ever be fired")
            if self.replace(entry, new, anew=anew):
                return entry.schedule, new

    def _wait_for_disk(self) -> None:
        """Redis writes its file in the order of commands: a later one will do."""
        wait, give_up = int(self.settings.redis.timeout * 500), time.monotonic() + _LONGEST
        with translated(self.redis), self.redis.client() as connection:
            connection.set(f"{self.prefix}:durable", 1, ex=60)
            while time.monotonic() < give_up:
                try:
                    written, _ = connection.execute_command("WAITAOF", 1, 0, wait)
                except ResponseError:
                    # Redis before 7.2 does not know the command, and writes within a second.
                    return
                if int(written):
                    return
        raise LedgerUnavailable("Redis: what was written did not reach its disk in time")

    def _name(self, key: str) -> str:
        return key.removeprefix(self.prefix)


def chunks(items: Iterable[_Item]) -> Iterator[list[_Item]]:
    """Some at a time."""
    left = iter(items)
    while some := [*islice(left, CHUNK)]:
        yield some


def _definition(schedule: Schedule) -> str:
    """RedBeat's; the schedule is text in it, because RedBeat makes objects of what looks like
    one."""
    values = {
        "name": schedule.name,
        "task": TASK,
        "args": [],
        "kwargs": {"schedule": schedule.model_dump_json(exclude_defaults=True)},
        "options": {},
        "schedule": {"__type__": "notify"},
        "enabled": not schedule.paused,
    }
    return json.dumps(values, ensure_ascii=False, separators=(",", ":"))


def _read(name: str, row: Any, score: float | None) -> Entry:
    """Parses Redis's answer for one entry. A broken entry keeps its raw texts, so that they can
    be searched when a person is erased."""
    definition, meta = (text or "" for text in row) if isinstance(row, list) else ("", "")
    entry = partial(Entry, name=name, score=score, definition=definition, meta=meta)
    try:
        position = Position.decode(meta)
        schedule = Schedule.model_validate_json(json.loads(definition)["kwargs"]["schedule"])
        if schedule.name != name:
            raise ValueError("has another name than the one it is stored under")
        return entry(schedule=schedule, position=position)
    except ValidationError as error:
        problem = next(describe(error))
    except (ValueError, TypeError, KeyError, AttributeError) as error:
        # A decoder's message quotes its input, which may be personal data.
        own = type(error) is ValueError and definition and meta
        problem = str(error) if own else "is no schedule that could be read"
    return entry(position=Position(watermark=datetime.fromtimestamp(0, UTC)), problem=problem)


def _unknown(name: str) -> NotFound:
    return NotFound(f"there is no schedule {name!r}")
