"""The outcome of an attempt to deliver, and the decision that follows from it.

A provider returns ``Accepted`` or raises a ``DeliveryFailure``. Each failure has a ``Reason`` from
a closed set, which is also the metric label, the archive's filter and the runbook's heading.
``decide`` turns the outcome into ``Done``, ``Retry`` or ``Dead``, which gives the notification up
as a dead letter. It does no I/O: time and randomness are arguments.

A failure also says whether another provider may be tried, and whether it counts for the provider's
circuit breaker, which pauses a provider that keeps failing.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from enum import StrEnum
from typing import Final, Self

from notify.core.copies import COPIES_SENT, SOME_COPIES_SENT, LeftOut


class Reason(StrEnum):
    """Why an attempt failed, or why a notification is dead."""

    # An attempt failed and may succeed later.
    CONNECTION_FAILED = "connection_failed"
    PROVIDER_BUSY = "provider_busy"
    PROVIDER_ERROR = "provider_error"
    PROVIDER_DENIED = "provider_denied"  # Our login, account or server was rejected.
    PROVIDER_REFUSED = "provider_refused"  # Often a sender or template is not approved.
    GREYLISTED = "greylisted"  # The mail server asks us to try again later.
    TLS_FAILED = "tls_failed"
    TLS_EXPIRED = "tls_expired"
    TLS_WRONG_HOST = "tls_wrong_host"
    TLS_UNTRUSTED = "tls_untrusted"
    RECIPIENT_UNAVAILABLE = "recipient_unavailable"  # For example, the mailbox is full.
    # An attempt failed and will not succeed.
    REFUSED = "refused"  # The provider refused its content, format or sender.
    RECIPIENT_REFUSED = "recipient_refused"
    ENDPOINT_GONE = "endpoint_gone"
    REDIRECTED = "redirected"
    ADDRESS_FORBIDDEN = "address_forbidden"  # Webhooks may not reach this address or port.
    UNSUPPORTED = "unsupported"  # No provider can send it, as for its country or size.
    # Nobody knows whether it arrived.
    CONNECTION_LOST = "connection_lost"
    DEADLINE_PASSED = "deadline_passed"  # The provider did not respond in time.
    WORKER_DIED = "worker_died"
    LEDGER_LOST = "ledger_lost"  # Redis may have lost the record of an attempt.
    # Why a notification is dead although no provider refused it.
    RETRIES_EXHAUSTED = "retries_exhausted"
    EXPIRED = "expired"
    CANCELLED = "cancelled"
    CONFLICT = "conflict"  # Its id was used before for other content.
    UNKNOWN_OUTCOME = "unknown_outcome"  # It may have arrived, so it is not retried.
    INTERNAL_ERROR = "internal_error"
    SUPPRESSED = "suppressed"  # The recipient has opted out or does not exist.
    ENDPOINT_DISABLED = "endpoint_disabled"
    INVALID = "invalid"
    UNPARSEABLE = "unparseable"
    UNROUTABLE = "unroutable"  # Its queue was missing.
    DELIVERY_LIMIT = "delivery_limit"  # RabbitMQ has redelivered it too often.
    POISON = "poison"  # Workers have crashed more than once while handling it.
    UNREACHABLE = "unreachable"  # The person has no usable address.
    CAPPED = "capped"  # A limit on messages to its country, prefix or recipient was reached.
    LOST = "lost"  # It was lost with a server's data before it was sent.
    # Why a notification to a person was skipped.
    OPTED_OUT = "opted_out"
    ERASED = "erased"
    TENANT_DELETED = "tenant_deleted"
    LEFT_TOPIC = "left_topic"  # The person has left the topics to which it was broadcast.
    ALREADY_READ = "already_read"
    ALREADY_DELIVERED = "already_delivered"  # An earlier step's message was delivered.
    EXCLUDED = "excluded"  # Its workflow's conditions, its channels or its schedule left it out.
    TOO_FREQUENT = "too_frequent"  # The workflow's limit for one person was reached.
    # Why a tenant's event, or its delivery, was skipped.
    NO_ENDPOINT = "no_endpoint"
    ENDPOINT_DELETED = "endpoint_deleted"
    # Why anything was skipped on a site with an allowlist.
    NOT_ON_ALLOWLIST = "not_on_allowlist"


# After these failures another provider may succeed, and a series of them opens the circuit breaker.
# All other reasons concern one message or one recipient.
PROVIDER_FAULTS: Final = frozenset(
    {
        Reason.CONNECTION_FAILED,
        Reason.PROVIDER_BUSY,
        Reason.PROVIDER_ERROR,
        Reason.PROVIDER_DENIED,
        Reason.TLS_FAILED,
        Reason.TLS_EXPIRED,
        Reason.TLS_WRONG_HOST,
        Reason.TLS_UNTRUSTED,
        Reason.CONNECTION_LOST,
        Reason.DEADLINE_PASSED,
    }
)
SERVER_ERRORS: Final = frozenset({Reason.PROVIDER_BUSY, Reason.PROVIDER_ERROR})
# The HTTP status and the SMTP code for "service not available".
_UNAVAILABLE: Final = ("503", "421")


class FaultScope(StrEnum):
    """What a failure is evidence against, which decides how the circuit breaker counts it."""

    OUTAGE = "outage"
    """The provider did not consider the message: no connection, a server error, a refused login or
    a blocked server. The breaker counts the failure at every attempt, unless it is a rate limit, or
    a server error that the message may have caused (``DeliveryFailure.may_be_provoked``).
    """
    MESSAGE = "message"
    """The failure can depend on the message: on its destination, or on a sender or template that
    the request or the tenant chose. The breaker never counts it."""
    ACCOUNT = "account"
    """Any other refusal of the account, as for a lack of credit. The message may still be the
    cause, so only a notification's first attempt counts."""


def usual_fault(reason: Reason) -> FaultScope:
    """Returns the default ``FaultScope`` of a failure with this reason."""
    if reason == Reason.PROVIDER_DENIED:
        return FaultScope.ACCOUNT
    return FaultScope.OUTAGE if reason in PROVIDER_FAULTS else FaultScope.MESSAGE


# The code of a failure in which the provider accepted only some parts of a long SMS.
PARTLY_ACCEPTED: Final = "partly_accepted"
# The code of a notification that was stopped by the limit on messages to one recipient.
FLOOD: Final = "flood"


@dataclass(frozen=True, kw_only=True, slots=True)
class Accepted:
    """A provider took responsibility for the message.

    ``parts`` is the number of parts of an SMS, if the provider reports on each of them.
    ``left_out`` has the ``cc`` and ``bcc`` addresses that the provider did not accept. ``losses``
    says what a complete MIME email has lost in its conversion to the provider's format.
    ``segments`` is what the provider bills for an SMS.
    """

    provider: str
    provider_id: str = ""
    code: str = ""
    parts: int | None = None
    left_out: tuple[LeftOut, ...] = ()
    losses: tuple[str, ...] = ()
    segments: int | None = None


def drop_tracebacks(error: BaseException) -> None:
    """Removes the tracebacks from a handled exception and from its causes.

    A traceback refers to the variables of every caller, including the message. If one of them
    refers to the exception in turn, that memory stays in use until the next garbage collection.
    """
    linked = [error.__cause__, error.__context__]
    if isinstance(error, BaseExceptionGroup) and error.__traceback__:
        linked += error.exceptions
    error.__traceback__ = error.__cause__ = error.__context__ = None
    for each in linked:
        if each is not None:
            drop_tracebacks(each)


class DeliveryFailure(Exception):
    """An attempt failed. ``detail`` must not contain personal data or secrets.

    ``retry_after`` is in seconds. ``slow_down`` means that we send faster than the provider allows.
    ``suppress`` puts the recipient on this channel's suppression list. ``answer`` is the start of
    the provider's response, and is kept in the attempt's record only. ``cause`` tells apart
    Notify's own failures that share a reason; see ``history.Cause``. ``fault`` follows from the
    reason by default. One exception is a refused login, which is ``PROVIDER_DENIED`` with
    ``FaultScope.OUTAGE``. ``code`` is the provider's status or error code, or a constant such as
    ``FLOOD``.
    """

    kind = "failure"
    about_recipient = False
    """Whether the failure certainly concerns the main recipient, and no ``cc`` or ``bcc``. If the
    email has copies, ``suppress`` counts only then."""
    back_off = False
    """Whether this is a rate limit even without ``slow_down``, such as one on a single recipient.
    It uses up no retry, and delays only this notification."""
    is_blocked = False
    """Whether the provider withheld the message on purpose, as for suspected fraud. The provider is
    then not at fault, and no other provider may be tried."""
    offered = True
    """False if the message was certainly not handed to the provider, as after a refused login."""
    unlisted_status: int | None = None
    """The HTTP status of a response for which the provider's profile (API description) has no
    rule."""
    is_unlisted = False
    """Whether no rule explains the response, so that its reason is only a guess."""
    may_be_provoked = False
    """Whether this is a server error that the message itself may have caused, and after which
    nothing was sent: an HTTP 5xx, or an SMTP 4xx in reply to RCPT or a later command. Only first
    attempts then count for the breaker."""
    at_recipient = False
    """Whether an error that ``may_be_provoked`` was the reply to SMTP's RCPT command, and so may
    concern only the recipient's domain.
    """
    gone_since_ms: int | None = None
    """Since when a device's token is invalid, in epoch milliseconds, if the provider says so."""

    def __init__(
        self,
        reason: Reason,
        detail: str = "",
        *,
        code: str = "",
        retry_after: float | None = None,
        slow_down: bool = False,
        suppress: bool = False,
        answer: str = "",
        cause: str = "",
        fault: FaultScope | None = None,
    ) -> None:
        super().__init__(f"{reason}: {detail}" if detail else str(reason))
        self.reason = reason
        self.detail = detail
        self.code = code
        self.retry_after = retry_after
        self.slow_down = slow_down
        self.suppress = suppress
        self.answer = answer
        self.cause = cause
        self.fault = fault or usual_fault(reason)

    def detached(self) -> Self:
        """Returns this failure without its traceback and causes, for use as a value."""
        drop_tracebacks(self)
        return self

    @property
    def at_provider(self) -> bool:
        """Whether the provider is at fault, not this message or its recipient."""
        return self.fault is not FaultScope.MESSAGE

    @property
    def fails_over(self) -> bool:
        """Whether the next provider may be asked at once.

        The message must certainly not have been sent, and the recipient must not have opted out.
        ``PROVIDER_REFUSED`` and ``GREYLISTED`` fail over without counting against the breaker:
        their cause is uncertain, and a few bad messages must not close the provider to all others.
        """
        uncertain = (Reason.PROVIDER_REFUSED, Reason.GREYLISTED)
        may_differ = self.reason in PROVIDER_FAULTS or self.reason in uncertain
        temporary = isinstance(self, TemporaryFailure) and may_differ
        return (temporary or isinstance(self, CannotSend)) and not self.suppress

    @property
    def uses_quota(self) -> bool:
        """Whether the provider may have accepted the message, or a part of it."""
        is_in_doubt = isinstance(self, UnknownOutcome) or self.reason is Reason.INTERNAL_ERROR
        # The last two codes mean that an email was refused for its main recipient, but accepted for
        # cc or bcc addresses.
        return is_in_doubt or self.code in (PARTLY_ACCEPTED, COPIES_SENT, SOME_COPIES_SENT)

    @property
    def limits_vendor_account(self) -> bool:
        """Whether the provider limits our account's messages, and not its connections or logins."""
        is_busy = self.slow_down and self.reason is Reason.PROVIDER_BUSY
        return is_busy and self.offered and self.code not in _UNAVAILABLE

    @property
    def rate_limited(self) -> bool:
        """Whether the attempt failed only because the provider or receiver is overloaded.

        That includes a mail server that closes the connection with 421 (RFC 5321, 3.8).
        """
        closing = self.reason is Reason.PROVIDER_BUSY and self.code == "421"
        return isinstance(self, TemporaryFailure) and (self.slow_down or self.back_off or closing)


class TemporaryFailure(DeliveryFailure):
    """The message was surely not taken; a later attempt may succeed."""

    kind = "temporary"


class PermanentFailure(DeliveryFailure):
    """The message was refused; a later attempt would be refused again."""

    kind = "permanent"


class CannotSend(PermanentFailure):
    """This provider cannot send this notification, but another one may. Use ``UNSUPPORTED``.

    It does not count against the provider's breaker. The notification becomes a dead letter only
    if none of the channel's providers can send it.
    """


class LeftToOthers(CannotSend):
    """This provider would lose a part of a MIME email, which the providers in ``others`` keep."""

    others: frozenset[str] = frozenset()


class Skipped(PermanentFailure):
    """The notification must not be sent, and nobody needs to act. It leaves no dead letter."""

    kind = "skipped"


class UnknownOutcome(DeliveryFailure):
    """The request may have reached the provider, but no answer came back."""

    kind = "unknown"


Outcome = Accepted | DeliveryFailure


@dataclass(frozen=True, slots=True)
class Waiting:
    """The outcome of a run (one workflow sent to one person) that is idle before ``until``.

    Waiting does not use up a retry. If the run waits for the outcomes of its messages, it is
    evaluated again within ``check_after`` seconds.
    """

    until: datetime
    check_after: float = math.inf


@dataclass(frozen=True, slots=True)
class Routed:
    """The outcome of a run that has taken its last step."""


def no_provider_can_send(causes: Mapping[str, str]) -> CannotSend:
    """Returns the failure for a dead letter, given each provider's name and why it cannot send."""
    each = "; ".join(f"{name}: {cause}" if cause else name for name, cause in causes.items())
    return CannotSend(Reason.UNSUPPORTED, f"no provider can send it ({each})")


def overall_outcome(outcomes: Mapping[str, Outcome], *, untried: bool) -> Outcome:
    """Returns the outcome that decides the next step after one or more providers were asked.

    ``outcomes`` are by provider, in the order of the attempts. ``untried`` means that a provider
    that might send the notification was not available.
    """
    *earlier, last = outcomes.values()
    # A greylisting server will probably accept the retry, so its failure outranks a later
    # provider's refusal. The exception is a later provider that may have sent a part of the
    # message, which a retry would duplicate.
    if isinstance(last, PermanentFailure) and not last.suppress:
        for each in earlier:
            if isinstance(each, TemporaryFailure) and each.reason is Reason.GREYLISTED:
                return last if last.uses_quota else each
    # The last outcome stands if it rules out any other provider. Otherwise a temporary failure at
    # any provider, or an untried provider, is a reason to retry.
    if not isinstance(last, TemporaryFailure | CannotSend) or last.suppress:
        return last
    temporary = [each for each in outcomes.values() if isinstance(each, TemporaryFailure)]
    if temporary:
        # Prefer an earlier provider's rate limit: that provider can accept the retry.
        limited = [each for each in temporary if each.rate_limited and each is not last]
        return (limited or temporary)[-1]
    if untried:
        return TemporaryFailure(last.reason, last.detail)
    failures = {name: each for name, each in outcomes.items() if isinstance(each, CannotSend)}
    return no_provider_can_send({name: each.detail for name, each in failures.items()})


# The decision

DEFAULT_RETRY_DELAYS: Final = (5, 10, 20, 40, 80, 160, 320, 640, 1280, 2560, 3600)

# The longest wait in the outage of a provider that serves all recipients (unlike a recipient's own
# server), so that retries come soon when it is back. This does not hammer the provider: while its
# breaker is open, the retries stay in the work queue.
OUTAGE_DELAY: Final = 80

# The shortest wait for a retry that is not urgent, while every provider for it is failing.
FAILING_DELAY: Final = 80

# Greylisting servers want the same client back after some minutes; RFC 6647 section 2.1
# speaks of delays from one minute to a day, five minutes being the common setting.
MINIMUM_DELAY: Final = {Reason.GREYLISTED: 300.0}


@dataclass(frozen=True, kw_only=True, slots=True)
class RetryPolicy:
    """Exponential backoff with a time limit; all times in seconds.

    The n-th retry waits ``first * factor ** (n - 1)``, at most ``cap``, spread by
    ``jitter`` (0.2 is plus or minus a fifth). No attempt starts later than
    ``give_up_after`` after the notification was first queued. ``resend_unknown`` also retries an
    attempt that may have arrived, at the risk of a duplicate.
    """

    first: float = 5.0
    factor: float = 2.0
    cap: float = 3600.0
    jitter: float = 0.2
    give_up_after: float = 86400.0
    max_retries: int | None = None
    resend_unknown: bool = False


@dataclass(frozen=True, kw_only=True, slots=True)
class Done:
    """The decision that nothing follows, because the provider has accepted the message."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Retry:
    """Try again in ``seconds``.

    The retry does not count for ``max_retries`` if the attempt was ``rate_limited``, or if it is
    ``early``: sooner than the policy would have made it.
    """

    seconds: float
    rate_limited: bool = False
    early: bool = False


@dataclass(frozen=True, kw_only=True, slots=True)
class Dead:
    """The decision to give up, and to archive the notification as a dead letter."""

    reason: Reason
    detail: str = ""


Decision = Done | Retry | Dead


def decide(
    outcome: Outcome,
    *,
    attempt: int,
    first_queued: datetime,
    expires_at: datetime | None,
    policy: RetryPolicy,
    now: datetime,
    random: float,
    refusals: int = 0,
    outage_delay: float | None = None,
    urgent: bool = False,
    all_failing: bool = False,
) -> Decision:
    """Decides what follows an attempt. ``random`` is uniform in [0, 1).

    ``attempt`` counts from 1 and leaves out rate-limited and early attempts. ``refusals`` is the
    number of rate-limited attempts directly before this one. ``outage_delay`` is the longest wait
    during an outage of the provider, unless the provider asks for more or may have taken the
    notification. ``all_failing`` says that every provider that could send the notification is
    failing repeatedly.
    """
    if not isinstance(outcome, DeliveryFailure):
        return Done()
    if isinstance(outcome, PermanentFailure):
        return Dead(reason=outcome.reason, detail=outcome.detail)
    if isinstance(outcome, UnknownOutcome) and not policy.resend_unknown:
        return Dead(reason=Reason.UNKNOWN_OUTCOME, detail=f"last: {outcome.reason}")
    # A retry may follow. Begin with the usual delay for this kind of failure.
    limited = outcome.rate_limited
    if limited:
        delay = _rate_limit_delay(policy, refusals + 1, random, outcome)
    else:
        # An urgent notification does not wait as long as greylisting usually takes. ``plain``
        # stands in for the failure, with a reason that has no ``MINIMUM_DELAY``.
        is_hurried = urgent and outcome.reason is Reason.GREYLISTED
        plain = TemporaryFailure(Reason.PROVIDER_REFUSED, retry_after=outcome.retry_after)
        delay = backoff(policy, attempt, random, plain if is_hurried else outcome)
    # In an outage, shorten the delay to ``outage_delay``, so that the retry comes soon after the
    # provider is back.
    early, outage = (
        False,
        isinstance(outcome, TemporaryFailure) and outcome.fault is FaultScope.OUTAGE,
    )
    if outage and outage_delay and _retry_after(policy, outcome) <= outage_delay < delay:
        delay = outage_delay
        # Shorter delays must not use up the retries sooner. So this retry is ``early``, and does
        # not count, if it comes before the policy's own delays (without jitter) would have passed.
        due = sum(backoff(policy, n + 1, 0.5, outcome) for n in range(attempt))
        early = (now - first_queued).total_seconds() + delay < due
    # If every provider keeps failing, and this one is up but refuses, lengthen the delay to
    # ``FAILING_DELAY``, unless the notification is urgent or the retry would come too late.
    is_refusal = outcome.fault is not FaultScope.OUTAGE or outcome.limits_vendor_account
    if all_failing and is_refusal and not urgent and delay < FAILING_DELAY:
        later = now + timedelta(seconds=FAILING_DELAY)
        is_in_time = later - first_queued <= timedelta(seconds=policy.give_up_after)
        if is_in_time and (expires_at is None or later < expires_at):
            delay = FAILING_DELAY
    # Give up if the retry would come after the expiry, or exceed the policy's limits.
    next_attempt = now + timedelta(seconds=delay)
    if expires_at is not None and next_attempt >= expires_at:
        return Dead(reason=Reason.EXPIRED, detail=f"last: {outcome.reason}")
    retries_used_up = (
        not limited and policy.max_retries is not None and attempt > policy.max_retries
    )
    # Subtract, because adding to a publisher's ``first_queued`` could overflow the date.
    too_late = next_attempt - first_queued > timedelta(seconds=policy.give_up_after)
    if retries_used_up or too_late:
        return Dead(reason=Reason.RETRIES_EXHAUSTED, detail=f"last: {outcome.reason}")
    return Retry(seconds=delay, rate_limited=limited, early=early)


def backoff(policy: RetryPolicy, attempt: int, random: float, failure: DeliveryFailure) -> float:
    """Seconds to wait after ``attempt`` (from 1) failed.

    ``Retry-After`` can lengthen the policy's delay up to its cap, but cannot shorten it.
    """
    # The exponent is bounded so that a large attempt number cannot overflow a float.
    base = min(policy.first * policy.factor ** min(attempt - 1, 64), policy.cap)
    minimum = max(MINIMUM_DELAY.get(failure.reason, 0.0), _retry_after(policy, failure))
    if minimum > base:
        return minimum * (1.0 + policy.jitter * random)
    return max(minimum, base * (1.0 + policy.jitter * (2.0 * random - 1.0)))


def _rate_limit_delay(
    policy: RetryPolicy, refusals: int, random: float, failure: DeliveryFailure
) -> float:
    """Seconds to wait after the ``refusals``-th rate limit in a row (from 1).

    The delay is the provider's ``Retry-After``, or else the usual backoff. It is at least a
    sixteenth of that backoff, so that a provider that answers "in one second" all day is not called
    every second.
    """
    usual = backoff(policy, refusals, random, TemporaryFailure(failure.reason))
    requested = _retry_after(policy, failure)
    return max(requested * (1.0 + policy.jitter * random), usual / 16) if requested > 0 else usual


def _retry_after(policy: RetryPolicy, failure: DeliveryFailure) -> float:
    """The wait that the provider asked for, at most the policy's cap; 0 without one."""
    wanted = failure.retry_after or 0.0
    return max(0.0, min(wanted, policy.cap)) if math.isfinite(wanted) else 0.0


def delay_within(seconds: float, retry_delays: Sequence[int]) -> int:
    """The longest delay queue that waits at most ``seconds``, or else the shortest one.

    A retry waits in one of RabbitMQ's delay queues, each of which has a fixed delay.
    ``retry_delays`` has those delays in ascending order, and the result is one of them.
    """
    return max((delay for delay in retry_delays if delay <= seconds), default=retry_delays[0])


def delay_for(seconds: float, retry_delays: Sequence[int]) -> int:
    """The shortest delay queue that waits at least ``seconds``, or else the longest one."""
    return next((delay for delay in retry_delays if delay >= seconds), retry_delays[-1])
