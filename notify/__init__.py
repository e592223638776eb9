"""Notify: a notification pipeline on RabbitMQ quorum queues.

from notify import Client, Notification, load_settings

with Client(load_settings()) as client:
    client.send(Notification(channel="sms", recipient="+491701234567", body="Hello"))
"""

from typing import TYPE_CHECKING, Final

from notify.core.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from notify.batches import run_batch
    from notify.client import Client, Sent
    from notify.config import Settings, load_settings
    from notify.core.directory.person import Person
    from notify.core.directory.tenant import Tenant
    from notify.core.fields.attachments import Attachment
    from notify.core.notification import Notification
    from notify.core.workflows.inbox import InboxItem, InboxPage
    from notify.errors import (
        BrokerBlocked,
        BrokerUnavailable,
        ConfigError,
        InvalidNotification,
        NotifyError,
        PublishError,
        QueueDown,
        QueueFull,
        Unavailable,
        Unconfirmed,
        Unroutable,
        UsageError,
    )
    from notify.intake.attachments import attach
    from notify.operations.people.inbox import Inbox
    from notify.operations.people.people import People
    from notify.operations.people.topics import Topics
    from notify.operations.tenants.endpoints import Endpoint, Endpoints
    from notify.operations.tenants.tenants import Tenants
    from notify.schedules.store import Schedules
    from notify.templates import Templates

__all__ = [
    "Attachment",
    "BrokerBlocked",
    "BrokerUnavailable",
    "Client",
    "ConfigError",
    "Endpoint",
    "Endpoints",
    "Inbox",
    "InboxItem",
    "InboxPage",
    "InvalidNotification",
    "Notification",
    "NotifyError",
    "People",
    "Person",
    "PublishError",
    "QueueDown",
    "QueueFull",
    "Schedules",
    "Sent",
    "Settings",
    "Templates",
    "Tenant",
    "Tenants",
    "Topics",
    "Unavailable",
    "Unconfirmed",
    "Unroutable",
    "UsageError",
    "attach",
    "load_settings",
    "run_batch",
]

# Imported when first used: the sandbox and others of our programs need no broker client.
_HOMES: Final = {
    "Attachment": "notify.core.fields.attachments",
    "attach": "notify.intake.attachments",
    "Client": "notify.client",
    "Endpoint": "notify.operations.tenants.endpoints",
    "Endpoints": "notify.operations.tenants.endpoints",
    "Inbox": "notify.operations.people.inbox",
    "InboxItem": "notify.core.workflows.inbox",
    "InboxPage": "notify.core.workflows.inbox",
    "Notification": "notify.core.notification",
    "People": "notify.operations.people.people",
    "Person": "notify.core.directory.person",
    "Schedules": "notify.schedules.store",
    "Sent": "notify.client",
    "Settings": "notify.config",
    "Templates": "notify.templates",
    "Tenant": "notify.core.directory.tenant",
    "Tenants": "notify.operations.tenants.tenants",
    "Topics": "notify.operations.people.topics",
    "load_settings": "notify.config",
    "run_batch": "notify.batches",
}


if not TYPE_CHECKING:
    __getattr__ = lazy_exports(__name__, dict.fromkeys(__all__, "notify.errors") | _HOMES)
