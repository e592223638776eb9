"""Publishes what was accepted with an API key, each to its own queue or to the bulk queue."""

from collections.abc import Container, Sequence

from notify.core.notification import Notification
from notify.errors import BrokerUnavailable, NotifyError, Unconfirmed
from notify.intake.fairness import QueueRoute, route_of, sender_name
from notify.intake.services import IntakeServices
from notify.stores.broker.publisher import publish_outcome


def publish(
    services: IntakeServices, application: str | None, notifications: Sequence[Notification]
) -> list[NotifyError | None]:
    """Returns the error of each, or None. Without an ``application``, none of them is moved."""
    moved = set[str]()
    if application and services.settings.api.fairness:
        wanted = [_sender(each, application, services) for each in notifications]
        moved = {notifications[position].id for position in services.fairness.to_move(wanted)}
    return _publish(services, notifications, moved)


def _sender(
    notification: Notification, application: str, services: IntakeServices
) -> tuple[str, QueueRoute] | None:
    """Returns the sender and the route of a notification that can be moved."""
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
        # Single ones share one connection, whereas ``send_many`` needs one to itself.
        try:
            services.client.send(notifications[0], moved=moved)
        except NotifyError as error:
            return [error]
        return [None]
    confirms: dict[str, NotifyError | None] = {}
    outage = None
    # Fairness measures the normal queues, so it must soon find there what it has let stay.
    unmoved_first = sorted(notifications, key=lambda each: each.id in moved)
    for sent in services.client.send_many(unmoved_first, moved=moved):
        confirms[sent.id] = sent.error
        if isinstance(sent.error, BrokerUnavailable | Unconfirmed):
            # Each of the others would wait as long for the same result.
            outage = sent.error
            break
    errors = [confirms.get(each.id, outage) for each in notifications]
    for each in errors:
        services.metrics.publishes.labels(publish_outcome(each)).inc()
    return errors
