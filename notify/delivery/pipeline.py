"""How a notification is delivered: reserve, claim, send, decide, record. Read ``deliver`` first.

A message is acknowledged only when its next step is durable: either the ledger has recorded it as
sent, or RabbitMQ has confirmed its retry or its dead letter. RabbitMQ therefore delivers each
message at least once, and the claim in the ledger keeps a redelivery from being sent again.

In a worker each delivery is a greenlet, which parks wherever this code waits: see ``notify.loop``.
"""

import logging
import random
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from typing import Any, Final, NamedTuple, TypeVar

from notify.broker import Publisher
from notify.config import ChannelSettings, EmailSettings
from notify.config.senders import SenderList
from notify.core.message import Envelope
from notify.core.notification import PRIORITIES, Notification, check_size
from notify.core.outcomes import (
    OUTAGE_DELAY,
    CannotSend,
    Dead,
    Delivered,
    DeliveryFailure,
    Outcome,
    PermanentFailure,
    Reason,
    Receipt,
    Skipped,
    UnknownOutcome,
    decide,
    delay_for,
    overall_outcome,
)
from notify.core.record import State
from notify.core.runs import UNTIL_LABEL
from notify.delivery.copies import Copies
from notify.delivery.outbox import Outbox
from notify.delivery.preferences import PreferenceCheck
from notify.delivery.providers import NoProvider, Providers
from notify.delivery.receivers import ReceiverBusy, Suppressed
from notify.delivery.reservation import Reservation
from notify.errors import InvalidNotification, LedgerUnavailable, PublishError, Unavailable
from notify.ledger import AttemptRecord, Command, NextStep
from notify.ledger.consent.suppressions import Suppression, SuppressionList
from notify.ledger.ledger import (
    AwaitingConsent,
    Busy,
    Claim,
    Claimed,
    ClaimTerms,
    Conflict,
    Ledger,
    Unpublished,
)
from notify.loop import caller_id, in_thread
from notify.recipients import mask
from notify.telemetry.logs import event, recurring
from notify.telemetry.metrics import WorkerMetrics, reason_label

log = logging.getLogger("notify.deliver")

_T = TypeVar("_T")
EXPIRED: Final = PermanentFailure(Reason.EXPIRED, "expires_at passed before it was sent")
# The delay for a notification whose providers are down while the channel's other providers work.
_NO_PROVIDER_DELAY: Final = 30.0
# How long we keep trying to store an outcome in Redis and RabbitMQ. It must be less than RabbitMQ's
# consumer timeout of 30 minutes, which would close the AMQP channel and requeue all its messages.
_DURABLE_TIMEOUT: Final = 1200.0
_DURABLE_TIMEOUT_WHEN_STOPPING: Final = 5.0
_LONGEST_PAUSE: Final = 15.0
# While consent is being restored, a delivery holds its message so long before it postpones it. A
# backlog then stays in its queue, instead of circling through the delay queue.
_CONSENT_HOLD: Final = 5.0
_CONSENT_POLL: Final = 0.25


class Requeue(Exception):
    """The message must go back to its queue, because its next step is not durable."""


class PauseQueue(Requeue):
    """The message must be requeued, and its queue must pause until sending is possible again."""


class Postponed(NamedTuple):
    """The message goes to a delay queue unchanged, which does not count as an attempt."""

    seconds: float
    reason: str


class Attempt(NamedTuple):
    """The outcome at one provider. ``commands`` share the round trip of the next ledger write."""

    outcome: Outcome
    started: datetime
    provider: str = ""
    ms: int = 0
    commands: Sequence[Command[Any]] = ()


class Pipeline:
    """Delivers the notifications from one queue of the channel ``name``. Thread-safe.

    ``retry_delays`` are the delay queues' delays, in seconds. ``pause(seconds)`` waits, and returns
    whether the worker is stopping. ``draw`` returns a random number in [0, 1), for jitter.
    """

    def __init__(
        self,
        name: str,
        settings: ChannelSettings,
        *,
        ledger: Ledger,
        providers: Providers,
        suppressions: SuppressionList,
        preferences: PreferenceCheck,
        publisher: Publisher,
        metrics: WorkerMetrics,
        retry_delays: Sequence[int],
        pause: Callable[[float], bool],
        now: Callable[[], datetime] = lambda: datetime.now(UTC),
        draw: Callable[[], float] = random.random,
    ) -> None:
        self.name = name
        self.ledger = ledger
        self.providers = providers
        self.metrics = metrics
        self.pause = pause
        self.now = now
        self.holding: set[int] = set()
        """The deliveries that hold a message because its next step cannot be made durable."""
        self._suppressions = suppressions
        self._preferences = preferences
        self._retry_delays = retry_delays
        short_delays = [each for each in retry_delays if each <= OUTAGE_DELAY]
        self._outage_delay = max(short_delays, default=retry_delays[0])
        self._draw = draw
        # Unlike ``secrets``, this makes no system call; unlike ``random``, nobody else can seed it.
        self._owners = random.Random()
        self._outbox = Outbox(ledger, publisher, now, self._until_durable)
        self.adopt(settings)

    def deliver(
        self, envelope: Envelope, *, redelivered: bool = False, on_trial: bool = False
    ) -> str:
        """Processes one message, and returns the kind of outcome once the next step is durable.

        Raises ``Requeue`` if the message must go back to its queue. ``redelivered`` means that
        RabbitMQ has delivered the message before. ``on_trial`` means that it was fetched from a
        paused queue to probe a provider, and should wait until one is available.
        """
        notification = envelope.notification
        if problem := self._problem(notification):
            return self.archive(envelope, Reason.INVALID, problem)
        copies = Copies(notification, self._suppressions) if notification.has_copies else None
        self._hold_for_consent(notification)

        try:
            reserved = self._reserve(envelope, on_trial)  # routing, limits, breaker; may wait
            if isinstance(reserved, Postponed):
                return self.postpone(envelope, reserved)
            lookups = copies.lookups if copies else ()
            claim, reserved = self._claim(envelope, reserved, redelivered, lookups)
        except LedgerUnavailable as error:
            raise PauseQueue(str(error)) from error
        if not isinstance(claim, Claimed):  # duplicate, in flight, conflict, unpublished
            self._release(reserved)
            return self._without_sending(envelope, claim)
        envelope = as_claimed(envelope, claim)

        attempts = [self._send(envelope, reserved, copies)]
        while another := self._another_provider(envelope, attempts):
            self._fail_over(envelope, claim, attempts[-1], another)  # renews the lease
            attempts.append(self._send(envelope, another, copies))

        step = self._decide(envelope, attempts)  # None if sent or skipped
        if step and _expires_with_its_step(envelope, attempts[-1], step):
            attempts[-1], step = _as_skipped(attempts[-1]), None
        result = self._log_attempt(envelope, attempts[-1], step)
        history = self._record(envelope, claim, attempts[-1], step)  # one atomic write
        if step is not None:
            self._outbox.publish(envelope, step, history)  # confirmed, then marked in the ledger
        return result

    def archive(self, envelope: Envelope, reason: Reason, detail: str) -> str:
        """Publishes the message as a dead letter, without an attempt."""
        self._outbox.dead_letter(envelope, reason, detail, ())
        self._log("archived", envelope, outcome="dead", reason=reason, detail=detail)
        return "dead"

    def adopt(self, settings: ChannelSettings) -> None:
        """Applies the channel's settings, at start-up and after a reload."""
        self.settings = settings
        self._senders = settings.senders if isinstance(settings, EmailSettings) else SenderList()
        resending = tuple(each.name for each in settings.providers if each.may_resend)
        self.terms = ClaimTerms(
            lease=settings.send.lease,
            retention=settings.send.retention,
            resend_unknown=settings.send.unknown == "resend",
            resend_only=resending if any(p.is_email_api for p in settings.providers) else None,
            first_delay=self._retry_delays[0],
        )
        self._policies = {priority: settings.policy(priority) for priority in PRIORITIES}
        self.providers.adopt(settings)

    # Reserve a provider. A notification that must not be sent gets a ``PermanentFailure`` in place
    # of the reservation: it is claimed and recorded like any other, with that as its outcome.

    def _problem(self, notification: Notification) -> str | None:
        """Returns the reason why the notification can never be sent, or None."""
        if notification.channel != self.name:
            return f"channel: {notification.channel} on a queue of {self.name}"
        try:
            check_size(notification, self.settings.send.max_bytes)
        except InvalidNotification as error:
            return str(error)
        if notification.sender and (problem := self._senders.problem(notification.sender)):
            return f"sender: {problem}"
        return self.providers.problem(notification)

    def _hold_for_consent(self, notification: Notification) -> None:
        """Waits for a short while if the claim is known to end in ``AwaitingConsent``."""
        if self.ledger.consent.waiting and notification.priority != "urgent":
            for _ in range(round(_CONSENT_HOLD / _CONSENT_POLL)):
                if self.pause(_CONSENT_POLL) or not self.ledger.consent.waiting:
                    return

    def _reserve(
        self, envelope: Envelope, on_trial: bool
    ) -> Reservation | PermanentFailure | Postponed:
        """Waits for a provider. Raises ``PauseQueue`` if none of the channel's is available."""
        notification = envelope.notification
        if cancellation := self.ledger.known_cancellation(envelope):
            return PermanentFailure(Reason.CANCELLED, str(cancellation))
        if notification.expired(self.now()):
            return EXPIRED
        if wait := self.providers.throttled(notification):
            seconds = max(wait, delay_for(wait, self._retry_delays))
            self.ledger.holds.note(envelope, self.now(), seconds)
            return Postponed(wait, "throttled")
        with self.metrics.turn_seconds.labels(*envelope.queue).time():
            while True:
                try:
                    return self.providers.reserve(
                        notification, pinned=envelope.provider, on_trial=on_trial
                    )
                except CannotSend as failure:
                    return failure
                except ReceiverBusy as busy:
                    age = (self.now() - envelope.first_queued).total_seconds()
                    if age + busy.seconds > self._policies[notification.priority].give_up_after:
                        return PermanentFailure(Reason.RETRIES_EXHAUSTED, f"last: {busy}")
                    return Postponed(busy.seconds, str(busy))
                except (Suppressed, NoProvider) as error:
                    found = self._suppressions.stopping(notification)
                    if found is not None:
                        self._report(notification, found)
                        return found.failure
                    if isinstance(error, Suppressed):
                        continue  # the suppression has just been removed
                    if self.pause(0):
                        raise Requeue(str(error)) from error
                    if error.everywhere:
                        raise PauseQueue(str(error)) from error
                    return Postponed(_NO_PROVIDER_DELAY, "no provider")

    def _release(self, reserved: Reservation | PermanentFailure) -> None:
        if isinstance(reserved, Reservation):
            self.providers.release(reserved)

    def postpone(self, envelope: Envelope, postponed: Postponed) -> str:
        """Publishes the message to a delay queue. Raises ``Requeue``."""
        self._outbox.delay(envelope, delay_for(postponed.seconds, self._retry_delays))
        self._log("skipped", envelope, outcome=postponed.reason)
        return postponed.reason

    # Claim the notification.

    def _claim(
        self,
        envelope: Envelope,
        reserved: Reservation | PermanentFailure,
        redelivered: bool,
        lookups: Sequence[Command[Any]],
    ) -> tuple[Claim, Reservation | PermanentFailure]:
        """Claims the right to send. A reason not to send replaces the reservation."""
        notification, claimed_at = envelope.notification, time.monotonic()
        # The recipient may have been suppressed during a long reservation, so check with the claim.
        lookup = self._suppressions.get_command(
            notification.channel, notification.recipient, notification
        )
        commands: list[Command[Any]] = [lookup, *lookups]
        if person := self._preferences.lookup(notification):
            commands.append(person)
        try:
            claim = self.ledger.claim(
                envelope,
                f"{self._owners.getrandbits(64):016x}",
                self.terms,
                redelivered=redelivered,
                provider=reserved.name if isinstance(reserved, Reservation) else "",
                commands=commands,
                may_wait=notification.priority != "urgent",
            )
        except LedgerUnavailable:
            self._release(reserved)
            raise
        if isinstance(claim, Claimed):
            # This comes first, so that no dead letter keeps the content of an erased person.
            if person and (skipped := self._preferences.objection(notification, person.reply)):
                self._release(reserved)
                reserved = skipped
            elif claim.cancelled:
                self._release(reserved)
                reserved = PermanentFailure(Reason.CANCELLED, claim.cancelled)
            elif isinstance(reserved, Reservation) and (suppression := lookup.reply):
                self._release(reserved)
                self._until_durable(lambda: self._report(notification, suppression))
                reserved = suppression.failure
            self._check_lease(notification.id, claim, reserved, claimed_at)
        return claim, reserved

    def _check_lease(
        self, id: str, claim: Claimed, reserved: Reservation | PermanentFailure, since: float
    ) -> None:
        """Requeues if the lease could expire during the send, as when the process was suspended."""
        if time.monotonic() - since > self.terms.lease - self.settings.send.deadline:
            self._release(reserved)
            self._until_durable(lambda: self.ledger.release(id, claim))
            raise Requeue("the lease was too short for a send")

    def _without_sending(self, envelope: Envelope, claim: Claim) -> str:
        """Handles a message whose claim the ledger has refused."""
        if isinstance(claim, AwaitingConsent):
            return self.postpone(envelope, Postponed(_CONSENT_HOLD, "awaiting consent"))
        self.metrics.claims_refused.labels(*envelope.queue, type(claim).__name__.lower()).inc()
        if isinstance(claim, Unpublished):
            envelope, step = as_claimed(envelope, claim), claim.step
            self._outbox.publish(envelope, step)
            self._log("step repeated", envelope, outcome=step.do, reason=step.reason)
            return step.do
        if isinstance(claim, Conflict):
            return self.archive(envelope, Reason.CONFLICT, "the id is known with other content")
        if isinstance(claim, Busy):  # try again when the other worker's lease has expired
            return self.postpone(envelope, Postponed(claim.seconds, "busy"))
        self._log("skipped", envelope, outcome="duplicate")
        return "skipped"

    # Send the notification, and fail over to another provider if that is safe.

    def _send(
        self, envelope: Envelope, reserved: Reservation | PermanentFailure, copies: Copies | None
    ) -> Attempt:
        """Sends, and reports the outcome to the provider's limits and the suppression list."""
        notification = envelope.notification
        started, begun = self.now(), time.monotonic()
        if not isinstance(reserved, Reservation):
            return Attempt(reserved, started)
        if notification.expired(started):  # it expired while waiting for a provider
            self.providers.release(reserved)
            return Attempt(EXPIRED, started)
        provider = reserved.name
        outgoing = copies.remaining() if copies else notification
        outcome = self.providers.send(reserved, outgoing, envelope.generation)
        seconds = time.monotonic() - begun
        commands = self.providers.finish(reserved, outcome, seconds)
        if copies:
            outcome, suppressing = copies.conclude(outcome)
            commands = (*commands, *suppressing)
        if isinstance(outcome, Receipt):
            commands = (*commands, *self._suppressions.success_commands(notification))
        else:
            record = partial(self._suppressions.record_failure, notification, outcome, provider)
            self._until_durable(lambda: self._report(notification, record()))
        return Attempt(outcome, started, provider, round(seconds * 1000), commands)

    def _report(self, notification: Notification, suppression: Suppression | None) -> None:
        """Reports a disabled endpoint once. After a failure, its next notification tries again."""
        report = self._suppressions.report(suppression) if suppression else None
        if report is not None and self._outbox.try_report(report):
            self._suppressions.mark_reported(notification.channel, notification.recipient)

    def _another_provider(self, envelope: Envelope, attempts: list[Attempt]) -> Reservation | None:
        """Reserves another provider, if the last one failed and certainly did not send."""
        outcome, tried = attempts[-1].outcome, {attempt.provider for attempt in attempts}
        fails_over = isinstance(outcome, DeliveryFailure) and outcome.fails_over
        # Never leave a provider that may have accepted an earlier attempt (``envelope.provider``).
        if fails_over and envelope.provider not in tried and not self.pause(0):
            with suppress(LedgerUnavailable):
                return self.providers.reserve_another(
                    envelope.notification, tried, pinned=envelope.provider
                )
        return None

    def _fail_over(
        self, envelope: Envelope, claim: Claimed, failed: Attempt, another: Reservation
    ) -> None:
        """Records the failed attempt and the next provider in the ledger."""
        self._log_attempt(envelope, failed, None)
        id, renewed_at = envelope.notification.id, time.monotonic()
        entry = history_entry(claim, failed)
        write = partial(self.ledger.fail_over, failed=entry, provider=another.name)
        try:
            if not self._until_durable(
                lambda: write(id, claim, self.terms, commands=failed.commands)
            ):
                raise Requeue("the lease ended before the next provider had it")
        except Requeue:
            self.providers.release(another)
            raise
        self._check_lease(id, claim, another, renewed_at)

    # Decide on the next step, and record it.

    def _decide(self, envelope: Envelope, attempts: list[Attempt]) -> NextStep | None:
        last = attempts[-1]
        outcome = self._overall_outcome(envelope, attempts)
        if isinstance(outcome, Skipped):
            return None
        policy = self._policies[envelope.notification.priority]
        if self.terms.resend_only is not None and last.provider not in self.terms.resend_only:
            policy = replace(policy, resend_unknown=False)
        decision = decide(
            outcome,
            attempt=max(1, envelope.attempt - envelope.rate_limited),
            refusals=envelope.refusals,
            first_queued=envelope.first_queued,
            expires_at=envelope.notification.expires_at,
            policy=policy,
            now=self.now(),
            random=self._draw(),
            outage_delay=self._outage_delay if self.providers.is_shared(last.provider) else None,
        )
        if isinstance(decision, Delivered):
            return None
        if isinstance(decision, Dead):
            return NextStep(do="dead", reason=decision.reason, detail=decision.detail)
        return NextStep(
            do="delay",
            seconds=delay_for(decision.seconds, self._retry_delays),
            # After an unknown outcome, only the same provider can recognise a duplicate.
            provider=last.provider if isinstance(outcome, UnknownOutcome) else envelope.provider,
            rate_limited=envelope.rate_limited + (decision.rate_limited or decision.early),
            refusals=envelope.refusals + 1 if decision.rate_limited else 0,
        )

    def _overall_outcome(self, envelope: Envelope, attempts: list[Attempt]) -> Outcome:
        last = attempts[-1]
        if not last.provider or isinstance(last.outcome, Receipt):
            return last.outcome
        outcomes = {attempt.provider: attempt.outcome for attempt in attempts}
        if not isinstance(last.outcome, CannotSend):
            return overall_outcome(outcomes, untried=False)
        if last.provider == envelope.provider:  # it may have sent an earlier attempt
            return last.outcome
        untried = self.providers.untried(envelope.notification, outcomes, pinned=envelope.provider)
        return overall_outcome(outcomes, untried=bool(untried))

    def _record(
        self, envelope: Envelope, claim: Claimed, attempt: Attempt, step: NextStep | None
    ) -> Sequence[dict[str, Any]]:
        """Writes the outcome with its next step. Returns the history if a dead letter needs it."""
        notification = envelope.notification
        ledger, id, retention = self.ledger, notification.id, self.terms.retention
        if isinstance(attempt.outcome, Skipped):
            entries = [history_entry(claim, attempt)]
            write = partial(ledger.record_closed, state=State.SKIPPED, history=entries)
        elif step is None:
            assert isinstance(attempt.outcome, Receipt)
            write = partial(
                ledger.record_sent, content_hash=notification.digest, receipt=attempt.outcome
            )
        else:
            entry = history_entry(claim, attempt)
            write = partial(ledger.record_next_step, attempt=entry, step=step)
        history = ledger.attempts_command(id) if step and step.do == "dead" else None
        commands = (*attempt.commands, history) if history else attempt.commands
        if not self._until_durable(
            lambda: write(id, claim, retention=retention, envelope=envelope, commands=commands)
        ):
            raise Requeue("the lease ended before the outcome was written")
        return history.reply if history else ()

    def _until_durable(self, write: Callable[[], _T]) -> _T:
        """Retries a write to Redis or RabbitMQ with backoff. Raises ``Requeue`` on giving up."""
        pause, give_up = 0.5, time.monotonic() + _DURABLE_TIMEOUT
        try:
            while True:
                try:
                    return write()
                except (Unavailable, PublishError) as error:
                    self.holding.add(caller_id())
                    log.error(
                        "step not durable yet", extra=recurring(error=str(error), pause=pause)
                    )
                    if time.monotonic() > give_up:
                        raise Requeue(str(error)) from error
                    if self.pause(pause):
                        give_up = min(give_up, time.monotonic() + _DURABLE_TIMEOUT_WHEN_STOPPING)
                        in_thread(time.sleep, min(pause, 1.0))  # ``self.pause`` no longer waits
                    pause = min(pause * 2, _LONGEST_PAUSE)
        finally:
            self.holding.discard(caller_id())

    # Each step is counted and logged, with the recipient masked and without content.

    def _log_attempt(self, envelope: Envelope, attempt: Attempt, step: NextStep | None) -> str:
        """Counts and logs an attempt, and returns its kind of outcome."""
        metrics, queue, outcome = self.metrics, envelope.queue, attempt.outcome
        if isinstance(outcome, Receipt):
            name, kind, reason = "delivered", "sent", ""
            waited = (self.now() - envelope.first_queued).total_seconds()
            metrics.delivery_seconds.labels(*queue).observe(max(0.0, waited))
        elif isinstance(outcome, Skipped):
            name, kind, reason = "closed", outcome.kind, outcome.reason
        else:
            name = {"delay": "retry", "dead": "dead"}[step.do] if step else "next provider"
            kind, reason = outcome.kind, outcome.reason
        metrics.attempts.labels(*queue, attempt.provider, kind, reason).inc()
        metrics.attempt_seconds.labels(self.name, attempt.provider).observe(attempt.ms / 1000)
        self._log(
            name,
            envelope,
            provider=attempt.provider,
            outcome=kind,
            reason=reason,
            code=outcome.code,
            ms=attempt.ms,
            retry_in=step.seconds if step and step.seconds else None,
            dead_reason=step.reason if step else None,
        )
        return kind

    def _log(self, name: str, envelope: Envelope, **fields: Any) -> None:
        notification = envelope.notification
        reason = reason_label(fields.get("dead_reason") or fields.get("reason"))
        self.metrics.notifications.labels(*envelope.queue, name, reason).inc()
        extra = event(
            id=notification.id,
            channel=notification.channel,
            priority=notification.priority,
            recipient=mask(notification.recipient),
            generation=envelope.generation,
            attempt=envelope.attempt,
            **fields,
        )
        log.info(name, extra=extra)


def _expires_with_its_step(envelope: Envelope, attempt: Attempt, step: NextStep) -> bool:
    """Whether a run's message has expired because its step is over, and certainly was not sent.

    The run's next step takes its place, so it needs no dead letter.
    """
    watched = step.reason == Reason.EXPIRED and UNTIL_LABEL in envelope.notification.labels
    return watched and not envelope.provider and not isinstance(attempt.outcome, UnknownOutcome)


def _as_skipped(attempt: Attempt) -> Attempt:
    failure = attempt.outcome
    assert isinstance(failure, DeliveryFailure)
    last = "" if failure is EXPIRED else f"; last: {failure.reason}"
    detail = f"not sent before its step ended{last}"
    skipped = Skipped(Reason.EXPIRED, detail, code=failure.code, answer=failure.answer)
    return attempt._replace(outcome=skipped)


def history_entry(claim: Claimed, attempt: Attempt) -> AttemptRecord:
    failure = attempt.outcome
    assert isinstance(failure, DeliveryFailure)
    return AttemptRecord(
        generation=claim.generation,
        attempt=claim.attempt,
        at=attempt.started.isoformat(timespec="milliseconds"),
        provider=attempt.provider,
        outcome=failure.kind,
        reason=failure.reason,
        detail=failure.detail,
        code=failure.code,
        ms=attempt.ms,
        answer=failure.answer,
    )


def as_claimed(envelope: Envelope, claim: Claimed | Unpublished) -> Envelope:
    """Returns the envelope with the ledger's generation and attempt, which may differ."""
    if (envelope.generation, envelope.attempt) == (claim.generation, claim.attempt):
        return envelope
    changes = {"generation": claim.generation, "attempt": claim.attempt}
    if envelope.generation != claim.generation:
        changes |= {"rate_limited": 0, "refusals": 0}
    return envelope.evolve(**changes)
