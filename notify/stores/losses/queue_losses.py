"""Remembers in Redis which of RabbitMQ's queues have lost their messages, and when.

If a queue that Notify has declared before turns out to be missing, its messages are gone. The
process that declares it again saves the time here. Monitoring reports the loss, and
``notify recover`` uses the times to work out which notifications were in the queue.

    PREFIX:queues:declared    the names of the queues that this installation has ever declared
    PREFIX:queues:recreated   when each of them was found missing, until ``notify recover`` has run
    PREFIX:queues:identities  when each of them was created; see the module ``queue_identities``

Times are by Redis's clock, like the times that Redis stores for each notification.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from itertools import chain
from typing import Final

from notify.core.time.times import instant, micros
from notify.stores.broker.topology import delay_queue, work_queue
from notify.stores.ledger.admissions import any_moved_key
from notify.stores.redis.connection import Command, Script, SharedRedis

# Stores the current time, in microseconds, as the time of loss of each queue in ARGV.
_RECORD: Final = Script("""
local time = redis.call('TIME')
for _, queue in ipairs(ARGV) do
  redis.call('HSET', KEYS[1], queue, string.format('%.0f', time[1] * 1000000 + time[2]))
end
""")
# Stores each queue's time of loss, unless a later one is stored. ARGV: queues and their times.
_RECORD_AT: Final = Script("""
for n = 1, #ARGV, 2 do
  local noted = tonumber(redis.call('HGET', KEYS[1], ARGV[n])) or 0
  if noted < tonumber(ARGV[n + 1]) then redis.call('HSET', KEYS[1], ARGV[n], ARGV[n + 1]) end
end
""")
# Deletes each queue's time of loss if it is still the given one. ARGV: queues and their times.
_FORGET: Final = Script("""
for n = 1, #ARGV, 2 do
  local queue, time = ARGV[n], ARGV[n + 1]
  if redis.call('HGET', KEYS[1], queue) == time then redis.call('HDEL', KEYS[1], queue) end
end
""")


@dataclass(frozen=True, slots=True)
class QueueLosses:
    """For each queue, the time before which its messages are gone.

    ``times`` are the losses that Notify has detected. ``everywhere`` is a time that the operator
    has stated. It applies to all queues or, if ``only`` names any, just to those.
    """

    times: Mapping[str, datetime] = field(default_factory=dict)
    everywhere: datetime | None = None
    any_moved: bool = False
    """Whether notifications of normal priority may have been moved to the bulk queues.

    Notify moves one sender's burst there, so that it delays nobody else. A notification's record
    does not say which queue it was in, so a normal one then counts as lost if either of the two
    queues has lost its messages.
    """
    only: Collection[str] = ()

    def __bool__(self) -> bool:
        return bool(self.times or self.everywhere)

    def of_queue(self, queue: str, since: datetime) -> bool:
        """Whether the queue has lost the messages that it had at the time ``since``."""
        stated = self.everywhere if not self.only or queue in self.only else None
        return any(since < each for each in (self.times.get(queue), stated) if each)

    def cover(self, channel: str, priority: str, since: datetime, delay: int = 0) -> bool:
        """Whether a message that was published at ``since`` was in a queue that has lost it.

        The message first spends ``delay`` seconds in a delay queue, and then enters its work queue.
        """
        if delay and self.of_queue(delay_queue(priority, delay), since):
            return True
        queued = since + timedelta(seconds=delay)
        used = (priority, "bulk") if self.any_moved and priority == "normal" else (priority,)
        return any(self.of_queue(work_queue(channel, each), queued) for each in used)


class QueueLossNotes:
    """Reads and writes the three keys. Thread-safe. Methods raise ``LedgerUnavailable``."""

    def __init__(self, redis: SharedRedis, *, prefix: str) -> None:
        self._redis = redis
        self._declared = f"{prefix}:queues:declared"
        self._recreated = f"{prefix}:queues:recreated"
        self._identities = f"{prefix}:queues:identities"
        self._any_moved = any_moved_key(prefix)

    def declared(self) -> set[str]:
        names: Command[set[str]] = Command("SMEMBERS", self._declared, parse=set, read_only=True)
        self._redis.execute(names)
        return names.reply

    def record_declared(self, queues: Collection[str]) -> None:
        self._redis.execute(Command[int]("SADD", self._declared, *queues))

    def identities(self) -> dict[str, int]:
        """Returns the creation time of each queue, in microseconds, as Redis knows it."""
        stored: Command[dict[str, str]] = Command("HGETALL", self._identities, read_only=True)
        self._redis.execute(stored)
        return {queue: int(created) for queue, created in stored.reply.items()}

    def store_identities(self, created: Mapping[str, int]) -> None:
        if created:
            pairs = chain.from_iterable(created.items())
            self._redis.execute(Command[int]("HSET", self._identities, *pairs))

    def mark_lost(self, queues: Collection[str]) -> None:
        """Records that these queues have none of the messages that were published until now."""
        self._redis.run(_RECORD, [self._recreated], [*queues])

    def mark_lost_at(self, times: Mapping[str, datetime]) -> None:
        """Like ``mark_lost``, for earlier times. A note of a later loss stays."""
        pairs = ((queue, micros(at)) for queue, at in times.items())
        self._redis.run(_RECORD_AT, [self._recreated], [*chain.from_iterable(pairs)])

    def read(self) -> QueueLosses:
        stored: Command[dict[str, str]] = Command("HGETALL", self._recreated, read_only=True)
        moved: Command[int] = Command("EXISTS", self._any_moved, read_only=True)
        self._redis.execute(stored, moved)
        times = {queue: instant(at) for queue, at in stored.reply.items()}
        return QueueLosses(times, any_moved=bool(moved.reply))

    def forget(self, losses: QueueLosses) -> None:
        """Removes the notes of these losses. A queue that has had a later loss keeps its note."""
        pairs = ((queue, micros(at)) for queue, at in losses.times.items())
        self._redis.run(_FORGET, [self._recreated], [*chain.from_iterable(pairs)])
