"""Checks a workflow's message against the person's current data, just before the send. No I/O.

The person's preferences were already checked when the workflow created the message. But while it
was queued or waiting for a retry, they may have opted out or lost the address, their quiet hours
may have begun, or their tenant (customer organization) may have changed its sender. The message's
labels (``Conditions``) say which of these checks apply. The module ``verdict`` calls the functions
here, and decides their order.
"""

from contextlib import suppress
from datetime import UTC, datetime
from typing import NamedTuple

from notify.config.categories import Category, effective_choice, unknown_category_text
from notify.config.zonenames import zone
from notify.core.directory.person import Person
from notify.core.directory.preferences import opted_out_text
from notify.core.directory.quiet_hours import deferral_text, quiet_period
from notify.core.directory.tenant import SENDER_FIELDS, Tenant
from notify.core.kinds import Kind
from notify.core.labels import InternalLabels
from notify.core.message import Envelope
from notify.core.notification import Notification
from notify.core.outcomes import PermanentFailure, Reason, Skipped
from notify.core.workflows.conditions import Conditions
from notify.core.workflows.history import Cause
from notify.formats.recipients import hash_recipient


class QuietWait(NamedTuple):
    """The message waits ``until`` quiet hours end. ``detail`` is a sentence for its history."""

    until: datetime
    detail: str


def objection(
    message: Notification, person: Person, tenant: Tenant | None, category: Category | None
) -> PermanentFailure | None:
    """Returns why the person's preferences rule the message out, or None.

    It is ruled out if its category, such as "newsletter", is switched off on its channel. If it is
    off only because the category is not configured, the message fails as invalid.
    """
    name = InternalLabels(message.labels).category or ""
    # ``optional`` lets the person opt out even if the category is configured as required.
    optional = Conditions.of(message.labels).optional
    choice = effective_choice(category, name, message.channel, person, tenant, optional=optional)
    if choice.enabled:
        return None
    # ``choice.at`` is the time of the person's own choice, and None if they have made none.
    if category is None and choice.at is None:
        return PermanentFailure(
            Reason.INVALID, unknown_category_text(name), cause=Cause.UNKNOWN_CATEGORY
        )
    return Skipped(Reason.OPTED_OUT, opted_out_text(name, choice.at, choice.tenant))


def with_tenants_sender(envelope: Envelope, tenant: Tenant) -> Envelope:
    """Gives an email the sender that its tenant has now, or returns the same envelope."""
    message = envelope.notification
    # Keep the email unchanged if a provider may have accepted an earlier attempt, because that
    # provider recognizes only an identical duplicate. ``envelope.provider`` is set in that case.
    # Also keep it if the tenant does not exist, or if no workflow has created it.
    if envelope.provider or not tenant.stored or message.kind is not Kind.MESSAGE:
        return envelope
    # ``of_tenant`` names the fields that the request has left to the tenant.
    names = {*Conditions.of(message.labels).of_tenant}.intersection(SENDER_FIELDS)
    current = {name: getattr(tenant, name) for name in names}
    if all(getattr(message, name) == value for name, value in current.items()):
        return envelope
    changed = message.evolve(**current).for_request(message.request_hash)
    return envelope if changed == message else envelope.evolve(notification=changed)


def has_left(message: Notification, person: Person) -> bool:
    """Whether the message goes to a stored address or device that is no longer the person's."""
    channel, current = message.channel, person.recipients(message.channel)
    # ``stored`` is empty if the address did not come from the stored person, as when the request
    # gave it.
    if message.recipient in current or not Conditions.of(message.labels).stored:
        return False
    key = hash_recipient(channel, message.recipient)
    return all(hash_recipient(channel, each) != key for each in current)


def quiet_wait(message: Notification, person: Person, now: datetime) -> QuietWait | None:
    """Returns how long the message has to wait for quiet hours, or None if it need not."""
    conditions = Conditions.of(message.labels)
    # The label's quiet hours override the person's if the request gave them (``own_quiet``).
    # Otherwise they are the workflow's default. ``waits`` is false if the message ignores quiet
    # hours.
    spans = conditions.quiet if conditions.own_quiet else person.quiet or conditions.quiet
    if conditions.waits and spans:
        name = conditions.zone or person.zone
        # Ignore an invalid zone or period, because any publisher can write the label.
        with suppress(ValueError):
            tz = zone(name) if name else UTC
            if period := quiet_period(spans, tz, now):
                return QuietWait(period[1], deferral_text(period[1], tz, now))
    return None
