"""Adds the fields that are specific to a broadcast while its request is being accepted.

A broadcast sends one workflow (a template with rules for choosing channels) to an audience: the
subscribers of topics, and people listed by id. It is queued as a single notification, which a
worker later expands into one *run* of the workflow for each person. Apart from the fields set here,
it is accepted like a request for one person's run.
"""

from collections.abc import Iterable
from datetime import datetime
from typing import Any

from notify.config.api_keys import ApiKey
from notify.core.notification import Notification
from notify.core.placeholders import AUDIENCE_RECIPIENT
from notify.core.time.clock import site_now
from notify.core.workflows.broadcasts import BroadcastOrigin, read_audience
from notify.core.workflows.runs import PERSON
from notify.errors import InvalidNotification
from notify.intake.request import SendRequest


def addressed_to(
    topics: Iterable[str] = (), people: Iterable[str | int] = (), exclude: Iterable[str | int] = ()
) -> dict[str, Any]:
    """Returns the fields that make a request a broadcast. Raises ``InvalidNotification``."""
    audience = read_audience({"topics": topics, "people": people, "exclude": exclude})
    if not audience["topics"] and not audience["people"]:
        raise InvalidNotification("topics", "or people must name somebody")
    return {"channel": PERSON, "recipient": AUDIENCE_RECIPIENT, "broadcast": audience}


def broadcast_fields(request: SendRequest) -> dict[str, Any]:
    """Returns the notification's field ``via``, which records when the broadcast is due.

    People who subscribe to a topic after that time are not part of the audience.
    """
    due = request.send_at or request.created_at or site_now()
    return {"via": BroadcastOrigin(due=due).to_dict()}


def accepted_from(key: ApiKey, broadcast: Notification, now: datetime) -> Notification:
    """Returns the broadcast as accepted with this API key at the time ``now``.

    It names the key's rate limit, which the worker applies while it expands the broadcast. A due
    time in the past becomes ``now``.
    """
    rate = {"rate": f"{key.name}:{key.rate}"} if key.rate else {}
    via = BroadcastOrigin(due=max(now, broadcast.origin.due))
    changed = broadcast.evolve(broadcast={**broadcast.broadcast, **rate}, via=via.to_dict())
    return changed.for_request(broadcast.request_hash)
