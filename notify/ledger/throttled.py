"""Notes of the notifications that a recipient's throttle delays.

Such a notification waits in a delay queue and has not been claimed, so the ledger has no record of
it. The notes let a lookup find it by its id or its recipient. They only inform, and they expire on
their own. A note is a JSON array to which later versions may only append.
"""

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from notify.core.message import Envelope
from notify.ledger.partitions import scan_names
from notify.recipients import hash_recipient, mask
from notify.redis_client.connection import Command, Script, SharedRedis

# A notification that returns from its delay queue may still wait behind a backlog.
_KEPT_LONGER: Final = timedelta(hours=1)

# KEYS: the note, and the recipient's ids by the end of their delays
_NOTE: Final = Script("""
local id, note, ends, kept, expired = unpack(ARGV)
redis.call('SET', KEYS[1], note, 'PX', kept)
redis.call('ZREMRANGEBYSCORE', KEYS[2], '-inf', expired)
redis.call('ZADD', KEYS[2], ends, id)
if redis.call('PTTL', KEYS[2]) < tonumber(kept) then redis.call('PEXPIRE', KEYS[2], kept) end
""")


@dataclass(frozen=True, kw_only=True, slots=True)
class ThrottleDelay:
    """The throttle delayed a notification ``at`` a time, and it is not sent before ``until``."""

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


class ThrottleDelays:
    """Stores the notes of notifications that a throttle delays.

    Thread-safe. Every method raises ``LedgerUnavailable``.
    """

    def __init__(self, redis: SharedRedis, *, prefix: str) -> None:
        self._redis = redis
        self._prefix = prefix

    def note(self, envelope: Envelope, now: datetime, seconds: float) -> None:
        """Notes that a notification is delayed for so many seconds."""
        delayed, until = envelope.notification, now + timedelta(seconds=seconds)
        times = [each.timestamp() for each in (now, until, envelope.first_queued)]
        details = [delayed.channel, delayed.priority, mask(delayed.recipient), delayed.template]
        key = hash_recipient(delayed.channel, delayed.recipient)
        note = json.dumps([*times, *details, dict(delayed.labels), key], separators=(",", ":"))
        kept = int((seconds + _KEPT_LONGER.total_seconds()) * 1000)
        arguments = delayed.id, note, until.timestamp(), kept, (now - _KEPT_LONGER).timestamp()
        keys = self._key(delayed.id), self._index(delayed.channel, delayed.recipient)
        self._redis.run(_NOTE, keys, arguments)

    def get(self, id: str) -> ThrottleDelay | None:
        """Returns the latest delay of a notification, which may be over."""
        note = self._execute("GET", self._key(id))
        if note is None:
            return None
        values = json.loads(note)
        at, until, first_queued = (datetime.fromtimestamp(each, UTC) for each in values[:3])
        channel, priority, recipient, template, labels = values[3:8]
        return ThrottleDelay(
            at=at,
            until=until,
            first_queued=first_queued,
            channel=channel,
            priority=priority,
            recipient=recipient,
            template=template,
            labels=labels,
            recipient_key=values[8] if values[8:] else "",
        )

    def all_ids(self) -> Iterator[list[str]]:
        """Yields pages of the ids that have a note. It scans the whole database."""
        return scan_names(self._redis, self._key(""))

    def ids(self, channel: str, recipient: str, limit: int | None = None) -> list[str]:
        """Returns the ids that were delayed for a recipient lately, the longest delay first."""
        last = -1 if limit is None else limit - 1
        return list(self._execute("ZREVRANGE", self._index(channel, recipient), 0, last))

    def erase(self, channel: str, recipient: str) -> None:
        """Removes a recipient's notes. A notification that is delayed again gets a new one."""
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
