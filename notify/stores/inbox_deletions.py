"""Remembers which items of in-app inboxes were deleted, so that they do not come back.

Items reach the SQL archive through a queue, and the archiver (the process that stores them) drops a
queued copy of an item that is listed here. A withdrawal deletes all the items that came from one
source, called their sender: a run (one workflow sent to one person), a digest of several runs, or a
broadcast to many people. The archiver carries a withdrawal out in the background. The keys in Redis
are:

    inbox-deleted:HASH    a time in microseconds; items that were accepted up to then are deleted.
                          HASH stands for a person and an item's id, or for a withdrawn sender
    inbox-withdrawals     a sorted set of the ids whose withdrawal is unfinished, oldest first
"""

import hashlib
from collections.abc import Collection, Iterable, Mapping, Sequence
from datetime import datetime, timedelta
from typing import Any, Final

from notify.config import Settings
from notify.core.lifecycle.guard_retention import DEFAULT_RETENTION
from notify.core.time.clock import site_now
from notify.core.time.times import instant, micros
from notify.stores.redis.connection import Command, Replication, Script, SharedRedis

ANYBODY: Final = ""
"""Used in place of a person's hash, for a deletion that knows only the item's id."""
_SENDER: Final = "sender"
_DELETION_KEPT: Final = 30 * 86400
_UNDATED: Final = "1"
"""The value that releases up to 0.5 stored in place of a time. It covers items of any age."""
_AT_ONCE: Final = 10

# Records a withdrawal at Redis's current time, and adds it to the unfinished ones. KEYS: the
# sender's "inbox-deleted" key, and "inbox-withdrawals". ARGV: the id, and the seconds to keep the
# first key.
_BEGIN: Final = Script("""
local time = redis.call('TIME')
local now = string.format('%.0f', time[1] * 1000000 + time[2])
redis.call('SET', KEYS[1], now, 'EX', ARGV[2])
return redis.call('ZADD', KEYS[2], now, ARGV[1])
""")
# Returns the oldest ARGV[1] unfinished withdrawals, as a flat list of ids and times.
_UNFINISHED: Final = Script("return redis.call('ZRANGE', KEYS[1], 0, ARGV[1] - 1, 'WITHSCORES')")
# Removes the id ARGV[1] from the unfinished withdrawals, if its time there is still ARGV[2].
_FINISH: Final = Script("""
if tonumber(redis.call('ZSCORE', KEYS[1], ARGV[1])) == tonumber(ARGV[2]) then
  redis.call('ZREM', KEYS[1], ARGV[1])
end
""")


class InboxDeletions:
    """The deleted items and the withdrawals. Thread-safe. Methods raise ``LedgerUnavailable``."""

    def __init__(self, redis: SharedRedis, *, prefix: str, replicas: int | None = None) -> None:
        self._redis = redis
        self._replication = Replication(redis, replicas)
        self._prefix = prefix
        self._unfinished = f"{prefix}:inbox-withdrawals"

    def add(
        self,
        person_key: str,
        ids: Iterable[str],
        *,
        keep: float,
        retention: float = DEFAULT_RETENTION,
        sent: Mapping[str, datetime] | None = None,
    ) -> None:
        """Records the deletion of these items for ``keep`` seconds.

        An id can be used for a new item ``retention`` seconds after it was sent, and the deletion
        must not apply to that new item. The deletion therefore covers only the items that are
        accepted before the id becomes free, or before now if that is later. ``sent`` has the send
        times by id; the default is now.
        """
        now, commands = site_now(), []
        for id in ids:
            until = max(now, (sent or {}).get(id, now) + timedelta(seconds=retention))
            key = self._key(person_key, id)
            commands.append(Command[Any]("SET", key, micros(until), "EX", int(keep)))
        if commands:
            self._replication.confirm(self._prefix, *commands)

    def cover(self, items: Sequence[tuple[str, str, datetime]]) -> list[bool]:
        """Returns for each (person's hash, item's id, time of acceptance) whether it is deleted."""
        commands = [
            Command[list[str | None]](
                "MGET", self._key(key, id), self._key(ANYBODY, id), read_only=True
            )
            for key, id, _ in items
        ]
        if commands:
            self._redis.execute(*commands)
        return [
            any(at == _UNDATED or since <= instant(at) for at in each.reply if at)
            for each, (_, _, since) in zip(commands, items, strict=True)
        ]

    def begin(self, id: str, *, keep: float) -> None:
        """Records that the items of a run, a digest or a broadcast are withdrawn."""
        keys = self._key(_SENDER, id), self._unfinished
        self._replication.confirm(self._prefix, _BEGIN.command(keys, (id, int(keep))))

    def withdrawn_at(self, ids: Collection[str]) -> dict[str, datetime]:
        """Returns the time of the withdrawal for each of these ids that was withdrawn."""
        if not ids:
            return {}
        keys = (self._key(_SENDER, id) for id in ids)
        times: Command[list[str | None]] = Command("MGET", *keys, read_only=True)
        self._redis.execute(times)
        return {id: instant(at) for id, at in zip(ids, times.reply, strict=True) if at}

    def unfinished(self) -> dict[str, datetime]:
        """Returns the ids and times of the ten oldest withdrawals that are not finished."""
        flat = self._redis.run(_UNFINISHED, [self._unfinished], [_AT_ONCE])
        return {id: instant(int(float(at))) for id, at in zip(flat[::2], flat[1::2], strict=True)}

    def finished(self, ids: Collection[str]) -> dict[str, datetime]:
        """Like ``withdrawn_at``, without the withdrawals that the archiver has yet to finish."""
        if not (times := self.withdrawn_at(ids)):
            return {}
        scores: Command[list[Any]] = Command("ZMSCORE", self._unfinished, *times, read_only=True)
        self._redis.execute(scores)
        return {id: times[id] for id, score in zip(times, scores.reply, strict=True) if not score}

    def finish(self, id: str, at: datetime) -> None:
        """Marks the withdrawal that began at ``at`` as finished, unless it was repeated since."""
        self._redis.run(_FINISH, [self._unfinished], (id, micros(at)))

    def _key(self, person_key: str, id: str) -> str:
        hashed = hashlib.sha256(f"{person_key}\0{id}".encode(errors="replace")).hexdigest()[:32]
        return f"{self._prefix}:inbox-deleted:{hashed}"


def deletion_kept(settings: Settings) -> float:
    """For how many seconds a deletion is remembered: as long as the item could be listed."""
    return max(_DELETION_KEPT, settings.inbox.keep)
