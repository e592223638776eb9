"""Validates a request to send an event to a tenant, and builds its notification.

A tenant is one of an application's customers, and can register webhook endpoints. An event has a
type and JSON data. It is queued as one webhook notification whose recipient is a placeholder for
the tenant, and a worker later delivers it to the tenant's endpoints that want this type. Apart from
the checks here, it is accepted like any webhook.
"""

from collections.abc import Mapping
from typing import Any

from notify.core.directory.endpoints import MAX_EVENT_BYTES, check_event
from notify.core.directory.tenant import read_tenant_id
from notify.core.labels import BROADCAST_LABEL, EVENT_TYPE_LABEL, TENANT_LABEL
from notify.core.notification import Notification
from notify.core.placeholders import address_of, is_tenants_address
from notify.core.workflows.broadcasts import MAX_BROADCAST_ID
from notify.core.workflows.runs import MAX_RUN_LABELS
from notify.errors import InvalidNotification
from notify.intake.request import SendRequest


def as_event(tenant: str | int, type: str, data: Mapping[str, Any] | None) -> dict[str, Any]:
    """Returns the fields that make a request an event. Raises ``InvalidNotification``."""
    id, content = read_tenant_id(tenant), {"type": type, "data": {} if data is None else data}
    return {"channel": "webhook", "recipient": address_of(id), "tenant": id, "data": content}


def is_event_request(request: SendRequest) -> bool:
    """Whether the request is a webhook that is addressed to its tenant instead of a URL."""
    return request.channel == "webhook" and is_tenants_address(
        request.recipient, str(request.tenant)
    )


def build_event(request: SendRequest, values: Mapping[str, Any]) -> Notification:
    """Validates a request for a tenant's event, and builds the notification.

    ``values`` are the request's fields for the notification. Raises ``InvalidNotification``.
    """
    for name in ("template", "subject", "body", "send_at", "local_time"):
        if getattr(request, name) is not None:
            raise InvalidNotification(name, "cannot be used in an event")
    check_event(request.data)
    # The id and the labels have lower limits than usual, because each delivery to an endpoint is a
    # notification with a longer id and more labels. The limits are shared with broadcasts and
    # workflow runs, which also produce further notifications.
    if len(request.id) > MAX_BROADCAST_ID:
        raise InvalidNotification("id", f"must be at most {MAX_BROADCAST_ID} characters")
    if not isinstance(request.labels, Mapping) or len(request.labels) > MAX_RUN_LABELS:
        raise InvalidNotification("labels", f"must be at most {MAX_RUN_LABELS} for an event")
    # Notify's own labels. The deliveries inherit ``BROADCAST_LABEL``, which despite its name links
    # them to their event.
    own = {
        TENANT_LABEL: request.tenant,
        BROADCAST_LABEL: request.id,
        EVENT_TYPE_LABEL: request.data["type"],
    }
    event = Notification(**{**values, "labels": {**request.labels, **own}})
    if event.size > MAX_EVENT_BYTES:
        problem = f"makes the event larger than {MAX_EVENT_BYTES} bytes"
        raise InvalidNotification("data", problem, too_large=True)
    return event
