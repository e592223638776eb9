"""Publishes what the API has accepted, each to its own queue or to the bulk queue."""

from collections.abc import Sequence

from notify.broker.publisher import publish_outcome
from notify.client import Client
from notify.core.notification import Notification
from notify.errors import (
    BrokerUnavailable,
    NotifyError,
    Unconfirmed,
)
from notify.intake.fairness import Route, route_of, sender_name
from notify.web.services import Services


def publish(
    services: Services, application: str | None, notifications: Sequence[Notification]
) -> list[NotifyError | None]:
    """Returns the error of each, or None. Without an ``application``, none of them is moved."""
    moved = set[int]()
    if application and services.settings.api.fairness:
        moved = services.fairness.to_move(
            [_sender(e, application, services) for e in notifications]
        )
    if not moved:
        return _publish_with(services.client, services, notifications)
    errors: dict[int, NotifyError | None] = {}
    staying = [n for n in range(len(notifications)) if n not in moved]
    for client, part in ((services.client, staying), (services.moving_client, sorted(moved))):
        outages = (e for e in errors.values() if isinstance(e, BrokerUnavailable | Unconfirmed))
        if outage := next(outages, None):
            errors |= dict.fromkeys(part, outage)
        elif part:
            results = _publish_with(client, services, [notifications[n] for n in part])
            errors.update(zip(part, results, strict=True))
    return [errors[n] for n in sorted(errors)]


def _sender(
    notification: Notification, application: str, services: Services
) -> tuple[str, Route] | None:
    """Returns the sender and the route of a notification that can be moved."""
    if notification.priority != "normal":
        return None
    channel, template = notification.channel, notification.template
    route = route_of(
        channel, template, notification.channels, services.templates, services.settings
    )
    return sender_name(application, notification.tenant), route


def _publish_with(
    client: Client, services: Services, notifications: Sequence[Notification]
) -> list[NotifyError | None]:
    if len(notifications) == 1:
        # Single ones share one connection, whereas ``send_many`` needs one to itself.
        try:
            client.send(notifications[0])
        except NotifyError as error:
            return [error]
        return [None]
    confirms: dict[str, NotifyError | None] = {}
    outage = None
    for sent in client.send_many(notifications):
        confirms[sent.id] = sent.error
        if isinstance(sent.error, BrokerUnavailable | Unconfirmed):
            # Each of the others would wait as long for the same result.
            outage = sent.error
            break
    errors = [confirms.get(each.id, outage) for each in notifications]
    for each in errors:
        services.metrics.publishes.labels(publish_outcome(each)).inc()
    return errors
