"""Two wrappers through which dead letters pass on their way into the archive."""

import logging
import time
from collections.abc import Callable, Sequence
from datetime import UTC, datetime

from notify.archiver.archiver import Archive
from notify.broker import Publisher
from notify.broker.topology import direct_to_queue
from notify.core.deadletter import DeadLetter
from notify.core.kinds import Kind
from notify.core.message import (
    ALONE,
    HELD,
    RATE_LIMITED,
    REFUSALS,
    Envelope,
    encode,
    header_count,
    pinned_provider,
)
from notify.core.notification import Notification
from notify.core.outcomes import Reason
from notify.errors import (
    InvalidNotification,
    PublishError,
    StoreUnavailable,
    Unavailable,
)
from notify.telemetry.logs import event
from notify.telemetry.metrics import ArchiverMetrics, channel_label, reason_label

log = logging.getLogger(__name__)


class CountedArchive:
    """Updates the archiver's metrics for each batch, and drops dead heartbeats.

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
        try:
            self._archive.create()
        except StoreUnavailable:
            self._metrics.up.set(0)
            raise
        # After a failed commit, existing tables do not prove that the archive is writable.
        if self._oldest is None:
            self._metrics.up.set(1)

    def add(self, letters: Sequence[DeadLetter]) -> int:
        metrics = self._metrics
        # Nobody waits for a heartbeat that died on its way.
        kept = [letter for letter in letters if letter.kind is not Kind.HEARTBEAT]
        metrics.heartbeats_dropped.inc(len(letters) - len(kept))
        if not kept:
            return 0
        self._oldest = min(letter.dead_at for letter in kept)
        started = time.monotonic()
        try:
            added = self._archive.add(kept)
        except StoreUnavailable:
            metrics.up.set(0)
            metrics.failures.inc()
            raise
        self._oldest = None
        metrics.up.set(1)
        metrics.commit_seconds.observe(time.monotonic() - started)
        metrics.batch_letters.observe(len(kept))
        now = self._now()
        for letter in kept:
            metrics.letters.labels(channel_label(letter.channel), reason_label(letter.reason)).inc()
            metrics.lag_seconds.observe(max(0.0, (now - letter.dead_at).total_seconds()))
        return added

    def _oldest_age(self) -> float:
        oldest = self._oldest
        return 0.0 if oldest is None else max(0.0, (self._now() - oldest).total_seconds())


class Redriver:
    """Gives a message that reached the delivery limit one more delivery before it is stored.

    RabbitMQ counts a delivery against every message that a dying worker held, so innocent messages
    reach the limit together with the one that killed the worker. Each is published once more,
    marked to be delivered in a process of its own: the innocent ones arrive, and the one that kills
    again is archived as ``poison``. If that publish is not confirmed, the letter is stored.
    """

    def __init__(self, archive: Archive[DeadLetter], publisher: Publisher) -> None:
        self._archive = archive
        self._publisher = publisher

    def create(self) -> None:
        self._archive.create()

    def add(self, letters: Sequence[DeadLetter]) -> int:
        return self._archive.add([letter for letter in letters if not self._redrive(letter)])

    def _redrive(self, letter: DeadLetter) -> bool:
        """Republish the letter if it qualifies, and return whether RabbitMQ confirmed that."""
        envelope = envelope_for_redrive(letter)
        if envelope is None:
            return False
        try:
            self._publisher.publish(*direct_to_queue(encode(envelope, now=datetime.now(UTC))))
        except (PublishError, Unavailable) as error:
            log.warning("not driven again", extra=event(id=letter.id, problem=str(error)))
            return False
        log.info("driven again, alone", extra=event(id=letter.id, channel=letter.channel))
        return True


def envelope_for_redrive(letter: DeadLetter) -> Envelope | None:
    """Return the same attempt marked as ``alone``, or None if the letter does not qualify."""
    if letter.reason != Reason.DELIVERY_LIMIT or letter.headers.get(ALONE):
        return None
    try:
        notification = Notification.from_dict(letter.notification)
    except InvalidNotification:
        return None
    return Envelope(
        notification=notification,
        generation=letter.generation,
        attempt=letter.attempt,
        first_queued=letter.first_queued or letter.dead_at,
        trace=letter.trace,
        alone=True,
        provider=pinned_provider(letter.headers),
        uncounted_attempts=header_count(letter.headers, RATE_LIMITED),
        refusals=header_count(letter.headers, REFUSALS),
        held=header_count(letter.headers, HELD),
    )
