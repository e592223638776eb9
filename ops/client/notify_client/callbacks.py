"""Verifies status callbacks, which are signed as Standard Webhooks defines."""

import hmac
import json
import time
from base64 import b64decode, b64encode
from collections.abc import Mapping

from notify_client.errors import InvalidCallback
from notify_client.results import AcknowledgedEvent, CallbackEvent, DeclinedEvent, ReplyEvent


def verify_callback(
    body: bytes, headers: Mapping[str, str], secret: str, *, tolerance: float = 300.0
) -> CallbackEvent:
    """Returns the event in a raw request body, or raises ``InvalidCallback``.

    The request's timestamp may be off by ``tolerance`` seconds. A ``secret`` that is empty or not
    base64 raises ``ValueError``. A reply by SMS or WhatsApp is a ``ReplyEvent``, and a
    sequence's ending is an ``AcknowledgedEvent`` or a ``DeclinedEvent``.
    """
    found = {name.lower(): value for name, value in headers.items()}
    try:
        id, timestamp = found["webhook-id"], int(found["webhook-timestamp"])
        signatures = found["webhook-signature"].encode().split()
    except (KeyError, ValueError):
        raise InvalidCallback("The webhook-* headers are missing or malformed") from None
    expected = sign(body, id, timestamp, secret).encode()
    if not any(hmac.compare_digest(expected, each) for each in signatures):
        raise InvalidCallback("The signature does not match the secret and the raw body")
    if abs(time.time() - timestamp) > tolerance:
        raise InvalidCallback(f"The timestamp is off by more than {tolerance:g} seconds")
    try:
        data = json.loads(body)["data"]
        kinds: dict[str, type[CallbackEvent]] = {
            "received": ReplyEvent,
            "acknowledged": AcknowledgedEvent,
            "declined": DeclinedEvent,
        }
        return kinds.get(data["state"], CallbackEvent).from_json(data)
    except (AttributeError, KeyError, TypeError, ValueError):
        raise InvalidCallback("The body is not a status event") from None


def sign(body: bytes, id: str, timestamp: int, secret: str) -> str:
    """Returns the value of the ``webhook-signature`` header."""
    text = secret.strip().removeprefix("whsec_").rstrip("=")
    try:
        key = b64decode(text + "=" * (-len(text) % 4), validate=True)
    except ValueError:
        key = b""
    if not key:
        raise ValueError("The callback's secret must be base64, and not empty")
    content = f"{id}.{timestamp}.".encode(errors="replace") + body
    return f"v1,{b64encode(hmac.digest(key, content, 'sha256')).decode()}"
