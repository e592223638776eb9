"""Short names and readable numbers for the console's pages."""

import re
from collections.abc import Mapping, Sequence
from itertools import count
from typing import Final

from notify.core.directory.person import Person
from notify.core.directory.suppression_causes import CauseKind, SuppressionCause, SuppressionScope
from notify.core.kinds import Kind
from notify.core.lifecycle.record import State
from notify.core.outcomes import Reason
from notify.core.workflows.history import Cause
from notify.core.workflows.inbox import INBOX_CHANNEL
from notify.core.workflows.results import NOT_CONFIRMED
from notify.core.workflows.runs import PERSON
from notify.formats.recipients import mask
from notify.lookup.naming import addressee, kind_or_channel
from notify.lookup.story import RunEvent
from notify.providers.explanations import explain
from notify.web.console.times import duration

# Any other reason is shown with spaces for its underscores.
_REASONS: Final[dict[str, str]] = {
    Reason.PROVIDER_DENIED: "Provider rejected our account",
    Reason.PROVIDER_REFUSED: "Refused by the provider",
    Reason.TLS_FAILED: "TLS handshake failed",
    Reason.TLS_EXPIRED: "Certificate expired",
    Reason.TLS_WRONG_HOST: "Certificate for another host",
    Reason.TLS_UNTRUSTED: "Certificate not trusted",
    Reason.REFUSED: "Message rejected",
    Reason.RECIPIENT_REFUSED: "Recipient rejected",
    Reason.ADDRESS_FORBIDDEN: "Address not allowed",
    Reason.UNSUPPORTED: "Not supported by the provider",
    Reason.DEADLINE_PASSED: "Provider timed out",
    Reason.WORKER_DIED: "Worker stopped while sending",
    Reason.LEDGER_LOST: "Redis lost the result",
    Reason.RETRIES_EXHAUSTED: "All retries failed",
    Reason.CONFLICT: "Id already used",
    Reason.UNKNOWN_OUTCOME: "No response from the provider",
    Reason.SUPPRESSED: "Recipient suppressed",
    Reason.INVALID: "Invalid notification",
    Reason.UNPARSEABLE: "Unreadable message",
    Reason.UNROUTABLE: "No queue for it",
    Reason.DELIVERY_LIMIT: "Redelivered too often",
    Reason.POISON: "Crashed its workers",
    Cause.BLOCKED: "Blocked by a STOP or a complaint",
    NOT_CONFIRMED: "Delivery not confirmed",
}
# For the causes of results that are no reasons of dead letters.
_REMEDIES: Final[dict[str, str]] = {
    Cause.NO_ADDRESS: "have the application store an address, then send the run again",
    Cause.BLOCKED: "contact them in another way, and ask whether they want these messages",
    Cause.UNDELIVERED: "open a message to see what its receipt says",
    Cause.INVALID: "open a run to see what is wrong with its template or its variables",
    NOT_CONFIRMED: "ask them before you send it again, because it may have arrived",
}
_PHONE_LIKE: Final = re.compile(r"(?<![A-Za-z0-9])(?:[0-9][ ()./-]*){7,}$")
_OF_DELIVERIES: Final[dict[str, str]] = {
    Reason.PROVIDER_DENIED: "Their server denied access",
    Reason.PROVIDER_BUSY: "Their server was busy",
    Reason.PROVIDER_ERROR: "Their server had an error",
    Reason.RECIPIENT_UNAVAILABLE: "Their server was unavailable",
    Reason.DEADLINE_PASSED: "Their server timed out",
    Reason.UNKNOWN_OUTCOME: "No response from their server",
    **dict.fromkeys(
        (Reason.PROVIDER_REFUSED, Reason.RECIPIENT_REFUSED, Reason.REFUSED),
        "Refused by their server",
    ),
}
_VERBS: Final[dict[State | None, str]] = {
    State.SENT: "was sent",
    State.DELIVERED: "arrived",
    State.UNDELIVERED: "did not arrive",
    State.FAILED: "could not be sent",
    State.SKIPPED: "was not sent",
}
_LONG_HEX: Final = re.compile(r"([0-9a-f]{6})[0-9a-f]{14,}")
_NOUNS: Final = {
    "sms": "SMS",
    "whatsapp": "WhatsApp message",
    "push": "push notification",
    "inbox": "inbox item",
    Kind.RUN: "workflow run",
}


def reason_title(reason: str, kind: Kind = Kind.PLAIN) -> str:
    """A few words for a failure reason; ``explain`` has a whole sentence."""
    if kind is Kind.DELIVERY and reason in _OF_DELIVERIES:
        return _OF_DELIVERIES[reason]
    return _REASONS.get(reason) or upper_first(reason.replace("_", " "))


def remedy(cause: str) -> str:
    """The advice for the people whom a broadcast has not reached for this cause."""
    _, advice, _ = explain(cause)
    return _REMEDIES.get(cause, advice)


def stops(scope: SuppressionScope, causes: Sequence[SuppressionCause]) -> str:
    """Says in a few words what a suppression stops."""
    tenants = dict.fromkeys(each.tenant for each in causes if each.scope == causes[0].scope)
    whose = "" if "" in tenants or not tenants else f" of tenant {', '.join(tenants)}"
    if scope == "all":
        return f"Everything{whose}"
    is_marketing = all(each.kind is CauseKind.MARKETING for each in causes)
    return f"Marketing{whose}" if is_marketing else f"Optional messages{whose}"


def suppression_remark(comment: str) -> str:
    """A switch in WhatsApp's settings is stored as a reply, although nobody has typed it."""
    return "switched off in WhatsApp" if comment == "replied STOP MARKETING" else comment


def shown_id(person: Person | None) -> str | None:
    """A person's id, which is masked if it may be an address or a phone number."""
    if not (person and (id := person.id)):
        return None
    if "@" in id or "://" in id:
        return mask(id)
    has_address = any(each.lstrip("+") in id for each in person.addresses.values())
    return f"***{id[-2:]}" if has_address or _PHONE_LIKE.search(id) else id


def noun(kind: Kind, channel: str | None) -> str:
    """What one notification is called."""
    what = kind_or_channel(kind, channel) or ("notification" if kind is Kind.PLAIN else kind.value)
    return _NOUNS.get(what, what)


def addressed(
    kind: Kind,
    channel: str | None,
    recipient: str | None,
    labels: Mapping[str, str] | None,
    person: str | None = None,
) -> str:
    """Names a notification with its masked recipient, like "SMS to +49***67"."""
    what, to = noun(kind, channel), addressee(kind, recipient, labels)
    # The mask of a person's id says nothing.
    if not (to and to.strip("*")) or (person and channel in (PERSON, INBOX_CHANNEL)):
        to = person
    return f"{what} to {to}" if to and kind is not Kind.BROADCAST else what


def verb_without_cause(event: RunEvent) -> str:
    """The words for a message whose cause only an operator would understand. Otherwise empty."""
    if event.state is State.UNKNOWN:
        return "may or may not have arrived"
    is_late = event.state is State.SKIPPED and event.reason == Reason.EXPIRED
    return "could not be sent in time" if is_late else ""


def message_outcome(event: RunEvent) -> str:
    """Says what became of a run's message, in words that can be passed on to its recipient."""
    what = f"the {noun(Kind.MESSAGE, event.channel)}"
    if brief := verb_without_cause(event):
        return f"{what} {brief}"
    if not (verb := _VERBS.get(event.state)):
        return f"{what}: {event.text}"
    went_out = event.state in (State.SENT, State.DELIVERED)
    remark = f" ({event.remark})" if went_out else f": {event.remark}"
    return f"{what} {verb}{remark if event.remark else ''}"


def short_ids(text: str) -> str:
    """Shortens the hashes within ids, for a text that comes with a link."""
    return _LONG_HEX.sub(r"\1…", text)


def person_name(key: str) -> str:
    """Names a person by the start of their hash, because their id may be an address."""
    return f"person {key[:8]}"


def upper_first(text: str) -> str:
    length = 3 if text.startswith("sms ") else 1
    return text[:length].upper() + text[length:]


def sentence(text: object) -> str:
    """Makes a sentence of a message that was written for the command line."""
    words = str(text).strip()
    return upper_first(words) + ("" if words[-1:] in ".?!" else ".")


def rate(per_second: float, events: str = "") -> str:
    """A rate in the smallest unit of time that has at least one event, like "2 per minute".

    ``events`` names what is counted, as in "2 parts per minute".
    """
    per = f"{events} per" if events else "per"
    for unit, length in (("second", 1), ("minute", 60), ("hour", 3600)):
        if round(per_second * length, 2) >= 1:
            return f"{round(per_second * length, 1):,g} {per} {unit}"
    return f"{round(per_second * 86400, 1):g} {per} day" if per_second else "0"


def percent(share: float) -> str:
    """A share, with a second decimal below 1%, where rates of complaints lie."""
    return f"{share:.2%}" if 0 < share < 0.01 else f"{share:.1%}"


def scale_top(peak: float) -> int:
    """The round, even number at which the scale of a chart with this peak ends."""
    tops = (step * 10**power for power in count() for step in (2, 4, 6, 8, 10))
    return int(next(top for top in tops if top >= peak))


def latency(seconds: float) -> str:
    if seconds < 1:
        return f"{seconds * 1000:.0f} ms"
    return f"{seconds:.1f} s" if seconds < 120 else duration(seconds)
