"""Explains a failure in the words that fit the kind of notification. Pure.

A delivery has no provider: it goes straight to the server of a tenant, who is a customer.
"""

from typing import Final

from notify.core.kinds import PARENT_KINDS, Kind
from notify.core.outcomes import Reason
from notify.core.workflows.history import Cause
from notify.core.workflows.results import NOT_CONFIRMED
from notify.providers.explanations import Explanation, explain

_SERVER: Final = "the customer's server"
_REFUSED: Final = "refused the request", "show the customer the response, and resend it after a fix"
_OF_SERVER: Final[dict[str, tuple[str, str]]] = {
    Reason.PROVIDER_DENIED: (
        "denied access",
        "have the customer check the endpoint's secret and headers, then resend it",
    ),
    Reason.PROVIDER_BUSY: ("was overloaded, or limited our requests", "resend it later"),
    Reason.RECIPIENT_UNAVAILABLE: ("was unavailable", "resend it when that server works again"),
    Reason.PROVIDER_REFUSED: _REFUSED,
    Reason.RECIPIENT_REFUSED: _REFUSED,
    Reason.REFUSED: _REFUSED,
    Reason.ENDPOINT_GONE: (
        "responded that the endpoint has been removed permanently",
        "ask the customer whether it is back or has a new URL; then enable it, and resend",
    ),
}
_OF_RESULTS: Final[dict[str, str]] = {
    Cause.NO_ADDRESS: "the person has no address for the workflow's channels",
    Cause.BLOCKED: "the category is required, but a STOP or a complaint blocks the address",
    Cause.UNDELIVERED: "the provider's receipt says that the message did not arrive",
    Cause.INVALID: "the message could not be built, or was not valid",
    NOT_CONFIRMED: "the message was sent, but no receipt has confirmed its delivery",
}


def cause_text(cause: str | None) -> str:
    """The cause of a run's result in words, or ""."""
    return _OF_RESULTS.get(cause) or explain(cause).means if cause else ""


def explain_for(
    kind: Kind, reason: str, cause: str = "", channel: str | None = None
) -> Explanation:
    """Explains a reason as ``explain`` does, in words that fit the kind of notification."""
    general = explain(reason, cause, channel)
    if kind in PARENT_KINDS and reason == Reason.WORKER_DIED:
        return Explanation("our worker stopped while evaluating it", "nothing", "process-down")
    if kind is not Kind.DELIVERY:
        return general
    means, advice, runbook = general
    if reason in _OF_SERVER:
        did, advice = _OF_SERVER[reason]
        means = f"{_SERVER} {did}"
    advice = advice.replace("the provider or the recipient", "the customer")
    return Explanation(
        means.replace("the provider", _SERVER),
        advice.replace("the provider", _SERVER),
        "not-delivered" if runbook == "provider-down" else runbook,
    )
