"""Sends a sent message again from its kept content, as a new notification that names the original.

Its id derives from the original and a number, so a repeated request sends it once. It is refused
if a worker would stop it, and that worker judges the recipient again. Unless it is secret, it can
go to a corrected recipient. Functions raise ``Unavailable``.
"""

from dataclasses import dataclass, replace
from typing import Any, Final

from notify.batches.replay_rules import ReplayEdits
from notify.client import SendingClient
from notify.core.channels import ADDRESS_CHANNELS
from notify.core.directory.person import person_key
from notify.core.family import ancestor_ids, digest_in_family
from notify.core.fields import mime
from notify.core.kinds import Kind
from notify.core.labels import RESEND_LABEL, InternalLabels, LabelRule, labels_with, without_labels
from notify.core.lifecycle.record import NotificationRecord
from notify.core.notification import Notification
from notify.core.outcomes import Reason
from notify.core.time.clock import site_now
from notify.core.time.times import utc
from notify.core.workflows.conditions import without_fallback
from notify.core.workflows.inbox import INBOX_CHANNEL
from notify.delivery.forecast import forecasts
from notify.errors import ConfigError, InvalidNotification, UsageError
from notify.formats.recipients.addressees import for_recipient_only
from notify.intake import prepare
from notify.lookup.content import SentContent
from notify.lookup.resends import MAX_RESENDS, resend_ids
from notify.lookup.secrecy import is_secret
from notify.operations.cancelling.digest_item import carries_cancelled_item
from notify.schedules.storage.recipient_index import recipient_key
from notify.schedules.store import Schedules
from notify.stores import Stores
from notify.stores.archive.ids import latest_states
from notify.stores.cancellations import not_cancelled

_READDRESSED: Final = "its schedule now has another recipient"
# Another recipient can overcome these, unlike a person's preference or an erasure.
_OF_THE_ADDRESS: Final = (
    Reason.SUPPRESSED,
    Reason.ENDPOINT_DISABLED,
    Reason.UNREACHABLE,
    Reason.NOT_ON_ALLOWLIST,
)
# A mailbox drops an email whose Message-ID it knows. The worker writes both anew.
_OF_FIRST_SEND: Final = ("message-id", "date")


@dataclass(frozen=True, kw_only=True, slots=True)
class ResendPlan:
    """What sending a message again would do. It has either a ``notification`` or a ``refusal``."""

    earlier: tuple[str, ...] = ()
    """The ids under which it has been sent again, as far as a worker has seen them."""
    number: int = 1
    notification: Notification | None = None
    refusal: str = ""
    warnings: tuple[str, ...] = ()
    is_correctable: bool = False
    """Whether it can go to another recipient, which may be possible despite a ``refusal``."""


def has_own_address(kind: Kind, channel: str) -> bool:
    """Whether the recipient is an address, and not a person, a topic or an endpoint."""
    return kind in (Kind.PLAIN, Kind.MESSAGE) and channel in (*ADDRESS_CHANNELS, "push")


def plan_resend(
    sent: SentContent, stores: Stores, number: int | None = None, recipient: str = ""
) -> ResendPlan:
    """Prepares the resend with this ``number``; by default the first that has not been used.

    A ``recipient`` replaces the original's.
    """
    record = sent.story.record
    if sent.content is None or record is None:
        return ResendPlan(refusal=sent.missing)
    ids = resend_ids(record)
    used = stores.ledger.records(ids).keys() | latest_states(stores.database, ids).keys()
    earlier = tuple(each for each in ids if each in used)
    number = number or (ids.index(earlier[-1]) + 2 if earlier else 1)
    try:
        if sent.content.dropped:
            parts = " and ".join(sent.content.dropped)
            raise UsageError(f"it was too large to be kept whole, and lacks its {parts}")
        if number > MAX_RESENDS:
            raise UsageError(f"it has been sent again {MAX_RESENDS} times")
        original = Notification.from_dict(sent.content.notification)
        _check_wanted(original, record, stores)
        again = prepare(_as_resend(original, ids[number - 1]), stores.settings, site_now())
        is_correctable = has_own_address(again.kind, again.channel) and not is_secret(
            sent.content.notification, stores.settings
        )
        if recipient and not is_correctable:
            raise UsageError("it can go only to its own recipient")
        if recipient:
            again = ReplayEdits(recipient=recipient).apply(again, stores.settings, site_now())
    except (ConfigError, InvalidNotification, UsageError) as error:
        return ResendPlan(earlier=earlier, number=number, refusal=str(error))
    (forecast,) = forecasts([again], stores)
    is_correctable = is_correctable and forecast.reason in ("", *_OF_THE_ADDRESS)
    plan = ResendPlan(earlier=earlier, number=number, is_correctable=is_correctable)
    if forecast.reason:
        return replace(plan, refusal=forecast.remarks[0])
    is_outdated = not recipient and _is_readdressed(record, stores)
    warnings = forecast.remarks + ((_READDRESSED,) if is_outdated else ())
    return replace(plan, notification=again, warnings=warnings)


def send_again(plan: ResendPlan, stores: Stores) -> str:
    """Queues the resend, and returns its id. Raises ``UsageError`` and ``PublishError``."""
    if plan.notification is None:
        raise UsageError(f"it cannot be sent again: {plan.refusal}")
    return SendingClient(stores.settings, publisher=stores.publisher).send(plan.notification)


def _check_wanted(original: Notification, record: NotificationRecord, stores: Stores) -> None:
    """Raises ``UsageError`` for what the worker could not tell from the new notification."""
    if original.kind is Kind.DELIVERY:
        raise UsageError("it is an event's delivery; the application must send a new event")
    # Only the original tells whether its run was cancelled or withdrawn, and what was sent again.
    if first := InternalLabels(original.labels).resend_of:
        raise UsageError(f"it is a resend itself; send its original again, {first}")
    expires_at = without_fallback(original.labels).get("expires_at", original.expires_at)
    if expires_at is not None and expires_at <= site_now():
        raise UsageError(f"it expired at {utc(expires_at)} UTC")
    deletions, created_at = stores.inbox_deletions, original.created_at
    withdrawals = deletions.withdrawn_at(ancestor_ids(original.id, original.labels)).values()
    if any(created_at <= at for at in withdrawals) or (
        original.channel == INBOX_CHANNEL
        and any(deletions.cover([(person_key(original.recipient), original.id, created_at)]))
    ):
        raise UsageError("it was withdrawn or deleted")
    if not not_cancelled([record], stores):
        raise UsageError("a cancellation covers it")
    digest = digest_in_family(record.id, record.labels)
    if digest and carries_cancelled_item(record.id, digest, stores):
        raise UsageError("it has an item that was cancelled or withdrawn")


def _is_readdressed(record: NotificationRecord, stores: Stores) -> bool:
    """Whether it is from a schedule with one recipient, who has been replaced since."""
    if not (name := record.labels.get("schedule")):
        return False
    with Schedules(stores.settings) as schedules:
        schedule = schedules.read([name])[0].schedule
    if schedule is None or schedule.for_many or schedule.broadcast:
        return False
    own = record.recipient_key, InternalLabels(record.labels).person
    return recipient_key(schedule) not in own


def _as_resend(original: Notification, id: str) -> Notification:
    """It keeps ``created_at``, so that an erasure at any time since covers it."""
    changes: dict[str, Any] = {"labels": original.labels} | without_fallback(original.labels)
    labels = without_labels(changes["labels"], *labels_with(LabelRule.NOT_RESENT))
    changes |= {"id": id, "labels": labels | {RESEND_LABEL: original.id}, "callback": None}
    if original.mime is not None:
        original = for_recipient_only(original)
        headers, body = mime.split(original.mime or "")
        kept = [each for each in headers if each[0].lower() not in _OF_FIRST_SEND]
        changes["mime"] = mime.join(kept, body)
    return original.evolve(**changes, cc=(), bcc=())
