"""Publishes what follows an attempt to send: a retry, or a dead letter for a message that failed.

A retry goes to one of RabbitMQ's delay queues, and a dead letter to the queue from which it is
archived. The worker first writes this next step to the ledger (the state of each id in Redis), then
publishes it here, and then marks it as published. If the worker dies in between, the worker that
gets the message next finds the step in the ledger, and publishes it again.

The module also records in Redis where postponed messages wait, and publishes the reports that
Notify itself sends, for example that a webhook URL was disabled.

An ``Envelope`` is a notification with the state of its delivery, such as its attempt's number. A
``NextStep`` either has ``do="delay"`` with ``seconds``, or ``do="dead"`` with a ``reason``.
"""

import logging
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from datetime import datetime
from typing import Any, Final

from notify.core import deadletter
from notify.core.kinds import PARENT_KINDS, Kind
from notify.core.message import Envelope, encode
from notify.core.notification import Notification
from notify.core.outcomes import FLOOD
from notify.core.workflows.conditions import without_fallback
from notify.delivery.large_emails import work_on
from notify.errors import PublishError, Unavailable
from notify.runtime.telemetry.logs import event, recurring
from notify.stores.broker import Publisher
from notify.stores.broker.topology import (
    DEAD,
    delay_queue,
    direct_to_queue,
    encode_for_queue,
    work_queue,
)
from notify.stores.ledger import Ledger, NextStep

log = logging.getLogger(__name__)

_RECORD_EVERY: Final = 5.0


def next_attempt(envelope: Envelope, step: NextStep) -> Envelope:
    """Returns the envelope of the next attempt, which ``step`` puts into a delay queue.

    A ``redelivered`` envelope may already have been sent by a worker that died. Once the ledger has
    recorded an attempt, that doubt is settled, and the flag is cleared. A message that was only put
    off, such as for quiet hours, keeps the flag, unless it is one that never goes to a provider.
    """
    # Some waiting does not count as time for retries. Its total in seconds is ``envelope.deferred``
    # before this step, and ``step.held`` after it. The total grows only if the message is put off.
    was_put_off = step.held > envelope.deferred or not step.seconds
    # ``PARENT_KINDS`` go to no provider. They only produce other notifications, as a workflow does.
    is_still_in_doubt = was_put_off and envelope.kind not in PARENT_KINDS
    return envelope.evolve(
        attempt=envelope.attempt + 1,
        # ``alone`` isolates a message that may have killed a worker in a process of its own.
        alone=False,
        redelivered=envelope.redelivered and is_still_in_doubt,
        # The provider that may already have the message, if any. Only it can recognize a duplicate.
        provider=step.provider,
        # Despite its name, ``step.rate_limited`` also counts all attempts that used up no retry.
        # Take the maximum, because a step that the ledger wrote after a worker's death has 0.
        uncounted_attempts=max(envelope.uncounted_attempts, step.rate_limited),
        # The number of the latest attempts in a row that have met a rate limit.
        refusals=step.refusals,
        deferred=max(envelope.deferred, step.held),
    )


class StepPublisher:
    """Publishes retries, dead letters and reports to RabbitMQ.

    Thread-safe. ``until_durable`` repeats a write until it succeeds, or raises ``Requeue``.
    """

    def __init__(
        self,
        ledger: Ledger,
        publisher: Publisher,
        now: Callable[[], datetime],
        until_durable: Callable[[Callable[[], Any]], Any],
    ) -> None:
        self._ledger = ledger
        self._publisher = publisher
        self._now = now
        self._until_durable = until_durable
        # When ``record_postponed`` may next write to Redis, by work queue and delay queue.
        self._next_notes: dict[tuple[str, str], float] = {}
        # When ``record_wait`` may try again, by the channel and priority of a queue that is at its
        # limit of notes.
        self._full_until: dict[tuple[str, str], float] = {}

    def publish(
        self,
        envelope: Envelope,
        step: NextStep,
        attempts: Sequence[dict[str, Any]] | None = None,
    ) -> None:
        """Publishes an attempt's next step, waits for RabbitMQ's confirm, and tells the ledger.

        ``attempts`` is the history for a dead letter; by default it is read from the ledger.
        """
        id = envelope.notification.id
        if step.do == "delay":
            self.delay(next_attempt(envelope, step), step.seconds)
        else:
            if attempts is None:
                attempts = self._until_durable(lambda: self._ledger.attempts(id))
            # A workflow's message normally expires when the workflow would fall back to another
            # channel. But no fallback follows a message that the limit on messages to one recipient
            # (``FLOOD``) has stopped. ``without_fallback`` gives such a message the later expiry of
            # the whole workflow, which leaves an operator time to send it again.
            if attempts and attempts[-1].get("code") == FLOOD:
                capped = envelope.notification
                capped = capped.evolve(**without_fallback(capped.labels))
                envelope = envelope.evolve(notification=capped)
            self.dead_letter(envelope, step.reason, step.detail, attempts)
        self._until_durable(
            lambda: self._ledger.mark_published(id, envelope.generation, envelope.attempt)
        )

    def delay(self, envelope: Envelope, seconds: int) -> None:
        """Publishes the envelope to the delay queue for ``seconds``, and waits for the confirm.

        For 0, the envelope goes to the end of its own work queue.
        """
        # ``work_on`` moves the encoding to a thread if the notification is a large email.
        message = work_on(envelope.notification, lambda: encode(envelope, now=self._now()))
        if seconds:
            exchange = delay_queue(envelope.notification.priority, seconds)
        else:
            exchange, message = direct_to_queue(message)
        self._until_durable(lambda: self._publisher.publish(exchange, message))

    def try_queue_again(self, envelope: Envelope) -> bool:
        """Publishes the envelope to its work queue once. Returns whether it was confirmed."""
        try:
            self._publisher.publish(*encode_for_queue(envelope, now=self._now()))
        except (Unavailable, PublishError) as error:
            log.error("not queued again yet", extra=recurring(error=str(error)))
            return False
        return True

    def record_postponed(self, envelope: Envelope, seconds: int) -> None:
        """Records that messages of the envelope's work queue are waiting in a delay queue.

        A message that was postponed before any attempt has no state in the ledger, so without this
        it could be reported as lost.
        """
        queues = work_queue(*envelope.queue), delay_queue(envelope.notification.priority, seconds)
        if (now := time.monotonic()) >= self._next_notes.get(queues, 0.0):
            self._next_notes[queues] = now + _RECORD_EVERY
            with suppress(Unavailable):
                self._ledger.record_postponed(*queues, seconds)

    def record_wait(self, envelope: Envelope, seconds: int = 0) -> None:
        """Records a message that waits before its first attempt, so that a search can find it.

        Redis keeps a limited number of these notes for each queue. Once that number is reached,
        this method tries again only every few seconds. Never raises.
        """
        # A retry, or a repeated send of the id (a later generation), can be found by its earlier
        # record. Only messages to an address get a note, whether sent directly or by a workflow.
        has_record = envelope.attempt > 1 or envelope.generation > 1
        if has_record or envelope.kind not in (Kind.PLAIN, Kind.MESSAGE):
            return
        if (now := time.monotonic()) >= self._full_until.get(envelope.queue, 0.0):
            with suppress(Unavailable):
                if not self._ledger.throttled.record_wait(envelope, self._now(), seconds):
                    self._full_until[envelope.queue] = now + _RECORD_EVERY

    def dead_letter(
        self, envelope: Envelope, reason: str, detail: str, attempts: Sequence[dict[str, Any]]
    ) -> None:
        """Publishes the envelope as a dead letter, and waits for the confirm.

        ``reason`` is a plain string, because it may come from a ledger entry that a newer release
        of Notify has written.
        """
        now = self._now()
        letter = deadletter.from_envelope(envelope, reason, detail, attempts, now)
        message = work_on(envelope.notification, lambda: deadletter.encode(letter, now=now))
        self._until_durable(lambda: self._publisher.publish(DEAD, message))

    def try_report(self, report: Notification) -> bool:
        """Tries once to publish one of Notify's own reports. Returns whether it was confirmed."""
        now = self._now()
        message = encode(Envelope(notification=report, first_queued=now), now=now)
        try:
            self._publisher.publish(*direct_to_queue(message))
        except (Unavailable, PublishError) as error:
            log.warning("report not published", extra=event(id=report.id, error=str(error)))
            return False
        return True
