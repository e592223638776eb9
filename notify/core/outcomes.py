"""What can come of one attempt to deliver, in one vocabulary for all channels.

A provider returns a ``Receipt`` or raises one of three failures. Reasons come from one
closed set: they are the metric label, the archive's filter and the runbook's heading.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from enum import StrEnum
from typing import Final


class Reason(StrEnum):
    """Why an attempt failed, or why a notification is dead."""

    # An attempt failed and may succeed later.
    CONNECTION_FAILED = "connection_failed"
    PROVIDER_BUSY = "provider_busy"
    PROVIDER_ERROR = "provider_error"
    PROVIDER_DENIED = "provider_denied"
    GREYLISTED = "greylisted"
    TLS_FAILED = "tls_failed"
    TLS_EXPIRED = "tls_expired"
    TLS_WRONG_HOST = "tls_wrong_host"
    TLS_UNTRUSTED = "tls_untrusted"
    RECIPIENT_UNAVAILABLE = "recipient_unavailable"
    # An attempt failed and will not succeed.
    REFUSED = "refused"
    RECIPIENT_REFUSED = "recipient_refused"
    ENDPOINT_GONE = "endpoint_gone"
    REDIRECTED = "redirected"
    ADDRESS_FORBIDDEN = "address_forbidden"
    # Nobody knows whether it arrived.
    CONNECTION_LOST = "connection_lost"
    DEADLINE_PASSED = "deadline_passed"
    WORKER_DIED = "worker_died"
    LEDGER_LOST = "ledger_lost"
    # Why a notification is dead although no provider refused it.
    RETRIES_EXHAUSTED = "retries_exhausted"
    EXPIRED = "expired"
    CANCELLED = "cancelled"
    CONFLICT = "conflict"
    UNKNOWN_OUTCOME = "unknown_outcome"
    INTERNAL_ERROR = "internal_error"
    SUPPRESSED = "suppressed"
    ENDPOINT_DISABLED = "endpoint_disabled"
    INVALID = "invalid"
    UNPARSEABLE = "unparseable"
    UNROUTABLE = "unroutable"
    DELIVERY_LIMIT = "delivery_limit"
    POISON = "poison"


# Another provider may do better, and many of these mean that this one is down. Whatever is not
# here is about one message or one recipient.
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


@dataclass(frozen=True, kw_only=True, slots=True)
class Receipt:
    """A provider took responsibility for the message."""

    provider: str
    provider_id: str = ""
    code: str = ""


class DeliveryFailure(Exception):
    """An attempt failed. ``detail`` must not contain personal data or secrets.

    ``retry_after`` is in seconds; ``slow_down`` says that the provider gets more than it
    takes; ``suppress`` that this recipient must get nothing more through this channel;
    ``answer`` is the start of what it said, for the record of the attempt only.
    """

    kind = "failure"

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
    ) -> None:
        super().__init__(f"{reason}: {detail}" if detail else str(reason))
        self.reason = reason
        self.detail = detail
        self.code = code
        self.retry_after = retry_after
        self.slow_down = slow_down
        self.suppress = suppress
        self.answer = answer

    @property
    def at_provider(self) -> bool:
        """Whether the provider is at fault, not this message or its recipient."""
        return self.reason in PROVIDER_FAULTS

    @property
    def rate_limited(self) -> bool:
        """Whether nothing is wrong with the message, and its provider or receiver only gets too
        much. A mail server that closes the connection with 421 (RFC 5321, 3.8) means that, too.
        """
        closing = self.reason is Reason.PROVIDER_BUSY and self.code == "421"
        return isinstance(self, TemporaryFailure) and (self.slow_down or closing)


class TemporaryFailure(DeliveryFailure):
    """The message was surely not taken; a later attempt may succeed."""

    kind = "temporary"


class PermanentFailure(DeliveryFailure):
    """The message was refused; a later attempt would be refused again."""

    kind = "permanent"


class UnknownOutcome(DeliveryFailure):
    """The request may have reached the provider, but no answer came back."""

    kind = "unknown"


Outcome = Receipt | DeliveryFailure
DEFAULT_RETRY_DELAYS: Final = (5, 10, 20, 40, 80, 160, 320, 640, 1280, 2560, 3600)
# Greylisting servers want the same client back after some minutes; RFC 6647 section 2.1
# speaks of delays from one minute to a day, five minutes being the common setting.
MINIMUM_DELAY: Final = {Reason.GREYLISTED: 300.0}


@dataclass(frozen=True, kw_only=True, slots=True)
class RetryPolicy:
    """Exponential backoff with a horizon; all times in seconds.

    The n-th retry waits ``first * factor ** (n - 1)``, at most ``cap``, spread by
    ``jitter`` (0.2 is plus or minus a fifth). No attempt starts later than
    ``give_up_after`` after the notification was first queued.
    """

    first: float = 5.0
    factor: float = 2.0
    cap: float = 3600.0
    jitter: float = 0.2
    give_up_after: float = 86400.0
    max_retries: int | None = None
    resend_unknown: bool = False


@dataclass(frozen=True, kw_only=True, slots=True)
class Delivered:
    """The provider took the message."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Retry:
    """Try again in ``seconds``; after a rate limit that uses up none of ``max_retries``."""

    seconds: float
    rate_limited: bool = False


@dataclass(frozen=True, kw_only=True, slots=True)
class Dead:
    """Give up and archive."""

    reason: Reason
    detail: str = ""


Decision = Delivered | Retry | Dead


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
) -> Decision:
    """What follows from an attempt's outcome. ``random`` is uniform in [0, 1).

    ``attempt`` counts from 1, without those that ended with a rate limit; ``refusals`` is how
    many of these came just before this one, in a row.
    """
    if not isinstance(outcome, DeliveryFailure):
        return Delivered()
    if isinstance(outcome, PermanentFailure):
        return Dead(reason=outcome.reason, detail=outcome.detail)
    if isinstance(outcome, UnknownOutcome) and not policy.resend_unknown:
        return Dead(reason=Reason.UNKNOWN_OUTCOME, detail=f"last: {outcome.reason}")
    limited = outcome.rate_limited
    if limited:
        delay = patience(policy, refusals + 1, random, outcome)
    else:
        delay = backoff(policy, attempt, random, outcome)
    then = now + timedelta(seconds=delay)
    if expires_at is not None and then >= expires_at:
        return Dead(reason=Reason.EXPIRED, detail=f"last: {outcome.reason}")
    retries_used_up = (
        not limited and policy.max_retries is not None and attempt > policy.max_retries
    )
    # Subtracted, not added: a foreign message may claim a first_queued at the end of time.
    too_late = then - first_queued > timedelta(seconds=policy.give_up_after)
    if retries_used_up or too_late:
        return Dead(reason=Reason.RETRIES_EXHAUSTED, detail=f"last: {outcome.reason}")
    return Retry(seconds=delay, rate_limited=limited)


def backoff(policy: RetryPolicy, attempt: int, random: float, failure: DeliveryFailure) -> float:
    """Seconds to wait after ``attempt`` (from 1) failed.

    ``Retry-After`` counts between the policy's own next delay and its cap.
    """
    # The exponent is bounded so that a large attempt number cannot overflow a float.
    base = min(policy.first * policy.factor ** min(attempt - 1, 64), policy.cap)
    least = max(MINIMUM_DELAY.get(failure.reason, 0.0), _asked(policy, failure))
    if least > base:
        return least * (1.0 + policy.jitter * random)
    return max(least, base * (1.0 + policy.jitter * (2.0 * random - 1.0)))


def patience(policy: RetryPolicy, refusals: int, random: float, failure: DeliveryFailure) -> float:
    """Seconds to wait after the ``refusals``-th rate limit in a row (from 1).

    That is what was asked for; without that, what the policy has for so many failures. A
    sixteenth of this is the least: who asks for a second all day is not asked each second.
    """
    grown = backoff(policy, refusals, random, TemporaryFailure(failure.reason))
    asked = _asked(policy, failure)
    return max(asked * (1.0 + policy.jitter * random), grown / 16) if asked > 0 else grown


def _asked(policy: RetryPolicy, failure: DeliveryFailure) -> float:
    """The wait that the provider asked for, at most the policy's cap; 0 without one."""
    wanted = failure.retry_after or 0.0
    return max(0.0, min(wanted, policy.cap)) if math.isfinite(wanted) else 0.0


def delay_for(seconds: float, retry_delays: Sequence[int]) -> int:
    """The shortest delay that is at least ``seconds``; the longest where none is."""
    return next((delay for delay in retry_delays if delay >= seconds), retry_delays[-1])
