"""How a notification is delivered: reserve, claim, send, decide, record. Read ``deliver`` first.

It returns when the next step is durable: the delivery is in the ledger, the next attempt waits in a
delay queue, or the dead letter is on its way to the archive, confirmed by RabbitMQ. Only then may
the message be acknowledged; ``Requeue`` says that it must go back to its queue instead.
"""

import logging
import random
import secrets
import threading
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple

from notify.broker import Publisher
from notify.broker.topology import direct_to_queue
from notify.config import ChannelSettings
from notify.core.message import Envelope, encode
from notify.core.notification import Notification, check_size
from notify.core.outcomes import (
    Dead,
    Delivered,
    DeliveryFailure,
    Outcome,
    PermanentFailure,
    Reason,
    Receipt,
    TemporaryFailure,
    UnknownOutcome,
    decide,
    delay_for,
)
from notify.delivery.attempt_log import AttemptLog
from notify.delivery.outbox import Outbox, PauseQueue, Requeue
from notify.delivery.providers import NoProvider, Providers, Reservation
from notify.delivery.receivers import ReceiverBusy, Suppressed
from notify.delivery.sending import Sends
from notify.errors import InvalidNotification, LedgerUnavailable, PublishError, Unavailable
from notify.ledger import (
    AttemptRecord,
    Busy,
    Claim,
    Claimed,
    ClaimTerms,
    Command,
    Conflict,
    Ledger,
    NextStep,
    Unpublished,
)
from notify.ledger.suppressions import Suppression, SuppressionList
from notify.telemetry.logs import event
from notify.telemetry.metrics import WorkerMetrics

log = logging.getLogger(__name__)

EXPIRED: Final = PermanentFailure(Reason.EXPIRED, "expires_at passed before it was sent")
# How long one waits whose own providers cannot be used, while others of the channel can.
_NO_PROVIDER: Final = 30.0


@dataclass(frozen=True, kw_only=True, slots=True)
class Postponed:
    """It comes back as it is, in so many seconds: that was no attempt."""

    seconds: float
    reason: str


class Attempt(NamedTuple):
    """What came of it at one provider; ``commands`` tell that Redis with the next step."""

    outcome: Outcome
    record: AttemptRecord
    commands: tuple[Command[Any], ...] = ()


class Pipeline:
    """Delivers the notifications of one channel. Thread-safe.

    ``retry_delays`` are those of the delay queues, in seconds; ``pause`` waits that many seconds
    and returns whether the worker is stopping; ``draw`` is uniform in [0, 1).
    """

    def __init__(
        self,
        name: str,
        settings: ChannelSettings,
        *,
        ledger: Ledger,
        providers: Providers,
        suppressions: SuppressionList,
        publisher: Publisher,
        retry_delays: Sequence[int],
        pause: Callable[[float], bool],
        metrics: WorkerMetrics | None = None,
        now: Callable[[], datetime] = lambda: datetime.now(UTC),
        draw: Callable[[], float] = random.random,
    ) -> None:
        self.name = name
        self.settings = settings
        self.ledger = ledger
        self.providers = providers
        self.metrics = WorkerMetrics() if metrics is None else metrics
        self.pause = pause
        self.now = now
        send = settings.send
        self.terms = ClaimTerms(
            lease=send.lease,
            retention=send.retention,
            resend_unknown=send.unknown == "resend",
            first_delay=retry_delays[0],
        )
        self.handling = 0
        self.taken = 0
        """Messages being handled now, and taken since the start: a watcher compares them."""
        self._lock = threading.Lock()
        self._suppressions = suppressions
        self._publisher = publisher
        self._retry_delays = retry_delays
        self._draw = draw
        self._sends = Sends()
        self._outbox = Outbox(ledger, publisher, pause, now)
        self._log = AttemptLog(self.metrics)

    def deliver(
        self, envelope: Envelope, *, redelivered: bool = False, on_trial: bool = False
    ) -> str:
        """Carries one message one step further; returns what was done, for the log.

        ``redelivered``: the broker has handed the message out before. ``on_trial``: it is the
        only one that was taken, to try a provider with, and is held until there is one.
        """
        with self.busy():
            notification = envelope.notification
            if problem := self._problem(notification):
                return self.archive(envelope, Reason.INVALID, problem)

            try:
                reserved = self._reserve(envelope, on_trial)
                if isinstance(reserved, Postponed):
                    return self._postpone(envelope, reserved)
                asked = time.monotonic()
                claim, block = self._claim(envelope, redelivered, reserved)
            except LedgerUnavailable as error:
                raise PauseQueue(str(error)) from error
            if not isinstance(claim, Claimed):
                self._release(reserved)
                return self._without_sending(envelope, claim)
            if claim.cancelled:
                self._release(reserved)
                reserved = PermanentFailure(Reason.CANCELLED, claim.cancelled)
            elif block is not None:
                self._release(reserved)
                reserved = self._outbox.until_done(lambda: self._suppressed(notification, block))
            self._check_lease(notification, claim, reserved, asked)

            envelope = _as_claimed(envelope, claim)
            attempt = self._attempt(envelope, claim, reserved)
            tried = {attempt.record.provider}
            rate_limit: TemporaryFailure | None = None
            while another := self._another_provider(envelope, attempt.outcome, tried):
                if isinstance(attempt.outcome, TemporaryFailure) and attempt.outcome.rate_limited:
                    rate_limit = attempt.outcome
                self._fail_over(envelope, claim, attempt, another)
                attempt = self._attempt(envelope, claim, another)
                tried.add(attempt.record.provider)

            outcome = attempt.outcome
            if rate_limit is not None and isinstance(outcome, TemporaryFailure):
                # The earlier provider only got too much, and will take it.
                outcome = rate_limit
            step = self._next_step(envelope, outcome, attempt.record.provider)
            self._log.attempt(envelope, attempt.record, step)
            attempts = self._outbox.until_done(
                lambda: self._record(notification, claim, attempt, step)
            )
            if attempts is None:
                raise Requeue("the lease ended before the outcome was written")
            if step is not None:
                self._outbox.publish(envelope, step, attempts)
            return attempt.record.outcome

    def _problem(self, notification: Notification) -> str | None:
        """Why it can never be sent."""
        if notification.channel != self.name:
            return f"channel: {notification.channel} on a queue of {self.name}"
        try:
            check_size(notification, self.settings.send.max_bytes)
        except InvalidNotification as error:
            return str(error)
        return self.providers.problem(notification)

    # Reserve a provider, and claim the notification.

    def _reserve(
        self, envelope: Envelope, on_trial: bool
    ) -> Reservation | PermanentFailure | Postponed:
        """Waits for a provider, or says why it must not be sent, or not now.

        Raises ``Requeue`` where the worker stops, ``PauseQueue`` where the whole channel has no
        provider, and ``LedgerUnavailable``.
        """
        notification = envelope.notification
        if notification.expired(self.now()):
            return EXPIRED
        wait = self.providers.throttled(notification)
        if wait > 0:
            return Postponed(seconds=wait, reason="throttled")
        with self.metrics.turn_seconds.labels(*envelope.queue).time():
            while True:
                try:
                    return self.providers.reserve(
                        notification, pinned=envelope.provider, on_trial=on_trial
                    )
                except ReceiverBusy as busy:
                    age = (self.now() - envelope.first_queued).total_seconds()
                    policy = self.settings.policy(notification.priority)
                    if age + busy.seconds > policy.give_up_after:
                        return PermanentFailure(Reason.RETRIES_EXHAUSTED, f"last: {busy}")
                    return Postponed(seconds=busy.seconds, reason=str(busy))
                except Suppressed:
                    block = self._suppressions.get(notification.channel, notification.recipient)
                except NoProvider as error:
                    block = self._suppressions.get(notification.channel, notification.recipient)
                    if block is None:
                        if self.pause(0):
                            raise Requeue(str(error)) from error
                        if error.everywhere:
                            raise PauseQueue(str(error)) from error
                        return Postponed(seconds=_NO_PROVIDER, reason="no provider")
                # Without one, the suppression was removed meanwhile.
                if block is not None:
                    return self._suppressed(notification, block)

    def _claim(
        self, envelope: Envelope, redelivered: bool, reserved: Reservation | PermanentFailure
    ) -> tuple[Claim, Suppression | None]:
        """The right to send, and why its recipient gets nothing all the same, if so.

        Only what is asked together with the claim is recent enough.
        """
        if not isinstance(reserved, Reservation):
            return self.ledger.claim(
                envelope, secrets.token_hex(8), self.terms, redelivered=redelivered, provider=""
            ), None
        blocked = self._suppressions.get_command(
            envelope.notification.channel, envelope.notification.recipient
        )
        try:
            claim = self.ledger.claim(
                envelope,
                secrets.token_hex(8),
                self.terms,
                redelivered=redelivered,
                provider=reserved.name,
                commands=[blocked],
            )
        except LedgerUnavailable:
            self.providers.release(reserved)
            raise
        return claim, blocked.reply

    def _release(self, reserved: Reservation | PermanentFailure) -> None:
        if isinstance(reserved, Reservation):
            self.providers.release(reserved)

    def _without_sending(self, envelope: Envelope, claim: Claim) -> str:
        """What to do with a message where the ledger knows better."""
        refused = type(claim).__name__.lower()
        self.metrics.claims_refused.labels(*envelope.queue, refused).inc()
        if isinstance(claim, Unpublished):
            envelope, step = _as_claimed(envelope, claim), claim.step
            self._outbox.publish(envelope, step)
            self._log.step("step repeated", envelope, outcome=step.do, reason=step.reason)
            return step.do
        if isinstance(claim, Conflict):
            return self.archive(envelope, Reason.CONFLICT, "the id is known with other content")
        if isinstance(claim, Busy):
            # Then the other's lease has ended, and its outcome is known, or not.
            return self._postpone(envelope, Postponed(seconds=claim.seconds, reason="busy"))
        self._log.step("skipped", envelope, outcome="duplicate")
        return "skipped"

    def _check_lease(
        self,
        notification: Notification,
        claim: Claimed,
        reserved: Reservation | PermanentFailure,
        asked: float,
    ) -> None:
        """A process that was stopped meanwhile must not send when its claim may be another's."""
        send = self.settings.send
        if time.monotonic() - asked > send.lease - send.deadline:
            self._release(reserved)
            self._outbox.until_done(lambda: self.ledger.release(notification.id, claim))
            raise Requeue("the lease was too short for a send")

    # Send it, through one provider or the next.

    def _attempt(
        self, envelope: Envelope, claim: Claimed, reserved: Reservation | PermanentFailure
    ) -> Attempt:
        """Hands it to the provider; what must not be sent ends without one."""
        notification, started, begun = envelope.notification, self.now(), time.monotonic()
        if isinstance(reserved, Reservation) and notification.expired(started):
            self.providers.release(reserved)  # it was long in coming
            reserved = EXPIRED
        if not isinstance(reserved, Reservation):
            return Attempt(reserved, _attempt_record(claim, reserved, started, "", 0.0))
        outcome = self._sends.send(
            reserved.provider, notification, claim.owner, self.settings.send.deadline
        )
        seconds = time.monotonic() - begun
        record = _attempt_record(claim, outcome, started, reserved.name, seconds)
        finished = self.providers.finish(reserved, outcome, seconds)
        learnt = self._outbox.until_done(lambda: self._learn(notification, outcome, reserved.name))
        return Attempt(outcome, record, (*finished, *learnt))

    def _another_provider(
        self, envelope: Envelope, outcome: Outcome, tried: Collection[str]
    ) -> Reservation | None:
        """Where this one is at fault, and surely has nothing."""
        elsewhere = isinstance(outcome, TemporaryFailure) and outcome.at_provider
        if not elsewhere or envelope.provider in tried or self.pause(0):
            return None
        with suppress(LedgerUnavailable):
            return self.providers.reserve_another(envelope.notification, tried)
        return None

    def _fail_over(
        self, envelope: Envelope, claim: Claimed, failed: Attempt, another: Reservation
    ) -> None:
        """Records that one provider failed, and that another has it now; renews the lease."""
        self._log.attempt(envelope, failed.record, None)
        notification, asked = envelope.notification, time.monotonic()
        try:
            still_ours = self._outbox.until_done(
                lambda: self.ledger.fail_over(
                    notification.id,
                    claim,
                    failed=failed.record,
                    provider=another.name,
                    terms=self.terms,
                    commands=failed.commands,
                )
            )
            if not still_ours:
                raise Requeue("the lease ended before the next provider had it")
        except Requeue:
            self.providers.release(another)
            raise
        self._check_lease(notification, claim, another, asked)

    # Decide what follows, and record it.

    def _next_step(self, envelope: Envelope, outcome: Outcome, provider: str) -> NextStep | None:
        """None after a delivery."""
        notification = envelope.notification
        decision = decide(
            outcome,
            attempt=max(1, envelope.attempt - envelope.rate_limited),
            refusals=envelope.refusals,
            first_queued=envelope.first_queued,
            expires_at=notification.expires_at,
            policy=self.settings.policy(notification.priority),
            now=self.now(),
            random=self._draw(),
        )
        if isinstance(decision, Delivered):
            return None
        if isinstance(decision, Dead):
            return NextStep(do="dead", reason=decision.reason, detail=decision.detail)
        return NextStep(
            do="delay",
            seconds=delay_for(decision.seconds, self._retry_delays),
            # No other provider could tell that it has it already.
            provider=provider if isinstance(outcome, UnknownOutcome) else envelope.provider,
            rate_limited=envelope.rate_limited + decision.rate_limited,
            refusals=envelope.refusals + 1 if decision.rate_limited else 0,
        )

    def _record(
        self, notification: Notification, claim: Claimed, attempt: Attempt, step: NextStep | None
    ) -> Sequence[dict[str, Any]] | None:
        """Writes an outcome, and what it needs next as unpublished, in one atomic step.

        Returns all attempts where they are to be archived; None where the claim was no longer
        ours. Raises ``LedgerUnavailable``; then it is to be repeated.
        """
        id, retention = notification.id, self.settings.send.retention
        if step is None:
            assert isinstance(attempt.outcome, Receipt)
            ours = self.ledger.record_sent(
                id,
                claim,
                digest=notification.digest,
                receipt=attempt.outcome,
                retention=retention,
                commands=attempt.commands,
            )
            return () if ours else None
        attempts = self.ledger.attempts_command(id) if step.do == "dead" else None
        ours = self.ledger.record_next_step(
            id,
            claim,
            attempt=attempt.record,
            step=step,
            retention=retention,
            commands=attempt.commands if attempts is None else (*attempt.commands, attempts),
        )
        if not ours:
            return None
        return () if attempts is None else attempts.reply

    def _postpone(self, envelope: Envelope, postponed: Postponed) -> str:
        self._outbox.delay(envelope, delay_for(postponed.seconds, self._retry_delays))
        self._log.step("skipped", envelope, outcome=postponed.reason)
        return postponed.reason

    def archive(self, envelope: Envelope, reason: Reason, detail: str) -> str:
        """Sends it to the archive without an attempt, confirmed."""
        self._outbox.dead_letter(envelope, reason, detail, ())
        self._log.step("archived", envelope, outcome="dead", reason=reason, detail=detail)
        return "dead"

    # Recipients that get nothing more, and who has to know of it.

    def _suppressed(self, notification: Notification, block: Suppression) -> PermanentFailure:
        self._publish_report(notification, self._suppressions.report(block))
        return block.failure

    def _learn(
        self, notification: Notification, outcome: Outcome, provider: str
    ) -> Sequence[Command[Any]]:
        """Takes note of recipients that must get nothing more. Raises ``LedgerUnavailable``.

        What there is to say of a success is returned, for the pipeline of the next step.
        """
        if isinstance(outcome, Receipt):
            return self._suppressions.success_commands(notification)
        if new := self._suppressions.record_failure(notification, outcome, provider):
            self._suppressed(notification, new)
        return ()

    def _publish_report(self, about: Notification, report: Notification | None) -> None:
        """Where that fails, the next message for the recipient does it."""
        if report is None:
            return
        now = self.now()
        message = encode(Envelope(notification=report, first_queued=now), now=now)
        try:
            self._publisher.publish(*direct_to_queue(message))
        except (Unavailable, PublishError) as error:
            log.warning("report not published", extra=event(id=report.id, error=str(error)))
        else:
            self._suppressions.mark_reported(about.channel, about.recipient)

    # What the worker asks.

    def adopt(self, settings: ChannelSettings) -> None:
        """Goes on with these: retries, throttle, and what limits the same providers."""
        self.settings = settings
        self.providers.adopt(settings)

    @property
    def sending(self) -> Mapping[str, float]:
        """The sends under way: for each, when its deadline passes (monotonic)."""
        return self._sends.under_way

    @property
    def holding(self) -> int:
        """How many threads wait because what they decided cannot be made durable."""
        return self._outbox.waiting

    @contextmanager
    def busy(self) -> Iterator[None]:
        """While a message is handled, here or in a process of its own."""
        with self._lock:
            self.handling += 1
            self.taken += 1
        try:
            yield
        finally:
            with self._lock:
                self.handling -= 1


def _attempt_record(
    claim: Claimed, outcome: Outcome, started: datetime, provider: str, seconds: float
) -> AttemptRecord:
    failure = outcome if isinstance(outcome, DeliveryFailure) else None
    return AttemptRecord(
        generation=claim.generation,
        attempt=claim.attempt,
        at=started.isoformat(timespec="milliseconds"),
        provider=provider,
        outcome=failure.kind if failure else "sent",
        reason=failure.reason if failure else "",
        detail=failure.detail if failure else "",
        code=outcome.code,
        ms=round(seconds * 1000),
        answer=failure.answer if failure else "",
    )


def _as_claimed(envelope: Envelope, claim: Claimed | Unpublished) -> Envelope:
    """The envelope of the attempt that the ledger has."""
    if (envelope.generation, envelope.attempt) == (claim.generation, claim.attempt):
        return envelope
    changes = {"generation": claim.generation, "attempt": claim.attempt}
    if envelope.generation != claim.generation:
        changes |= {"rate_limited": 0, "refusals": 0}
    return envelope.evolve(**changes)
