"""Decides whether a notification may be sent now, must wait, or must end unsent. No I/O.

Much can change while a notification is queued: it can be cancelled or expire, and its recipient can
opt out, be suppressed (blocked) or have their data erased. So just before sending, a worker claims
(locks) the id in Redis, reads the current data into ``ClaimFacts``, and calls ``judge``. The checks
depend on the notification's kind: a plain message, a run (one workflow sent to one person), a
message that a run has made, a digest (several runs combined), a broadcast (runs for many people),
or an event for the webhook endpoints of a tenant (a customer organization).

Erasure is checked before any other reason to end, so that no dead letter (the stored copy of a
failed notification) keeps the content of an erased person. It is not checked for kinds whose
recipient is only a placeholder, such as a broadcast. Last comes the check whether the notification
is so old that Redis may have forgotten a reason to stop it, because any reason that Redis still
knows is more precise.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Final, NamedTuple, assert_never

from notify.config.categories import Category
from notify.core.directory.person import Person
from notify.core.directory.preferences import ERASED_TEXT
from notify.core.directory.tenant import Tenant, tenant_failure
from notify.core.family import emptied_text
from notify.core.kinds import Kind
from notify.core.labels import InternalLabels
from notify.core.lifecycle.guard_retention import GUARDS, Guard, Retentions, outlived
from notify.core.message import Envelope
from notify.core.notification import Notification
from notify.core.outcomes import FLOOD, CannotSend, PermanentFailure, Reason, Skipped
from notify.core.workflows.broadcasts import LEFT_TEXT
from notify.core.workflows.history import Cause
from notify.core.workflows.runs import joined_a_digest
from notify.delivery.preferences import (
    QuietWait,
    has_left,
    objection,
    quiet_wait,
    with_tenants_sender,
)
from notify.stores.directory.endpoints import EndpointTarget
from notify.stores.directory.suppressions import RecipientStatus, stops_endpoints

EXPIRED: Final = PermanentFailure(Reason.EXPIRED, "expires_at passed before it was sent")
LEFT_ADDRESS: Final = PermanentFailure(
    Reason.UNREACHABLE, "the address no longer belongs to the person"
)
FLOODED: Final = PermanentFailure(
    Reason.CAPPED,
    "its recipient has had as many messages as [throttle] allows",
    code=FLOOD,
    cause=Cause.THROTTLE,
)
NOT_ON_ALLOWLIST: Final = Skipped(Reason.NOT_ON_ALLOWLIST, "its recipient is not on the allowlist")
_ERASED: Final = Skipped(Reason.ERASED, ERASED_TEXT)
_INTERRUPTED: Final = "a worker has had it before, and its outcome is older than send.retention"


@dataclass(kw_only=True, slots=True)
class ClaimFacts:
    """The facts that ``judge`` needs about a claimed notification.

    Fields that do not apply to the notification's kind are None or empty.
    """

    envelope: Envelope
    now: datetime
    retentions: Retentions
    """For how long Redis keeps the data that prevents a wrong send; see ``_too_old``."""
    recipient: RecipientStatus
    """The address's ``suppression``, if any, and whether the address was ``erased``."""
    unreserved: PermanentFailure | None = None
    """The failure that kept the worker from choosing a provider for this send, if any.

    For a message that a provider has reported as undelivered, this can also be the reason why no
    other provider may try it.
    """
    allowed: bool = True
    """Whether the address is on the site's allowlist; True if the site has none."""
    cancelled: str = ""
    """The description of the cancellation that applies to the notification, if any."""
    restoring: bool = False
    """Whether Redis is being restored, so that missing people, tenants or topics may come back."""
    person: Person | None = None
    tenant: Tenant | None = None
    category: Category | None = None
    subscriptions: Mapping[str, datetime] | None = None
    """Since when the person has followed the topics that led a broadcast to them."""
    endpoint: EndpointTarget | None = None
    """For a webhook to a tenant's endpoint: that endpoint, and the suppression of its URL."""
    history: Sequence[Mapping[str, Any]] = ()
    """The events that earlier attempts have recorded, such as a run's joining of a digest."""
    emptied: Reason | None = None
    """For a digest's message: why none of the notifications that it combines is still wanted."""
    needless: Skipped | None = None
    """The result for a fallback message, if an earlier step has reached the person meanwhile."""
    interrupted: bool = False
    """Whether a worker has had this message before, and did not acknowledge it."""
    may_resend: bool = False
    """Whether an attempt with an unknown outcome is repeated, whichever provider had it."""
    has_items: bool = False
    """Whether Redis is known to still have the notifications that this digest combines."""
    is_misrouted: bool = False
    """Whether the tenant's accounts have changed since a provider was chosen."""


class Proceed:
    """The verdict to send the notification, or to publish the notifications that it expands to."""


class AwaitRestore:
    """The verdict to wait until Redis has been restored after a loss of data."""


class NewSender(NamedTuple):
    """The verdict to queue a message again as ``envelope``, so that a provider is chosen anew.

    The tenant's sender address or its accounts at providers have changed, and the choice of a
    provider depends on both.
    """

    envelope: Envelope


Verdict = Proceed | AwaitRestore | NewSender | QuietWait | PermanentFailure
"""The decision on a claimed notification: send now, wait for one of three reasons, or end."""
PROCEED: Final = Proceed()
AWAIT_RESTORE: Final = AwaitRestore()


def judge(facts: ClaimFacts) -> Verdict:
    """Returns the verdict: send now, wait, or end with the returned failure."""
    verdict = _judge_kind(facts)
    if verdict is AWAIT_RESTORE or isinstance(verdict, PermanentFailure):
        return verdict
    if verdict is PROCEED and facts.is_misrouted:
        verdict = NewSender(facts.envelope)
    return _too_old(facts) or verdict


def ruled_out(notification: Notification, now: datetime, allowed: bool) -> PermanentFailure | None:
    """Checks expiry and the allowlist, and returns the failure or None.

    These checks need no claim. A notification that fails them waits for no provider.
    """
    if notification.expired(now):
        return EXPIRED
    return None if allowed else NOT_ON_ALLOWLIST


def _too_old(facts: ClaimFacts) -> PermanentFailure | None:
    """Returns a failure if the notification has outlived a guard, or else None.

    A guard is expiring data in Redis that prevents a wrong send, such as cancellations or the ids
    that were already sent. Once that data may have expired, its absence proves nothing.
    """
    envelope = facts.envelope
    for guard in outlived(envelope, facts.now, facts.retentions, facts.history):
        # ``RUN_STEPS`` is a run's history of the steps that it has taken, and ``CLAIMS`` are the
        # ids that were already sent. An interrupted run may have published a message that its
        # history lacks. Its failure therefore names ``CLAIMS``, whose text warns of a duplicate.
        if guard is Guard.RUN_STEPS and facts.interrupted:
            guard = Guard.CLAIMS
        # A digest's age does not matter while Redis still has the notifications that it combines.
        if not (guard is Guard.DIGEST_ITEMS and facts.has_items):
            return PermanentFailure(Reason.EXPIRED, GUARDS[guard].detail, code=guard.value)
    # An earlier worker may have sent this message, and Redis may have forgotten that by now.
    if facts.interrupted and not facts.may_resend:
        age = (facts.now - envelope.retrying_since).total_seconds()
        if age > GUARDS[Guard.CLAIMS].lasts(facts.retentions):
            return PermanentFailure(Reason.UNKNOWN_OUTCOME, _INTERRUPTED, code=Guard.CLAIMS.value)
    return None


def _judge_kind(facts: ClaimFacts) -> Verdict:
    """Applies the checks for the notification's kind. The first check with a result decides."""
    match kind := facts.envelope.kind:
        case Kind.PLAIN:
            return _erased(facts) or _stopped(facts) or _judge_plain(facts)
        # A callback is a webhook from Notify to the application. One with ``reply_from`` passes on
        # a person's reply, and so has personal data that an erasure covers.
        case Kind.CALLBACK if InternalLabels(facts.envelope.notification.labels).reply_from:
            return _erased(facts) or _stopped(facts) or PROCEED
        # A heartbeat is a test message that no provider gets.
        case Kind.CALLBACK | Kind.HEARTBEAT:
            return _stopped(facts) or PROCEED
        case Kind.MESSAGE:
            return _judge_message(facts)
        case Kind.RUN | Kind.DIGEST:
            return _erased(facts) or _judge_run(facts)
        case Kind.BROADCAST:
            return _judge_run(facts)
        case Kind.EVENT:
            return _judge_event(facts)
        case Kind.DELIVERY:
            return _judge_delivery(facts)
        case _:
            assert_never(kind)


def _judge_plain(facts: ClaimFacts) -> Verdict:
    """Checks the tenant of a plain notification, if it has one."""
    if missing := _lost_tenant(facts):
        return AWAIT_RESTORE if facts.restoring else missing
    return PROCEED


def _judge_message(facts: ClaimFacts) -> Verdict:
    """Checks a message that a run or a digest has made for one channel."""
    message, person, tenant = facts.envelope.notification, facts.person, facts.tenant
    # If the labels name a run but no person, the message was published by another program, and is
    # checked like a plain one.
    if person is None:
        return _erased(facts) or _stopped(facts) or _judge_plain(facts)
    # Ignore the erasure of an address that this person has now, because that erasure may have
    # concerned a former owner of the address.
    is_erased = facts.recipient.erased and not person.has(message.channel, message.recipient)
    if is_erased or person.erased_since(message.created_at):
        return _ERASED
    if facts.needless and not facts.cancelled:
        return facts.needless
    # ``objection`` returns a failure if the message's category is switched off for the person.
    failure = objection(message, person, tenant, facts.category) or _stopped(facts)
    # If the tenant has changed its sender address, queue the email again with the new one. Do so
    # even if no provider could send it (``CannotSend``), since the old sender may be the cause.
    if tenant and isinstance(failure, CannotSend | None):
        current = with_tenants_sender(facts.envelope, tenant)
        if current is not facts.envelope:
            return NewSender(current)
    if failure:
        return failure
    # These checks fail if data is absent from Redis, so during a restore the message waits instead.
    # ``has_left`` means that the address is no longer among the person's.
    missing = _left_topics(facts) or _lost_tenant(facts) or _emptied(facts)
    if missing or has_left(message, person):
        return AWAIT_RESTORE if facts.restoring else missing or LEFT_ADDRESS
    # Nothing stops the message, but it may have to wait until the person's quiet hours end.
    return quiet_wait(message, person, facts.now) or PROCEED


def _judge_run(facts: ClaimFacts) -> Verdict:
    """Checks a run, a digest or a broadcast before its workflow is evaluated."""
    failure = _stopped(facts)
    # An expired run does not end here. Its current step may have reached the person, and only the
    # evaluation of its workflow can tell.
    if failure and failure is not EXPIRED:
        return failure
    missing = _lost_tenant(facts)
    if not missing and not joined_a_digest(facts.history):  # a digest checks its own items
        missing = _left_topics(facts)
    if missing:
        return AWAIT_RESTORE if facts.restoring else missing
    return PROCEED


def _judge_event(facts: ClaimFacts) -> Verdict:
    """Checks an event before it is fanned out to its tenant's webhook endpoints."""
    failure = _stopped(facts)
    # Report expiry only after the tenant is checked, so that a deleted tenant's event is skipped,
    # and leaves no dead letter.
    if failure and failure is not EXPIRED:
        return failure
    if facts.restoring:
        return AWAIT_RESTORE
    return _lost_tenant(facts) or failure or PROCEED


def _judge_delivery(facts: ClaimFacts) -> Verdict:
    """Checks a delivery: an event on its way to one of the tenant's webhook endpoints."""
    target = facts.endpoint
    # During a restore, even an urgent webhook waits, because Redis may have an outdated URL or
    # secret for the endpoint, or none.
    if facts.restoring:
        return AWAIT_RESTORE
    # An endpoint that is newer than the notification has only reused a deleted endpoint's id.
    if target is None or target.endpoint.created_at > facts.envelope.notification.created_at:
        return Skipped(Reason.ENDPOINT_DELETED, "its endpoint or its tenant was deleted")
    if failure := _stopped(facts):
        return failure
    # A URL's suppression does not apply if its only reason is that other webhooks to it failed.
    if target.url_suppressed and stops_endpoints(target.url_suppressed):
        return PermanentFailure(Reason.ENDPOINT_DISABLED, "its URL is suppressed")
    return PROCEED


def _erased(facts: ClaimFacts) -> Skipped | None:
    person, created_at = facts.person, facts.envelope.notification.created_at
    is_erased = facts.recipient.erased or (person and person.erased_since(created_at))
    return _ERASED if is_erased else None


def _stopped(facts: ClaimFacts) -> PermanentFailure | None:
    """Returns the failure from the checks that all kinds share, or None.

    These are a cancellation, expiry, the allowlist, the lack of a provider, and a suppression.
    """
    if facts.cancelled:
        return PermanentFailure(Reason.CANCELLED, facts.cancelled)
    if failure := ruled_out(facts.envelope.notification, facts.now, facts.allowed):
        return failure
    suppression = facts.recipient.suppression
    # The lack of a provider is reported first, unless its own reason is a suppression.
    if suppression is None or (facts.unreserved and facts.unreserved.reason != Reason.SUPPRESSED):
        return facts.unreserved
    # A suppression is ``protected`` if it comes from the recipient's STOP or complaint. A ``scope``
    # other than "all" means that it stops only some classes of messages.
    failure, is_optional = suppression.failure, facts.category and not facts.category.required
    if is_optional and (suppression.protected or suppression.scope != "all"):
        # The error code tells the run that the person has opted out of this message, so that the
        # run does not count it as a failure to reach them.
        failure.code = Reason.OPTED_OUT.value
    return failure


def _emptied(facts: ClaimFacts) -> Skipped | None:
    return Skipped(facts.emptied, emptied_text(facts.emptied)) if facts.emptied else None


def _lost_tenant(facts: ClaimFacts) -> PermanentFailure | None:
    """Returns a failure if the notification's tenant is unknown or was deleted."""
    created_at = facts.envelope.notification.created_at
    return tenant_failure(facts.tenant, created_at) if facts.tenant else None


def _left_topics(facts: ClaimFacts) -> Skipped | None:
    """Returns a skip if the person has left the topics through which a broadcast reached them."""
    if facts.person is None or facts.subscriptions is None:
        return None
    follows = facts.envelope.notification.origin.still_leads_to(facts.person, facts.subscriptions)
    return None if follows else Skipped(Reason.LEFT_TOPIC, LEFT_TEXT)
