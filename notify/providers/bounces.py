"""Reads a bounce that came by mail (RFC 3464; RFC 6533 beyond ASCII) as a delivery receipt. Pure.

Anybody can send such a mail, and ids such as ``order-7`` are easy to guess. So a bounce counts only
if the headers that it returns have the token of that very notification, which nobody has seen but
its recipient and the servers on the way.
"""

from dataclasses import replace
from datetime import datetime
from email import message_from_bytes
from email.message import Message
from typing import Final, cast

from notify.config import Settings
from notify.config.receipts import ReceiptScope
from notify.core.receipts import DeliveryReceipt
from notify.errors import ForgedReceipt, InvalidInput
from notify.providers.receipts import read_receipt

_STATUS: Final = "message/delivery-status"
_RETURNED: Final = (
    *("message/rfc822", "text/rfc822-headers"),
    *("message/global", "message/global-headers"),
)


def read_bounce(mail: bytes, settings: Settings, now: datetime) -> DeliveryReceipt:
    """Returns what a delivery status notification says of the recipient of our mail.

    Raises ``InvalidInput`` for any other mail, ``ForgedReceipt``, or ``ConfigError`` if the file of
    the channel is invalid.
    """
    reports, headers = _read_report(mail)
    id, generation, token = (
        headers.get(f"x-notification-{name}", "") for name in ("id", "generation", "token")
    )
    if not (id and token):
        raise InvalidInput('it returns no headers of a mail that was sent with receipts = "dsn"')
    settings.raise_if_invalid("email")
    channel = settings.channels.get("email")
    for provider in channel.providers if channel else ():
        spec, scope = provider.receipt_spec, ReceiptScope("email", provider.name, id, generation)
        if spec and spec.format == "dsn" and settings.receipts.allows(scope, token):
            break
    else:
        raise ForgedReceipt("token")

    recipient = _address(headers.get("to", ""))
    own = [each for each in reports if _address(each.get("final-recipient", "")) == recipient]
    report = (own or reports)[0]
    # RFC 3464, 2.1.1 and 2.3.3: an action is in any case, and a comment may follow it.
    action = report["action"].partition("(")[0].strip().lower()
    receipt = read_receipt(report | {"action": action}, spec, scope, now)
    if not isinstance(receipt, DeliveryReceipt):
        raise InvalidInput("its action is unknown")
    # An alias is not dead just because it forwards to an address that is.
    return receipt if own else replace(receipt, suppress=False)


def _read_report(mail: bytes) -> tuple[list[dict[str, str]], dict[str, str]]:
    """Returns the fields about each recipient, and the headers of the returned mail."""
    # The standard library splits only the older of the two types into its groups of fields.
    mail = mail.replace(b"message/global-delivery-status", _STATUS.encode())
    try:
        parts = list(message_from_bytes(mail).walk())
        statuses = [part for part in parts if part.get_content_type() == _STATUS]
        groups = map(_fields, statuses[0].walk() if statuses else ())
        reports = [fields for fields in groups if "action" in fields]
        returned = next((part for part in parts if part.get_content_type() in _RETURNED), Message())
        if returned.is_multipart():
            original = cast(Message, returned.get_payload(0))
        else:
            original = message_from_bytes(cast(bytes, returned.get_payload(decode=True) or b""))
    except Exception:
        # The parser has no error of its own for hostile input, such as a thousand nested parts.
        raise InvalidInput("it cannot be read as a mail") from None
    if not reports:
        raise InvalidInput("it is no delivery status notification")
    return reports, _fields(original)


def _fields(part: Message) -> dict[str, str]:
    """Returns the unfolded headers, by their names in lower case."""
    return {name.lower(): " ".join(value.split()) for name, value in part.raw_items()}


def _address(text: str) -> str:
    """Returns the address in ``rfc822; ada@example.com`` or ``<ada@example.com>``."""
    return text.rpartition(";")[2].rpartition("<")[2].strip(" >").lower()
