"""What a failed attempt or an ``undelivered`` receipt says about its provider. Pure.

A listed code only changes how many failures are needed. Every failure counts somewhere, except an
opt-out or a block.
"""

from enum import StrEnum
from typing import Final

from notify.core.outcomes import (
    CannotSend,
    DeliveryFailure,
    FaultScope,
    PermanentFailure,
    Reason,
    UnknownOutcome,
)


class FailureKind(StrEnum):
    """A kind of failure in a streak. The values are a stored format."""

    OUTAGE = "outage"
    """No connection, or a server error."""
    SILENCE = "silence"
    """No response, so that the outcome is unknown, or a failure that used up the deadline."""
    ACCOUNT = "account"
    """A refusal that a list attributes to our account, or a rate limit that has lasted."""
    REFUSAL = "refusal"
    """Any other refusal. It may depend on the sender or the destination."""
    LIMITED = "limited"
    """A rate limit."""
    DEFERRED = "deferred"
    """What looks like greylisting."""
    UNEXPLAINED = "unexplained"
    """A permanent refusal that no list explains."""
    RECIPIENT = "recipient"
    """A listed refusal of the recipient or the content."""
    BLAMED = "blamed"
    """A receipt that blames our account or sender."""
    UNDELIVERED = "undelivered"
    """Any other receipt that says that the message did not arrive."""
    MISSING = "missing"
    """An interim receipt, which no final one has followed within ``RECEIPT_WITHIN``."""


NEEDED: Final = dict.fromkeys(FailureKind, 3) | {
    FailureKind.BLAMED: 5,
    FailureKind.UNEXPLAINED: 10,
    FailureKind.UNDELIVERED: 20,
    FailureKind.MISSING: 20,
    FailureKind.RECIPIENT: 20,
}
"""How many failures of this kind make a streak. ``Results.fail`` says which are different."""
RECEIPT_WITHIN: Final = 60.0
"""The seconds after which a message without a final receipt is judged."""
PATIENCE: Final = {
    FailureKind.LIMITED: 300.0,
    FailureKind.DEFERRED: 900.0,
    # When our API stops, the messages of its last seconds have only their interim receipts.
    FailureKind.MISSING: 2 * RECEIPT_WITHIN,
}
"""For how many seconds these must go on before they count. A healthy provider causes them too."""
OVERDUE_AFTER: Final = 300.0
"""The age from which a retry that is still rate-limited or greylisted counts at once."""
OF_RECEIPTS: Final = frozenset({FailureKind.BLAMED, FailureKind.UNDELIVERED, FailureKind.MISSING})
OF_ANY_DESTINATION: Final = frozenset(
    {FailureKind.OUTAGE, FailureKind.SILENCE, FailureKind.ACCOUNT, FailureKind.LIMITED}
)
"""The failures that an unusual destination does not explain."""
LOSES_MESSAGES: Final = OF_RECEIPTS | {FailureKind.SILENCE, FailureKind.UNEXPLAINED}
"""The failures after which no other provider gets the message in time."""


def evidence_of(failure: DeliveryFailure, *, overdue: bool = False) -> FailureKind:
    """Classifies a failed attempt.

    ``overdue`` says that the notification has ended with it, or is a retry after ``OVERDUE_AFTER``.
    """
    if isinstance(failure, UnknownOutcome):
        return FailureKind.SILENCE
    if isinstance(failure, PermanentFailure) and not isinstance(failure, CannotSend):
        is_bug = failure.reason is Reason.INTERNAL_ERROR
        return FailureKind.UNEXPLAINED if failure.is_unlisted or is_bug else FailureKind.RECIPIENT
    if failure.reason is Reason.RECIPIENT_UNAVAILABLE:
        return FailureKind.RECIPIENT
    if failure.reason is Reason.GREYLISTED:
        return FailureKind.REFUSAL if overdue else FailureKind.DEFERRED
    if failure.slow_down and failure.reason is Reason.PROVIDER_BUSY and failure.code != "503":
        return FailureKind.ACCOUNT if overdue else FailureKind.LIMITED
    if failure.fault is FaultScope.MESSAGE and failure.back_off and not overdue:
        return FailureKind.DEFERRED  # the limit of one sender or region
    if failure.fault is FaultScope.MESSAGE or failure.at_recipient:
        return FailureKind.REFUSAL
    if failure.fault is FaultScope.ACCOUNT:
        return FailureKind.REFUSAL if failure.is_unlisted else FailureKind.ACCOUNT
    return FailureKind.OUTAGE


def evidence_of_receipt(reason: str | None, *, urgent: bool = False) -> FailureKind | None:
    """Classifies an ``undelivered`` receipt by its reason.

    None if it blames the recipient, unless the message was ``urgent``: a campaign may go to many
    dead numbers, but people ask for login codes with their phones at hand.
    """
    if not urgent and reason in (Reason.RECIPIENT_REFUSED, Reason.RECIPIENT_UNAVAILABLE):
        return None
    blames_us = reason in (Reason.PROVIDER_DENIED, Reason.PROVIDER_REFUSED)
    return FailureKind.BLAMED if blames_us else FailureKind.UNDELIVERED
