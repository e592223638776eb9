"""Checks, with its claim, that a run's message is still right for its person.

The router has read the person before it published the message. While the message was queued or
waiting for a retry, they may have opted out, been erased, lost the address, or gone to bed.
"""

from contextlib import suppress
from datetime import UTC, datetime
from typing import Final, NamedTuple

from notify.config.categories import effective_choice, unknown_category_text
from notify.config.zonenames import zone
from notify.core.conditions import Conditions
from notify.core.message import Envelope
from notify.core.notification import Notification
from notify.core.outcomes import PermanentFailure, Reason, Skipped
from notify.core.person import Person
from notify.core.preferences import ERASED_TEXT, opted_out_text
from notify.core.quiet_hours import held_text, quiet_period
from notify.core.runs import CATEGORY_LABEL, PERSON_LABEL, RUN_LABEL, UNTIL_LABEL, message_channel
from notify.core.tenant import SENDER_FIELDS, Tenant
from notify.ledger import Ledger
from notify.recipients import hash_recipient
from notify.redis_client.connection import Command
from notify.stores import Stores
from notify.workflows.audiences import TopicCheck

_GONE: Final = "the address no longer belongs to the person"


class QuietHold(NamedTuple):
    """The message waits ``until`` quiet hours end. ``detail`` is a sentence for its history."""

    until: datetime
    detail: str


class PreferenceCheck:
    def __init__(self, stores: Stores) -> None:
        self._stores = stores

    def lookup(self, message: Notification) -> Command[Person] | None:
        """Returns the command for the claim's round trip, or None if no run made the message."""
        key = message.labels.get(PERSON_LABEL)
        if not key:
            return None
        self._stores.categories.refresh(message.labels.get(CATEGORY_LABEL))
        return self._stores.people.get_by_key_command(key)

    def tenant_lookup(self, message: Notification) -> Command[Tenant] | None:
        """Like ``lookup``, for the message's tenant."""
        return self._stores.tenants.get_command(message.tenant) if message.tenant else None

    def topic_check(self, message: Notification) -> TopicCheck | None:
        if "topics" not in message.via:
            return None
        return TopicCheck(message, message.labels.get(PERSON_LABEL, ""), self._stores.topics)

    def sending_tenant(self, message: Notification) -> Tenant | None:
        """Reads the tenant from which an email takes its sender. Raises ``LedgerUnavailable``."""
        if message.tenant and Conditions.of(message.labels).of_tenant:
            return self._stores.tenants.get(message.tenant)
        return None

    def objection(
        self, message: Notification, person: Person, tenant: Tenant | None
    ) -> PermanentFailure | None:
        """Returns why the message must not be sent, or None."""
        if person.erased_since(message.created_at):
            return Skipped(Reason.ERASED, ERASED_TEXT)
        name, optional = (
            message.labels.get(CATEGORY_LABEL, ""),
            Conditions.of(message.labels).optional,
        )
        category = self._stores.categories.get(name)
        choice = effective_choice(
            category, name, message.channel, person, tenant, optional=optional
        )
        if choice.enabled:
            return None
        if category is None and choice.at is None:
            return PermanentFailure(Reason.INVALID, unknown_category_text(name))
        return Skipped(Reason.OPTED_OUT, opted_out_text(name, choice.at, choice.tenant))


def with_tenants_sender(envelope: Envelope, tenant: Tenant) -> Envelope:
    """Gives an email the sender that its tenant has now, or returns the same envelope."""
    message = envelope.notification
    # A provider that may have an earlier attempt recognises only the same email.
    if envelope.provider or not tenant.stored:
        return envelope
    names = {*Conditions.of(message.labels).of_tenant}.intersection(SENDER_FIELDS)
    current = {name: getattr(tenant, name) for name in names}
    if all(getattr(message, name) == value for name, value in current.items()):
        return envelope
    changed = message.evolve(**current).for_request(message.request_hash)
    return envelope if changed == message else envelope.evolve(notification=changed)


def has_left(message: Notification, person: Person) -> bool:
    """Whether the message goes to a stored address or device that is no longer the person's."""
    channel, current = message.channel, person.recipients(message.channel)
    if message.recipient in current or not Conditions.of(message.labels).stored:
        return False
    key = hash_recipient(channel, message.recipient)
    return all(hash_recipient(channel, each) != key for each in current)


def failure_after_leaving(message: Notification, ledger: Ledger) -> PermanentFailure:
    """The outcome of a message that ``has_left``. Raises ``LedgerUnavailable``.

    It needs no dead letter if its run goes on, or if another message of its step was sent.
    """
    run, channels = message.labels.get(RUN_LABEL, ""), Conditions.of(message.labels).stored
    # The run's steps are deleted when it ends, and from then on its record names the messages.
    state = ledger.runs.get(run)
    if UNTIL_LABEL in message.labels and state.current is not None:
        return Skipped(Reason.UNREACHABLE, _GONE)
    ids = [*state.messages, *ledger.run_messages(run)]
    siblings = ledger.records([each for each in ids if message_channel(each) in channels])
    reached = any(each.state == "sent" for each in siblings.values())
    return (Skipped if reached else PermanentFailure)(Reason.UNREACHABLE, _GONE)


def quiet_hold(message: Notification, person: Person, now: datetime) -> QuietHold | None:
    """Returns how long the message has to wait for quiet hours, or None if it need not."""
    conditions = Conditions.of(message.labels)
    spans = conditions.quiet if conditions.own_quiet else person.quiet or conditions.quiet
    if conditions.waits and spans:
        name = conditions.zone or person.zone
        with suppress(ValueError):  # any publisher can write the label
            tz = zone(name) if name else UTC
            if period := quiet_period(spans, tz, now):
                return QuietHold(period[1], held_text(period[1], tz, now))
    return None
