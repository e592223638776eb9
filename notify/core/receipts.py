"""Delivery receipts: what a provider says about a notification after it has taken it."""

from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum


class ReceiptState(StrEnum):
    """What a receipt says, whatever the vendor calls it."""

    PENDING = "pending"
    DELIVERED = "delivered"
    UNDELIVERED = "undelivered"
    OPTED_OUT = "opted_out"
    """The recipient has complained or unsubscribed, which says nothing about the delivery."""


@dataclass(frozen=True, kw_only=True, slots=True)
class DeliveryReceipt:
    """One event from a provider. It holds neither the recipient nor content.

    It names its notification by our ``id``, by ``provider_id``, or by both. ``generation`` is known
    if the request carried it to the provider. ``at`` is the provider's time of the event, or else
    ``received_at``. ``reason`` and ``suppress`` are what the provider's profile says of ``code``;
    ``detail`` is a redacted excerpt.
    """

    channel: str
    provider: str
    state: ReceiptState
    at: datetime
    received_at: datetime
    id: str | None = None
    generation: int | None = None
    provider_id: str | None = None
    code: str = ""
    reason: str = ""
    detail: str = ""
    suppress: bool = False
