"""``Kind``: the type of a notification, such as a plain message or a workflow for one person.

One class, ``Notification``, serves for all types. The kind is never stored: this module derives it
from a notification's id, channel, recipient and labels. Notifications, envelopes, records and dead
letters have the result as their ``kind``. Dispatch on it with a ``match`` that ends in
``assert_never``, so that mypy finds a forgotten case.
"""

from collections.abc import Mapping
from enum import StrEnum
from typing import Final

from notify.core.labels import (
    BROADCAST_LABEL,
    DIGEST_LABEL,
    ENDPOINT_LABEL,
    PERSON_LABEL,
    RUN_LABEL,
)
from notify.core.placeholders import is_tenants_address
from notify.core.workflows.runs import PERSON

CALLBACK_PREFIX: Final = "status:"
"""The prefix of a callback's id. No publisher may use such an id."""


class Kind(StrEnum):
    """The type of a notification. The module ``family`` says how the kinds relate."""

    PLAIN = "plain"
    """Content for one address."""
    RUN = "run"
    """One workflow for one person."""
    MESSAGE = "message"
    """A notification that a run or a digest sends on one channel."""
    DIGEST = "digest"
    """Several runs for one person, which go through their workflow as one."""
    BROADCAST = "broadcast"
    """One workflow for many people."""
    EVENT = "event"
    """An event that is fanned out to a tenant's webhook endpoints."""
    DELIVERY = "delivery"
    """An event on its way to one endpoint."""
    CALLBACK = "callback"
    """A webhook that reports a notification's outcome to the application that sent it."""
    HEARTBEAT = "heartbeat"
    """A synthetic message with which the metrics exporter tests a queue. No provider gets it."""


WORKFLOW_KINDS: Final = frozenset({Kind.RUN, Kind.DIGEST, Kind.BROADCAST})
"""The kinds that name a workflow, which a worker evaluates instead of calling a provider."""
PARENT_KINDS: Final = WORKFLOW_KINDS | {Kind.EVENT}


def kind_from_fields(
    id: str,
    channel: str,
    labels: Mapping[str, str],
    recipient: str,
    tenant: str | None,
    has_audience: bool,
) -> Kind:
    """Derives the kind of a complete notification.

    Whether it fans out to many recipients depends on its fields, so a publisher cannot cause that
    by setting a label.
    """
    if channel == "webhook" and tenant is not None:
        # A tenant is a customer organization. An event's recipient is a placeholder URL that names
        # its tenant, and a delivery's is that URL with the endpoint's id appended.
        is_event = is_tenants_address(recipient, tenant)
        is_delivery = is_tenants_address(recipient.rpartition("/")[0], tenant)
        return _kind(id, channel, labels, fans_out=is_event, to_endpoint=is_delivery)
    return _kind(id, channel, labels, fans_out=has_audience, to_endpoint=False)


def kind_from_labels(id: str, channel: str | None, labels: Mapping[str, str]) -> Kind:
    """Derives the kind of a stored notification, which may lack the content and the recipient."""
    # Despite its name, ``BROADCAST_LABEL`` serves events too. It has the id of the broadcast or
    # event from which a notification stems. The broadcast or event itself has the label with its
    # own id.
    origin = labels.get(BROADCAST_LABEL)
    to_endpoint = origin is not None and ENDPOINT_LABEL in labels
    return _kind(id, channel, labels, fans_out=origin == id, to_endpoint=to_endpoint)


def _kind(
    id: str, channel: str | None, labels: Mapping[str, str], *, fans_out: bool, to_endpoint: bool
) -> Kind:
    """Chooses the kind from the channel, the labels and two flags.

    ``fans_out`` says that the notification is expanded for many people or endpoints, and
    ``to_endpoint`` that it is addressed to one of a tenant's webhook endpoints.
    """
    # Notifications that name a workflow use the channel "person".
    if channel == PERSON:
        if fans_out:
            return Kind.BROADCAST
        return Kind.DIGEST if DIGEST_LABEL in labels else Kind.RUN
    # A workflow labels its messages with their run's id or with their person's hash.
    if RUN_LABEL in labels or PERSON_LABEL in labels:
        return Kind.MESSAGE
    if channel != "webhook":
        return Kind.PLAIN
    if fans_out:
        return Kind.EVENT
    if to_endpoint:
        return Kind.DELIVERY
    return Kind.CALLBACK if id.startswith(CALLBACK_PREFIX) else Kind.PLAIN
