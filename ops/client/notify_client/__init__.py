"""A small client for the HTTP API of Notify."""

from typing import TYPE_CHECKING

from notify_client.callbacks import verify_callback
from notify_client.client import Client
from notify_client.endpoints import Delivery, DeliveryAttempt, Endpoint
from notify_client.errors import (
    IdReused,
    InvalidCallback,
    InvalidRequest,
    NotAllowed,
    NotFound,
    NotifyError,
    RateLimited,
    TooLate,
    Unavailable,
)
from notify_client.inbox import InboxItem, InboxPage
from notify_client.people import Person
from notify_client.preferences import Category, CategoryPreferences, ChannelPreference, Links
from notify_client.previews import Preview
from notify_client.request import Attachment, Fields, Notification
from notify_client.results import (
    Accepted,
    AcceptedEmail,
    AcknowledgedEvent,
    CallbackEvent,
    Content,
    DeclinedEvent,
    ReplyEvent,
    Status,
    Suppression,
)
from notify_client.schedules import EarlyOccurrence, Occurrence, Schedule
from notify_client.sequences import (
    AcceptedSequence,
    Acknowledgement,
    NewSequence,
    SequenceStatus,
    StepStatus,
)
from notify_client.tenants import Account, Tenant, TenantTexts
from notify_client.topics import BroadcastStatus, MissedRun
from notify_client.usage import Usage, UsageRow

if TYPE_CHECKING:
    from notify_client.async_client import AsyncClient
else:

    def __getattr__(name: str) -> object:
        """Imports asyncio only for the programs that use it."""
        if name != "AsyncClient":
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from notify_client.async_client import AsyncClient

        return AsyncClient


__all__ = [
    "Accepted",
    "AcceptedEmail",
    "AcceptedSequence",
    "Account",
    "AcknowledgedEvent",
    "Acknowledgement",
    "AsyncClient",
    "Attachment",
    "BroadcastStatus",
    "CallbackEvent",
    "Category",
    "CategoryPreferences",
    "ChannelPreference",
    "Client",
    "Content",
    "DeclinedEvent",
    "Delivery",
    "DeliveryAttempt",
    "EarlyOccurrence",
    "Endpoint",
    "Fields",
    "IdReused",
    "InboxItem",
    "InboxPage",
    "InvalidCallback",
    "InvalidRequest",
    "Links",
    "MissedRun",
    "NewSequence",
    "NotAllowed",
    "NotFound",
    "Notification",
    "NotifyError",
    "Occurrence",
    "Person",
    "Preview",
    "RateLimited",
    "ReplyEvent",
    "Schedule",
    "SequenceStatus",
    "Status",
    "StepStatus",
    "Suppression",
    "Tenant",
    "TenantTexts",
    "TooLate",
    "Unavailable",
    "Usage",
    "UsageRow",
    "verify_callback",
]
