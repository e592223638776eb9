"""Two wrappers through which dead letters pass on their way into the SQL archive.

A dead letter is a message that could not be delivered. In the archiver process, ``Redriver`` first
takes out the letters that RabbitMQ gave up on through no fault of their own, and queues them again.
``CountedArchive`` then stores the rest, with logs and metrics.
"""

import logging
import time
from collections.abc import Callable, Sequence
from datetime import UTC, datetime

from notify.archiver.archiver import Archive
from notify.core.deadletter import DeadLetter, identity
from notify.core.fields.traces import trace_id
from notify.core.kinds import Kind
from notify.core.message import ALONE, Envelope, decode
from notify.core.outcomes import Reason
from notify.errors import MessageError, PublishError, StoreUnavailable, Unavailable
from notify.runtime.telemetry.logs import event
from notify.runtime.telemetry.metrics import ArchiverMetrics, channel_label, reason_label
from notify.stores.broker import Publisher
from notify.stores.broker.topology import RETURN_EXCHANGE, encode_for_queue

log = logging.getLogger(__name__)


class CountedArchive:
    """Logs each stored batch, updates the archiver's metrics, and drops dead heartbeats.

    It is thread-safe if the wrapped archive is. ``now`` is the clock for measuring the lag.
    """

    def __init__(
        self,
        archive: Archive[DeadLetter],
        metrics: ArchiverMetrics,
        now: Callable[[], datetime] = lambda: datetime.now(UTC),
    ) -> None:
        self._archive = archive
        self._metrics = metrics
        self._now = now
        self._oldest: datetime | None = None
        metrics.oldest_seconds.set_function(self._oldest_age)

    def create(self) -> None:
        self._archive.create()

    def add(self, letters: Sequence[DeadLetter]) -> int:
        metrics = self._metrics
        # A heartbeat is a synthetic message that tests a queue, so a dead one is not worth keeping.
        kept = [letter for letter in letters if letter.kind is not Kind.HEARTBEAT]
        metrics.heartbeats_dropped.inc(len(letters) - len(kept))
        # ``_oldest`` feeds the metric for the age of the oldest unstored letter. Reset it even for
        # an empty batch, which may be a failed batch whose letters ``Redriver`` has since
        # published.
        if not kept:
            self._oldest = None
            return 0
        self._oldest = min(letter.dead_at for letter in kept)
        started = time.monotonic()
        try:
            added = self._archive.add(kept)
        except StoreUnavailable:
            metrics.failures.inc()
            raise
        self._oldest = None
        metrics.commit_seconds.observe(time.monotonic() - started)
        metrics.batch_letters.observe(len(kept))
        now = self._now()
        for letter in kept:
            metrics.letters.labels(channel_label(letter.channel), reason_label(letter.reason)).inc()
            metrics.lag_seconds.observe(max(0.0, (now - letter.dead_at).total_seconds()))
        _log_letters(kept)
        return added

    def _oldest_age(self) -> float:
        oldest = self._oldest
        return 0.0 if oldest is None else max(0.0, (self._now() - oldest).total_seconds())


def _log_letters(letters: Sequence[DeadLetter]) -> None:
    log.info("archived", extra=event(count=len(letters)))
    for letter in letters:
        fields = event(
            id=letter.id,
            channel=letter.channel,
            reason=letter.reason,
            trace_id=trace_id(letter.trace),
        )
        log.info("dead letter archived", extra=fields)


class Redriver:
    """Publishes a dead-lettered message again, instead of storing it, if it can still be sent.

    RabbitMQ dead-letters a message after a limited number of deliveries. It counts a delivery
    against every message that a dying worker held, so innocent messages reach that limit together
    with the one that killed the worker. Each is published once more, marked to be delivered in a
    process of its own: the innocent ones arrive, and the one that kills again is archived as
    ``poison``.

    A starting RabbitMQ node runs its delay queues before it has restored all bindings, so a retry
    can be unroutable although its queue exists. Such a retry is published directly to its queue.

    If a publish is not confirmed, the letter is stored, and so are the batch's remaining letters
    for the same queue.
    """

    def __init__(self, archive: Archive[DeadLetter], publisher: Publisher) -> None:
        self._archive = archive
        self._publisher = publisher
        # The archiver repeats a batch until it is stored, which must not repeat its publishes.
        self._published: set[tuple[str, str]] = set()

    def create(self) -> None:
        self._archive.create()

    def add(self, letters: Sequence[DeadLetter]) -> int:
        kept, failed_queues = [], set[tuple[str, str]]()
        for letter in letters:
            envelope = envelope_for_redrive(letter)
            if envelope is None:
                kept.append(letter)
                continue
            task = identity(letter), str(letter.headers.get("id"))
            if task in self._published:
                continue
            if envelope.queue not in failed_queues and self._publish(envelope):
                self._published.add(task)
            else:
                failed_queues.add(envelope.queue)
                kept.append(letter)
        added = self._archive.add(kept)
        self._published.clear()
        return added

    def _publish(self, envelope: Envelope) -> bool:
        """Publishes to the envelope's work queue, and returns whether RabbitMQ confirmed that."""
        id, channel = envelope.notification.id, envelope.notification.channel
        try:
            self._publisher.publish(*encode_for_queue(envelope, now=datetime.now(UTC)))
        except (PublishError, Unavailable) as error:
            log.warning("not driven again", extra=event(id=id, problem=str(error)))
            return False
        message = "driven again, alone" if envelope.alone else "driven again"
        log.info(message, extra=event(id=id, channel=channel))
        return True


def envelope_for_redrive(letter: DeadLetter) -> Envelope | None:
    """Returns the envelope that repeats the letter's attempt, or None if it does not qualify."""
    # Two kinds of letter qualify. One has reached the limit on deliveries, and has not yet been
    # tried in a process of its own (the header ``ALONE``). The other is a retry that found no
    # binding at ``RETURN_EXCHANGE``, through which messages return from the delay queues.
    routing = letter.headers.get("amqp", {})
    at_limit = letter.reason == Reason.DELIVERY_LIMIT and not letter.headers.get(ALONE)
    unbound = letter.reason == Reason.UNROUTABLE and routing.get("exchange") == RETURN_EXCHANGE
    if not (at_limit or unbound) or letter.kind is Kind.HEARTBEAT:
        return None
    try:
        envelope = decode(letter.headers, letter.notification)
    except MessageError:
        return None
    # A message of normal priority that was ``moved`` to a bulk queue goes back to that queue.
    in_bulk_queue = str(routing.get("routing_key")).endswith(".bulk")
    return envelope.evolve(
        generation=letter.generation,
        attempt=letter.attempt,
        first_queued=letter.first_queued or letter.dead_at,
        trace=letter.trace,
        alone=envelope.alone or at_limit,
        redelivered=envelope.redelivered or at_limit,
        moved=in_bulk_queue and envelope.notification.priority == "normal",
    )
