"""Delivery receipts: a provider's reports on what became of the notifications that it accepted.

The API translates each vendor's webhook into a ``DeliveryReceipt``, and publishes it with
``encode_receipt``. The archiver (the process that writes to the SQL archive) decodes it, and
updates the notification's record. A generation is one send of a notification's id; sending it again
starts the next. A provider's profile is the file that describes the vendor's API and its status
codes.
"""

import json
from dataclasses import dataclass
from datetime import UTC, datetime
from enum import StrEnum
from typing import Final, get_type_hints

from notify.core.copies import CopyRecord
from notify.core.message import CONTENT_TYPE, Message
from notify.core.text.untrusted_json import read_json
from notify.errors import MessageError

VERSION: Final = 1
# Unless they are set, these fields are left out of the published message, and out of the hash by
# which the archive recognizes a duplicate receipt. ``unwanted`` is never part of that hash.
OPTIONAL_FIELDS: Final = ("recipient_key", "part", "parts", "unsubscribe", "tenant")
_OMITTED_IF_UNSET: Final = (*OPTIONAL_FIELDS, "unwanted")

CLICKED: Final = "clicked"
CLICK_CODE: Final = "(clicked)"
"""The ``code`` that, with the state ``UNLISTED``, stands for a click on a link. It cannot be
confused with a vendor's status, because those are never stored with parentheses.
"""


class ReceiptState(StrEnum):
    """The status in a receipt, independent of the vendor's own terms."""

    PENDING = "pending"
    DELIVERED = "delivered"
    UNDELIVERED = "undelivered"
    OPTED_OUT = "opted_out"
    """The recipient has complained or unsubscribed. The message counts as undelivered only if the
    receipt has a ``reason``.
    """
    UNLISTED = "unlisted"
    """The provider's profile does not list this status, which is in the receipt's ``code``."""


@dataclass(frozen=True, kw_only=True, slots=True)
class DeliveryReceipt:
    """One event from a provider. It holds neither the recipient nor content.

    It names its notification by our ``id``, by ``provider_id``, or by both. ``generation`` is known
    if the request carried it to the provider. ``at`` is the provider's time of the event, or else
    ``received_at``. ``code`` is the vendor's status. The provider's profile translates it into
    ``reason`` and ``suppress`` (stop sending to this address), and ``detail`` explains it.

    ``recipient_key`` is the hash of the email address that the event names. ``part`` identifies the
    part of a long SMS that the event is about, and ``parts`` is their number, if the event gives
    it.

    ``unsubscribe`` marks an event that is clearly an unsubscribe, which blocks fewer messages than
    a complaint. An event with ``unsubscribe`` but without ``suppress`` is an opt-out of WhatsApp's
    marketing messages. ``unwanted`` marks an SMS or WhatsApp message that was blocked, or that the
    recipient has opted out of. Such a message must not be tried at another provider. ``tenant`` is
    set if the event came to the URL of that tenant's account.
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
    recipient_key: str = ""
    part: str = ""
    parts: int | None = None
    unsubscribe: bool = False
    unwanted: bool = False
    tenant: str = ""

    @property
    def is_click(self) -> bool:
        """Whether somebody has clicked a link in the email. That says nothing about its state."""
        return self.state is ReceiptState.UNLISTED and self.code == CLICK_CODE

    @property
    def event(self) -> str:
        """The name of the event: "clicked", or else the receipt's state."""
        return CLICKED if self.is_click else self.state

    @property
    def refuses_marketing(self) -> bool:
        """Whether the message has failed because its recipient has opted out of marketing."""
        return self.unsubscribe and not self.suppress and self.state is ReceiptState.UNDELIVERED

    @property
    def denies_delivery(self) -> bool:
        """Whether the receipt says that the message did not arrive.

        That includes an opt-out with a ``reason``, which means that the provider withheld the
        message because the recipient had opted out earlier.
        """
        is_withheld = self.state is ReceiptState.OPTED_OUT and bool(self.reason)
        return is_withheld or self.state is ReceiptState.UNDELIVERED


@dataclass(frozen=True, kw_only=True, slots=True)
class AppliedReceipt:
    """A receipt, together with the generation of the notification that it was matched to.

    ``conflict`` is true if the receipt contradicts that generation's state. ``of_recipient`` is
    false if the receipt cannot affect that state, because it is about a ``copy`` (a cc or bcc
    address), or does not say which addressee it is about.
    """

    receipt: DeliveryReceipt
    generation: int
    conflict: bool
    of_recipient: bool = True
    copy: CopyRecord | None = None


_TYPES: Final = get_type_hints(DeliveryReceipt)


def encode_receipt(receipt: DeliveryReceipt) -> Message:
    """Builds the message for the exchange ``notify.receipts``."""
    fields = ((name, getattr(receipt, name)) for name in _TYPES)
    values = {name: value for name, value in fields if value or name not in _OMITTED_IF_UNSET}
    return Message(
        body=json.dumps({"v": VERSION, **values}, default=datetime.isoformat).encode(),
        headers={},
        properties={"content_type": CONTENT_TYPE, "delivery_mode": 2, "type": "notify.receipt"},
        routing_key=f"{receipt.channel}.{receipt.provider}",
    )


def decode_receipt(body: bytes) -> DeliveryReceipt:
    """Decodes a message from ``encode_receipt``, ignoring fields that a later release may add.

    Raises ``MessageError``, which quotes nothing of the message.
    """
    try:
        values = read_json(body)
        if values["v"] != VERSION:
            raise ValueError
        values["state"] = ReceiptState(values["state"])
        for name in ("at", "received_at"):
            values[name] = datetime.fromisoformat(values[name]).astimezone(UTC)
        known = {name: value for name, value in values.items() if name in _TYPES}
        if not all(isinstance(value, _TYPES[name]) for name, value in known.items()):
            raise ValueError
        receipt = DeliveryReceipt(**known)
        for number in (receipt.generation, receipt.parts):
            if isinstance(number, bool) or not 0 <= (number or 0) < 2**31:
                raise ValueError
    except (KeyError, OverflowError, TypeError, ValueError):
        raise MessageError(f"it is not a receipt of version {VERSION}") from None
    return receipt
