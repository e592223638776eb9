"""Collects the Redis reads that a worker needs to decide whether a notification may be sent.

Just before sending, a worker claims (locks) the notification's id in Redis. It also needs current
data, such as the person's preferences and their tenant (customer organization). ``ClaimReads``
holds these reads as commands that have not been executed yet, so that they can share the claim's
round trip. The module ``verdict`` then decides from their replies.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from notify.core.directory.person import Person
from notify.core.directory.tenant import Tenant
from notify.core.labels import InternalLabels
from notify.core.notification import Notification
from notify.stores import Stores
from notify.stores.directory.endpoints import EndpointTarget
from notify.stores.redis.connection import Command


@dataclass(kw_only=True, slots=True)
class ClaimReads:
    """The Redis reads that accompany a claim.

    Each reply fills the field of the same name in ``verdict.ClaimFacts``, the input of the verdict
    on whether to send.
    """

    person: Command[Person] | None = None
    tenant: Command[Tenant] | None = None
    subscriptions: Command[dict[str, datetime]] | None = None
    """When the person subscribed to the topics through which a broadcast has found them."""
    endpoint: Command[EndpointTarget | None] | None = None
    """The tenant's registered webhook endpoint, if the notification delivers an event to one."""
    history: Command[tuple[dict[str, Any], ...]] | None = None
    """What earlier passes have recorded about a run (one workflow sent to one person)."""
    category: str | None = None
    """The name of the message's preference category, such as "newsletter"."""
    digest: str | None = None
    """The id of the digest (several notifications combined) that made the message, if any.

    Its items are read in further round trips.
    """
    others: Sequence[Command[Any]] = ()
    """Further reads that the attempt needs, but the verdict does not."""

    @property
    def commands(self) -> list[Command[Any]]:
        own = self.person, self.tenant, self.subscriptions, self.endpoint, self.history
        return [*(each for each in own if each), *self.others]


def message_reads(message: Notification, stores: Stores) -> ClaimReads:
    """Returns the reads for a message's claim.

    There are none unless a workflow has made the message for a person, or it has a tenant.
    """
    # A workflow labels its messages with the hash of the person's id, the category, and the id of
    # the run or digest that made them.
    labels = InternalLabels(message.labels)
    tenant = stores.tenants.get_command(message.tenant) if message.tenant else None
    if not (key := labels.person):
        return ClaimReads(tenant=tenant)
    # Categories come from a file and not from Redis. Bring them up to date for the verdict.
    stores.categories.refresh(labels.category)
    return ClaimReads(
        person=stores.people.get_by_key_command(key),
        tenant=tenant,
        subscriptions=subscriptions_read(message, key, stores),
        category=labels.category,
        digest=labels.run if labels.of_digest else None,
    )


def subscriptions_read(
    notification: Notification, person: str, stores: Stores
) -> Command[dict[str, datetime]] | None:
    """Returns the command that reads when a person subscribed to a broadcast's topics.

    Returns None unless the notification came through topics. ``person`` is the hash of the person's
    id.
    """
    # ``via`` describes the broadcast (one workflow sent to many people), and ``origin`` parses it.
    if "topics" not in notification.via:
        return None
    return stores.topics.times_command(person, notification.origin.topics)
