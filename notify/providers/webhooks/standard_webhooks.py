"""Signs and verifies webhooks as https://www.standardwebhooks.com specifies. Pure.

The signature is an HMAC-SHA256 of ``id.timestamp.body`` with a shared key. The id is the same for
every attempt. Timestamp and signature are new each time, because receivers reject webhooks that are
older than five minutes.
"""

import hmac
import re
from base64 import b64decode
from collections.abc import Sequence
from contextlib import suppress
from datetime import UTC, datetime
from typing import Final

from standardwebhooks import Webhook

from notify.core.text.exact_json import compact_json
from notify.core.text.untrusted_json import read_json

# The clock difference that the Standard Webhooks libraries accept, in either direction.
TOLERANCE: Final = 300.0
_SECONDS: Final = re.compile(r"[0-9]{1,11}")
_MAC_SIZE: Final = 32


def headers(id: str, timestamp: int, body: bytes, secrets: Sequence[str]) -> dict[str, str]:
    """The headers of one attempt, with a signature for each of ``secrets``.

    ``body`` is the UTF-8 text that is sent, ``timestamp`` in epoch seconds.
    """
    values = {"webhook-id": id, "webhook-timestamp": str(timestamp)}
    if secrets:
        text = body.decode()
        signatures = [_sign(secret, id, timestamp, text) for secret in secrets]
        values["webhook-signature"] = " ".join(signatures)
    return values


def rejection_reason(
    secret: str,
    *,
    id: str,
    timestamp: str,
    signature: str,
    body: bytes,
    now: float,
    tolerance: float = TOLERANCE,
) -> str:
    """Returns why a receiver must reject this webhook, or "" if it is valid.

    Headers and body are untrusted input. The signature is checked before the age, so that "too old"
    also says that the signature is right.
    """
    if not _SECONDS.fullmatch(timestamp):
        return "malformed: the timestamp must be whole epoch seconds"
    macs = _parse_signatures(signature)
    if not macs:
        return 'malformed: the signature must have "v1," and base64 of 32 bytes'

    def is_signed(content: bytes) -> bool:
        try:
            expected = _sign(secret, id, int(timestamp), content.decode())
        except UnicodeError:  # webhooks are text, so nobody has signed this
            return False
        mac = b64decode(expected.partition(",")[2])
        return any(hmac.compare_digest(mac, each) for each in macs)

    if not is_signed(body):
        # Undo the two changes that receivers often make to a body by accident.
        if is_signed(body.removesuffix(b"\n").removesuffix(b"\r")):
            return "changed body: it has got a line break at its end"
        with suppress(ValueError):
            compact = compact_json(read_json(body))
            if is_signed(compact.encode()):
                return (
                    "changed body: it was read as JSON and written again; check the bytes received"
                )
        return "wrong secret, or another id, timestamp or body: no signature matches"

    age = now - int(timestamp)
    if age > tolerance:
        return f"too old: signed {age:.0f} s ago, {tolerance:.0f} s are accepted"
    if age < -tolerance:
        return f"too new: signed {-age:.0f} s ahead, {tolerance:.0f} s are accepted"
    return ""


def _sign(secret: str, id: str, timestamp: int, body: str) -> str:
    return Webhook(secret).sign(id, datetime.fromtimestamp(timestamp, UTC), body)


def _parse_signatures(header: str) -> list[bytes]:
    """Returns the signatures of version 1. Senders may add other versions, which are ignored."""
    macs = []
    for signature in header.split():
        version, _, encoded = signature.partition(",")
        if version == "v1":
            with suppress(ValueError):
                macs.append(b64decode(encoded, validate=True))
    return [mac for mac in macs if len(mac) == _MAC_SIZE]
