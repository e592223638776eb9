"""A small client for the HTTP API of Notify."""

from notify_client.callbacks import verify_callback
from notify_client.client import Client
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
from notify_client.request import Attachment, Fields, Notification
from notify_client.results import Accepted, CallbackEvent, Status, Suppression

__all__ = [
    "Accepted",
    "Attachment",
    "CallbackEvent",
    "Client",
    "Fields",
    "IdReused",
    "InboxItem",
    "InboxPage",
    "InvalidCallback",
    "InvalidRequest",
    "NotAllowed",
    "NotFound",
    "Notification",
    "NotifyError",
    "Person",
    "RateLimited",
    "Status",
    "Suppression",
    "TooLate",
    "Unavailable",
    "verify_callback",
]
