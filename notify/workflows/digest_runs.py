"""Builds the notification that sends a digest. No I/O.

A digest combines several notifications for one person, its items, into one. It is sent as a run: a
notification on the channel ``person``, which a worker takes through a workflow's steps. This run
has no content of its own, since the items are in Redis. It inherits from an item only the fields
that say where and how to send, which are called its route here.
"""

from collections.abc import Mapping
from typing import Any

from notify.core.labels import DIGEST_LABEL, TENANT_LABEL
from notify.core.notification import Notification
from notify.core.workflows.broadcasts import BroadcastOrigin
from notify.core.workflows.runs import PASSED_FIELDS, PERSON
from notify.stores.ledger.digests import Digest


def route_of(like: Notification) -> dict[str, Any]:
    """Returns the fields that a digest's run inherits from an item, or from another digest.

    They are stored as JSON.
    """
    # ``to`` overrides the person's stored data. ``PASSED_FIELDS`` are those that a run hands on to
    # its emails and push messages, such as the sender. ``channels`` limits the run to some
    # channels, and ``conditional`` says that its workflow has conditions.
    names = "recipient", "template_version", "to", "tenant", "callback", *PASSED_FIELDS
    route = {
        name: value
        for name in (*names, "channels", "conditional")
        if (value := getattr(like, name))
    }
    # ``via`` describes the broadcast (one workflow for many people) that a run came from. The route
    # keeps only whether there was one.
    return route | {"via": bool(like.via)}


def digest_run(digest: Digest, route: Mapping[str, Any]) -> Notification:
    """Returns the digest's run. ``route`` is a result of ``route_of``."""
    # If the route came from a broadcast, the digest counts as part of one that was due when the
    # digest began to collect items.
    via = BroadcastOrigin(due=digest.opened_at).to_dict() if route["via"] else {}
    return Notification(
        **{**route, "via": via},
        id=digest.id,
        channel=PERSON,
        priority=digest.priority,
        template=digest.workflow,
        labels=digest_labels(route.get("tenant")),
        created_at=digest.opened_at,
    )


def digest_labels(tenant: str | None) -> dict[str, str]:
    """Returns the labels that mark a run as a digest, and name its tenant (customer) if any."""
    return {DIGEST_LABEL: "true"} | ({TENANT_LABEL: tenant} if tenant else {})
