"""Uses Redis to keep information about the work queues that RabbitMQ does not report.

Workers record how old the last message from a queue was, why they have paused a queue, and whether
their concurrency limits its rate. The metrics exporter records the size of the backlog. Status
commands, ``notify doctor`` and the console read these small values, called notes, to explain
delays. Workers also record which delay queues hold a work queue's messages, for ``notify recover``.
"""

from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from typing import Final

from notify.stores.ledger.base import LedgerBase
from notify.stores.redis.connection import Command, translated

_PROGRESS_KEPT: Final = 7 * 86400
# Seconds to keep the note of a pause or of a saturated worker. A paused worker renews it every
# second, so only the note of a dead worker expires.
_PAUSE_KEPT: Final = 10
LATE_RETURN: Final = timedelta(minutes=5)
"""How late a message may leave its delay queue. After a restart, RabbitMQ takes three minutes."""


class QueueNotes(LedgerBase):
    """The methods of ``Ledger`` that write and read the notes about queues. All notes expire."""

    def record_progress(self, queue: str, published: int) -> None:
        """Records when the message that has just left ``queue`` was published, in epoch seconds."""
        with translated(self._redis.client):
            self._redis.client.set(f"{self._prefix}:q:{queue}", published, ex=_PROGRESS_KEPT)

    def progress(self, queues: Sequence[str]) -> dict[str, int]:
        """Returns the publishing time that ``record_progress`` last noted, by queue."""
        with translated(self._redis.client):
            values = self._redis.client.mget([f"{self._prefix}:q:{queue}" for queue in queues])
        return {q: int(v) for q, v in zip(queues, values, strict=True) if v is not None}

    def record_pause(self, queue: str, reason: str) -> None:
        """Records for some seconds why a worker has paused ``queue``; "" when it resumes."""
        with translated(self._redis.client):
            self._redis.client.set(f"{self._prefix}:paused:{queue}", reason, ex=_PAUSE_KEPT)

    def pauses(self, queues: Sequence[str]) -> dict[str, str]:
        """Returns the reason for each of the queues that a worker has paused."""
        with translated(self._redis.client):
            reasons = self._redis.client.mget([f"{self._prefix}:paused:{q}" for q in queues])
        return {q: str(reason) for q, reason in zip(queues, reasons, strict=True) if reason}

    def record_postponed(self, queue: str, delay_queue: str, seconds: int) -> None:
        """Records that a message of ``queue`` waits in a delay queue for ``seconds``.

        This is for a message that no worker has claimed (locked for sending), and which therefore
        has no record in Redis.
        """
        key, kept = self._postponed(queue, delay_queue), seconds + LATE_RETURN.seconds
        self._redis.execute(Command[str]("SET", key, 1, "EX", kept))

    def has_postponed(self, queue: str, delay_queues: Sequence[str]) -> bool:
        """Whether one of these delay queues may have an unclaimed message of ``queue``."""
        keys = [self._postponed(queue, each) for each in delay_queues]
        with translated(self._redis.client):
            return bool(keys and self._redis.client.exists(*keys))

    def _postponed(self, queue: str, delay_queue: str) -> str:
        return f"{self._prefix}:queues:postponed:{queue}:{delay_queue}"

    def record_saturation(self, queue: str, concurrency: int) -> None:
        """Records for some seconds that only a worker's ``concurrency`` limits a queue's rate."""
        with translated(self._redis.client):
            key = f"{self._prefix}:queues:saturated:{queue}"
            self._redis.client.set(key, concurrency, ex=_PAUSE_KEPT)

    def saturations(self, queues: Sequence[str]) -> dict[str, int]:
        """Returns the worker's concurrency for each queue whose rate that concurrency limits."""
        with translated(self._redis.client):
            found = self._redis.client.mget(
                [f"{self._prefix}:queues:saturated:{q}" for q in queues]
            )
        return {q: int(each) for q, each in zip(queues, found, strict=True) if each}

    def record_backlog(self, messages: int, at: datetime) -> None:
        """Records how many messages are waiting at a time.

        Only the highest number of each quarter hour is kept. Each day has one key, which expires
        two days after its last write.
        """
        second = int(at.timestamp())
        key = f"{self._prefix}:backlog:{second // 86400}"
        with translated(self._redis.client), self._redis.client.pipeline() as pipe:
            pipe.zadd(key, {str(second - second % 900): messages}, gt=True)
            pipe.expire(key, 2 * 86400)
            pipe.execute()

    def backlog(self, now: datetime) -> dict[datetime, int]:
        """Returns the peak backlog of each quarter hour of yesterday and today, by start time."""
        today = int(now.timestamp()) // 86400
        with translated(self._redis.client), self._redis.client.pipeline() as pipe:
            for day in (today - 1, today):
                pipe.zrange(f"{self._prefix}:backlog:{day}", 0, -1, withscores=True)
            notes = [note for day in pipe.execute() for note in day]
        return {datetime.fromtimestamp(int(at), UTC): int(messages) for at, messages in notes}
