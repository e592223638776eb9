"""Publishes to RabbitMQ the notifications that were accepted with an API key.

A notification normally goes to the queue for its channel and priority. If an application sends a
burst at normal priority, ``fairness`` chooses notifications to *move*. Those are published to the
channel's slower bulk queue instead, so that the burst does not delay other senders.
"""

from collections.abc import Container, Sequence

from notify.core.notification import Notification
from notify.errors import BrokerUnavailable, NotifyError, Unconfirmed
from notify.intake.fairness import QueueRoute, route_of, sender_name
from notify.intake.services import IntakeServices
from notify.stores.broker.publisher import publish_outcome


def publish(
    services: IntakeServices, application: str | None, notifications: Sequence[Notification]
) -> list[NotifyError | None]:
    """Publishes the notifications, and returns for each its error, or None if it was confirmed.

    ``application`` is the name under which they count for fairness. If it is None, no notification
    is moved to a bulk queue.
    """
    moved = set[str]()
    if application and services.settings.api.fairness:
        wanted = [_sender(each, application, services) for each in notifications]
        moved = {notifications[position].id for position in services.fairness.to_move(wanted)}
    return _publish(services, notifications, moved)


def _sender(
    notification: Notification, application: str, services: IntakeServices
) -> tuple[str, QueueRoute] | None:
    """Returns whose notification this is and which channels' queues it will use, for fairness.

    Returns None unless the priority is normal, since no other notification is ever moved.
    """
    if notification.priority != "normal":
        return None
    channel, template = notification.channel, notification.template
    route = route_of(
        channel, template, notification.channels, services.templates, services.settings
    )
    return sender_name(application, notification.tenant), route


def _publish(
    services: IntakeServices, notifications: Sequence[Notification], moved: Container[str]
) -> list[NotifyError | None]:
    if len(notifications) == 1:
        # Single sends share one connection, whereas ``send_many`` needs a connection to itself.
        try:
            services.client.send(notifications[0], moved=moved)
        except NotifyError as error:
            return [error]
        return [None]
    confirms: dict[str, NotifyError | None] = {}
    outage = None
    # Fairness has already counted the unmoved notifications as waiting in the normal queues.
    # Publish them first, so that its next measurement of those queues finds them.
    unmoved_first = sorted(notifications, key=lambda each: each.id in moved)
    for sent in services.client.send_many(unmoved_first, moved=moved):
        confirms[sent.id] = sent.error
        if isinstance(sent.error, BrokerUnavailable | Unconfirmed):
            # Give up on the rest: each would wait just as long, and fail in the same way.
            outage = sent.error
            break
    errors = [confirms.get(each.id, outage) for each in notifications]
    for each in errors:
        services.metrics.publishes.labels(publish_outcome(each)).inc()
    return errors
