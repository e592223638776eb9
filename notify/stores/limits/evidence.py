"""Classifies failures by what they say about the health of the provider.

A failure is a failed attempt to send, or a provider's later report (a *receipt*) that a message was
undelivered. Failures that no success has followed add up to a *streak*, which marks the provider as
failing; see the module ``streaks``. The kind of a failure decides how many are needed: three
outages are enough, but it takes twenty refused recipients.

A provider's configuration lists known error codes and their meanings. Such lists are never
complete, so a listed code only changes how many failures are needed. Only a few failures do not
count at all, such as an opt-out, a message that the provider has blocked on purpose, and most
receipts that blame the recipient. The module does no I/O.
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
    """A refusal whose code is listed as a problem of our vendor account, or a lasting rate
    limit."""
    REFUSAL = "refusal"
    """Any other refusal. It may depend on the sender or the destination."""
    LIMITED = "limited"
    """A rate limit."""
    DEFERRED = "deferred"
    """A temporary refusal that looks like greylisting, or the limit of one sender or region."""
    UNEXPLAINED = "unexplained"
    """A permanent refusal with a code that is not listed."""
    RECIPIENT = "recipient"
    """A refusal whose code is listed as a problem of the recipient or the content."""
    BLAMED = "blamed"
    """A receipt that blames our vendor account or our sender."""
    UNDELIVERED = "undelivered"
    """Any other receipt that says that the message did not arrive."""
    MISSING = "missing"
    """A receipt that says that the message is on its way, with no final receipt within
    ``RECEIPT_WITHIN``.
    """


NEEDED: Final = dict.fromkeys(FailureKind, 3) | {
    FailureKind.BLAMED: 5,
    FailureKind.UNEXPLAINED: 10,
    FailureKind.UNDELIVERED: 20,
    FailureKind.MISSING: 20,
    FailureKind.RECIPIENT: 20,
}
"""How many distinct failures of each kind make a streak.

Failures of one notification count once. So do those of one recipient, if the destination may be the
cause.
"""
RECEIPT_WITHIN: Final = 60.0
"""The seconds after which a message's final receipt counts as missing."""
PATIENCE: Final = {
    FailureKind.LIMITED: 300.0,
    FailureKind.DEFERRED: 900.0,
    # If Notify's HTTP API stops, the last messages before that miss their final receipts through no
    # fault of the provider.
    FailureKind.MISSING: 2 * RECEIPT_WITHIN,
}
"""For how many seconds failures of these kinds must go on before they count, because a healthy
provider causes them briefly too."""
OVERDUE_AFTER: Final = 300.0
"""The age in seconds from which a retry that is still rate-limited or greylisted counts at once."""
OF_RECEIPTS: Final = frozenset({FailureKind.BLAMED, FailureKind.UNDELIVERED, FailureKind.MISSING})
"""The kinds of failure that come from receipts, and not from attempts."""
OF_ANY_DESTINATION: Final = frozenset(
    {FailureKind.OUTAGE, FailureKind.SILENCE, FailureKind.ACCOUNT, FailureKind.LIMITED}
)
"""The kinds of failure that an unusual destination, such as a rare country, cannot explain."""
LOSES_MESSAGES: Final = OF_RECEIPTS | {FailureKind.SILENCE, FailureKind.UNEXPLAINED}
"""The kinds of failure after which the message cannot fail over to another provider in time."""


def evidence_of(failure: DeliveryFailure, *, overdue: bool = False) -> FailureKind:
    """Classifies a failed attempt.

    ``overdue`` says that this failure has ended the notification, or that the notification is still
    being retried after ``OVERDUE_AFTER``. A temporary refusal then counts without ``PATIENCE``.
    """
    if isinstance(failure, UnknownOutcome):
        return FailureKind.SILENCE
    # A refusal for good. ``CannotSend`` is left out, because it only means that this provider
    # cannot send the message, while another may. ``is_unlisted`` says that the code is not a known
    # one.
    if isinstance(failure, PermanentFailure) and not isinstance(failure, CannotSend):
        is_bug = failure.reason is Reason.INTERNAL_ERROR
        return FailureKind.UNEXPLAINED if failure.is_unlisted or is_bug else FailureKind.RECIPIENT
    if failure.reason is Reason.RECIPIENT_UNAVAILABLE:
        return FailureKind.RECIPIENT
    # Greylisting is a mail server's temporary refusal of a sender that it does not know yet.
    if failure.reason is Reason.GREYLISTED:
        return FailureKind.REFUSAL if overdue else FailureKind.DEFERRED
    # The provider says that we send too fast. HTTP 503 means that the service is unavailable, so it
    # is not taken for a rate limit.
    if failure.slow_down and failure.reason is Reason.PROVIDER_BUSY and failure.code != "503":
        return FailureKind.ACCOUNT if overdue else FailureKind.LIMITED
    # ``fault`` says what may have caused the failure: this message (its destination, sender or
    # template), our vendor account, or an outage. ``back_off`` marks a rate limit that delays only
    # this message.
    if failure.fault is FaultScope.MESSAGE and failure.back_off and not overdue:
        return FailureKind.DEFERRED  # the limit of one sender or region
    # ``at_recipient`` marks a mail server's error in reply to RCPT, which may concern one domain.
    if failure.fault is FaultScope.MESSAGE or failure.at_recipient:
        return FailureKind.REFUSAL
    if failure.fault is FaultScope.ACCOUNT:
        return FailureKind.REFUSAL if failure.is_unlisted else FailureKind.ACCOUNT
    return FailureKind.OUTAGE


def evidence_of_receipt(reason: str | None, *, urgent: bool = False) -> FailureKind | None:
    """Classifies an ``undelivered`` receipt by its reason.

    Returns None if the receipt blames the recipient, because a campaign may go to many dead
    numbers. For an ``urgent`` message such a receipt counts too, because people ask for login codes
    with their phones at hand.
    """
    if not urgent and reason in (Reason.RECIPIENT_REFUSED, Reason.RECIPIENT_UNAVAILABLE):
        return None
    # These reasons mean that the provider has rejected our account or our sender.
    blames_us = reason in (Reason.PROVIDER_DENIED, Reason.PROVIDER_REFUSED)
    return FailureKind.BLAMED if blames_us else FailureKind.UNDELIVERED
