"""Keeps a note in Redis of each notification that has to wait before its first attempt.

Such a notification waits for the throttle, which limits the messages to one recipient, or for a
provider. Redis has a record of a notification only once a worker has claimed it for sending, so
status lookups would know nothing of this wait. A *note* lets them find the notification by its id
or its recipient. Notes do not affect sending, and they expire on their own. A note is a JSON array
to which later versions may only append.

| key | content |
|---|---|
| ``held:ID`` | the note |
| ``held-for:HASH`` | the ids that wait for one recipient, sorted by the end of their waits |
| ``held-in:QUEUE`` | a work queue's ids that wait for another cause than the throttle |
| ``held-over:QUEUE`` | exists while some of those have no note, because of ``MAX_WAITS`` |
"""

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from itertools import starmap
from typing import Any, Final

from notify.core.message import Envelope
from notify.core.time.times import micros
from notify.formats.recipients import hash_recipient, mask
from notify.stores.directory.erasures import mark_key
from notify.stores.ledger.partitions import scan_names
from notify.stores.redis.connection import Command, Script, SharedRedis

# How long a note outlasts its wait, because the notification may then queue behind a backlog.
_KEPT_LONGER: Final = timedelta(hours=1)
MAX_WAITS: Final = 10_000
"""The most notes that a work queue has at one time for waits that are not due to the throttle."""
# Seconds for which a wait that is over still counts towards ``MAX_WAITS``.
_COUNTED_LONGER: Final = 60

# The start of both scripts. No note is written if the recipient's data was erased after the
# notification was created.
# KEYS: the note, the recipient's ids, and the time of that erasure
# ARGV: the id, the note, when the wait ends, milliseconds to keep the note, the time before which
# the recipient's entries have expired, and when the notification was created
_FUNCTIONS: Final = """
local id, note, ends, kept, expired, created = unpack(ARGV)
local function is_erased()
  return tonumber(redis.call('GET', KEYS[3]) or '-1') >= tonumber(created)
end
local function keep(key)
  if redis.call('PTTL', key) < tonumber(kept) then redis.call('PEXPIRE', key, kept) end
end
local function write()
  redis.call('SET', KEYS[1], note, 'PX', kept)
  redis.call('ZREMRANGEBYSCORE', KEYS[2], '-inf', expired)
  redis.call('ZADD', KEYS[2], ends, id)
  keep(KEYS[2])
end
"""
# Writes the note of a wait for the throttle.
_RECORD: Final = Script(_FUNCTIONS + "if not is_erased() then write() end")
# Writes the note of a wait for another cause. Returns 0 if the queue has too many notes, and
# otherwise 1. It never replaces a throttle's note, because ``notify recover`` needs those notes
# after a data loss. A note's tenth element is ``by_throttle``.
# Further KEYS: ``held-in`` and ``held-over``
# Further ARGV: the time before which ended waits no longer count, ``MAX_WAITS``, and seconds to
# keep ``held-over``
_RECORD_WAIT: Final = Script(
    _FUNCTIONS
    + """
local over, most, overflow_kept = unpack(ARGV, 7)
local old = redis.call('GET', KEYS[1])
if is_erased() or (old and cjson.decode(old)[10] ~= false) then return 1 end
redis.call('ZREMRANGEBYSCORE', KEYS[4], '-inf', over)
if redis.call('ZCARD', KEYS[4]) >= tonumber(most) and not redis.call('ZSCORE', KEYS[4], id) then
  if redis.call('TTL', KEYS[5]) < tonumber(overflow_kept) then
    redis.call('SET', KEYS[5], 1, 'EX', overflow_kept)
  end
  return 0
end
redis.call('ZADD', KEYS[4], ends, id)
keep(KEYS[4])
write()
return 1
"""
)


@dataclass(frozen=True, kw_only=True, slots=True)
class WaitNote:
    """The note of a notification that waits for its recipient's throttle, or for a provider.

    ``at`` is when the wait began. If the wait is ``by_throttle``, ``until`` is when it ends.
    Otherwise ``until`` equals ``at``.
    """

    at: datetime
    until: datetime
    first_queued: datetime
    channel: str
    priority: str
    recipient: str
    """The masked recipient."""
    template: str | None
    labels: Mapping[str, str]
    recipient_key: str = ""
    """The hash of the recipient."""
    by_throttle: bool = True


class WaitNotes:
    """Stores the notes of notifications that wait before their first attempt.

    Thread-safe. Every method raises ``LedgerUnavailable``.
    """

    def __init__(self, redis: SharedRedis, *, prefix: str) -> None:
        self._redis = redis
        self._prefix = prefix

    def record(self, envelope: Envelope, now: datetime, seconds: float) -> None:
        """Records that the throttle delays a notification for ``seconds``."""
        self._redis.run(_RECORD, *self._writing(envelope, now, seconds, by_throttle=True))

    def record_wait(self, envelope: Envelope, now: datetime, seconds: float) -> bool:
        """Records a wait that is not due to the throttle.

        Returns False, and writes no note, if the work queue already has ``MAX_WAITS`` such notes.
        """
        keys, arguments = self._writing(envelope, now, seconds, by_throttle=False)
        keys += self._counted(*envelope.queue), self._overflow(*envelope.queue)
        arguments += now.timestamp() - _COUNTED_LONGER, MAX_WAITS, int(seconds) + _COUNTED_LONGER
        return bool(self._redis.run(_RECORD_WAIT, keys, arguments))

    def _writing(
        self, envelope: Envelope, now: datetime, seconds: float, *, by_throttle: bool
    ) -> tuple[list[str], list[Any]]:
        """Returns the keys and arguments that both scripts take."""
        delayed, ends = envelope.notification, now + timedelta(seconds=seconds)
        times = [e.timestamp() for e in (now, ends if by_throttle else now, envelope.first_queued)]
        details = [delayed.channel, delayed.priority, mask(delayed.recipient), delayed.template]
        key = hash_recipient(delayed.channel, delayed.recipient)
        values = [*times, *details, dict(delayed.labels), key, by_throttle]
        note = json.dumps(values, separators=(",", ":"))
        kept = int((seconds + _KEPT_LONGER.total_seconds()) * 1000)
        index, expired = self._index(delayed.channel, delayed.recipient), now - _KEPT_LONGER
        return (
            [self._key(delayed.id), index, mark_key(self._prefix, key)],
            [
                delayed.id,
                note,
                ends.timestamp(),
                kept,
                expired.timestamp(),
                micros(delayed.created_at),
            ],
        )

    def has_overflow(self, queues: Sequence[tuple[str, str]]) -> bool:
        """Whether notifications of these channels and priorities wait without a note."""
        return bool(queues and self._execute("EXISTS", *starmap(self._overflow, queues)))

    def get(self, id: str) -> WaitNote | None:
        """Returns the note of a notification's latest wait, which may be over."""
        return self.get_many([id]).get(id)

    def get_many(self, ids: Sequence[str]) -> dict[str, WaitNote]:
        """Returns the notes of the ids that have one, by id, in one round trip."""
        notes = self._execute("MGET", *map(self._key, ids)) if ids else []
        return {id: _read_note(each) for id, each in zip(ids, notes, strict=True) if each}

    def all_ids(self) -> Iterator[list[str]]:
        """Yields pages of the ids that have a note. It scans the whole database."""
        return scan_names(self._redis, self._key(""))

    def ids(self, channel: str, recipient: str, limit: int | None = None) -> list[str]:
        """Returns the ids that were recently delayed for a recipient, the latest end first."""
        last = -1 if limit is None else limit - 1
        return list(self._execute("ZREVRANGE", self._index(channel, recipient), 0, last))

    def erase(self, channel: str, recipient: str) -> None:
        """Removes a recipient's notes.

        The time of the erasure, which is stored elsewhere, keeps older notifications from getting
        new notes.
        """
        notes = map(self._key, self.ids(channel, recipient))
        self._execute("DEL", self._index(channel, recipient), *notes)

    def _execute(self, *arguments: Any) -> Any:
        command: Command[Any] = Command(*arguments)
        self._redis.execute(command)
        return command.reply

    def _key(self, id: str) -> str:
        return f"{self._prefix}:held:{id}"

    def _index(self, channel: str, recipient: str) -> str:
        return f"{self._prefix}:held-for:{hash_recipient(channel, recipient)}"

    def _counted(self, channel: str, priority: str) -> str:
        return f"{self._prefix}:held-in:{channel}.{priority}"

    def _overflow(self, channel: str, priority: str) -> str:
        return f"{self._prefix}:held-over:{channel}.{priority}"


def _read_note(note: str) -> WaitNote:
    values = json.loads(note)
    at, until, first_queued = (datetime.fromtimestamp(each, UTC) for each in values[:3])
    channel, priority, recipient, template, labels = values[3:8]
    return WaitNote(
        at=at,
        until=until,
        first_queued=first_queued,
        channel=channel,
        priority=priority,
        recipient=recipient,
        template=template,
        labels=labels,
        recipient_key=values[8] if values[8:] else "",
        by_throttle=values[9] if values[9:] else True,
    )
