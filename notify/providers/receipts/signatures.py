"""Checks the signatures that vendors put on their receipts. Pure.

Only Standard Webhooks limits a signature's age. Other vendors repeat a request for hours, and a
receipt that is replayed changes nothing.
"""

import hashlib
import hmac
import re
from base64 import b64decode, b64encode, urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Final
from urllib.parse import parse_qsl, urlsplit

from notify.core.text.untrusted_json import read_json
from notify.providers.http.answers import find
from notify.providers.webhooks.standard_webhooks import rejection_reason

_MAX_FIELDS: Final = 1000


@dataclass(frozen=True, kw_only=True, slots=True, repr=False)
class VendorRequest:
    """A request as the vendor sent it.

    ``url`` is the public one, whatever a proxy has made of it. Names of headers are in lower case.
    """

    url: str
    headers: Mapping[str, str]
    body: bytes
    received_at: datetime

    def content(self, format: str, encoding: str = "utf-8") -> Any:
        """Decodes the request in one of the formats of ``ReceiptSpec``. Raises ``ValueError``.

        ``encoding`` is that of a form or a query. A form that is sent with GET is in the query.
        """
        if format == "any":
            start = self.body.lstrip()[:1]
            format = {b"": "query", b"{": "json", b"[": "json"}.get(start, "form")
        if format == "query" or (format == "form" and not self.body):
            return dict(_fields(urlsplit(self.url).query, encoding))
        if format == "form":
            return dict(_fields(self.body.decode(encoding), encoding))
        return read_json(self.body)


def _fields(text: str, encoding: str = "utf-8") -> list[tuple[str, str]]:
    return parse_qsl(text, keep_blank_values=True, encoding=encoding, max_num_fields=_MAX_FIELDS)


def _same(expected: str, given: Any) -> bool:
    return isinstance(given, str) and given.isascii() and hmac.compare_digest(expected, given)


def _twilio(request: VendorRequest, key: str) -> bool:
    """Checks an HMAC-SHA1 of the URL and the sorted form: twilio.com/docs/usage/security.

    Twilio signs some URLs with their port and some without, so its own libraries try both.
    """
    url = urlsplit(request.url)
    host = url.netloc.removesuffix(f":{url.port}")
    port = url.port or (443 if url.scheme == "https" else 80)
    form = "".join(name + value for name, value in sorted(set(_fields(request.body.decode()))))
    for netloc in (host, f"{host}:{port}"):
        text = url._replace(netloc=netloc).geturl() + form
        mac = hmac.digest(key.encode(), text.encode(), "sha1")
        if _same(b64encode(mac).decode(), request.headers.get("x-twilio-signature")):
            return True
    return False


def _vonage(request: VendorRequest, key: str) -> bool:
    """Checks ``sig`` of the other fields, by any of the five methods that an account can choose.

    See developer.vonage.com/en/getting-started/concepts/signing-messages.
    """
    fields = request.content("any")
    if not isinstance(fields, dict):
        return False
    if "sig" not in fields:
        return _vonage_token(request, key)
    given = str(fields.pop("sig", "")).lower()
    text = "".join(f"&{name}={re.sub('[&=]', '_', str(fields[name]))}" for name in sorted(fields))
    macs = [hashlib.md5((text + key).encode()).digest()] + [
        hmac.digest(key.encode(), text.encode(), method)
        for method in ("md5", "sha1", "sha256", "sha512")
    ]
    return any(_same(mac.hex(), given) for mac in macs)


def _vonage_token(request: VendorRequest, key: str) -> bool:
    """Checks the JWT of the Messages API, which is always HS256, and its hash of the body."""
    text, _, given = request.headers.get("authorization", "").rpartition(" ")[2].rpartition(".")
    mac = hmac.digest(key.encode(), text.encode(), "sha256")
    if not _same(urlsafe_b64encode(mac).decode().rstrip("="), given):
        return False
    signed = find(read_json(urlsafe_b64decode(text.partition(".")[2] + "==")), "payload_hash")
    return _same(hashlib.sha256(request.body).hexdigest(), signed)


def _mailgun(request: VendorRequest, key: str) -> bool:
    """Checks an HMAC-SHA256 of a timestamp and a nonce. It does not cover the event.

    A subaccount's events also have a ``parent-signature``, made with the main account's key.
    """
    signature = find(request.content("json"), "signature")
    text = f"{find(signature, 'timestamp')}{find(signature, 'token')}"
    mac = hmac.digest(key.encode(), text.encode(), "sha256")
    names = ("signature", "parent-signature")
    return any(_same(mac.hex(), find(signature, name)) for name in names)


def _standard_webhooks(request: VendorRequest, key: str) -> bool:
    """Checks the headers webhook-*, which are called svix-* where Svix sends for the vendor."""
    id, timestamp, signature = (
        request.headers.get(f"webhook-{name}") or request.headers.get(f"svix-{name}", "")
        for name in ("id", "timestamp", "signature")
    )
    now = request.received_at.timestamp()
    return not rejection_reason(
        key, id=id, timestamp=timestamp, signature=signature, body=request.body, now=now
    )


def _meta(request: VendorRequest, key: str) -> bool:
    """Checks an HMAC-SHA256 of the body, as Meta sends it for WhatsApp."""
    mac = hmac.digest(key.encode(), request.body, "sha256")
    return _same(f"sha256={mac.hex()}", request.headers.get("x-hub-signature-256"))


def _plivo(request: VendorRequest, key: str) -> bool:
    """Checks an HMAC-SHA256 of the URL without its query, and a nonce. It does not cover the event.

    The header with "ma" is signed with the main account's token, the other with the subaccount's.
    """
    text = request.url.partition("?")[0] + request.headers.get("x-plivo-signature-v2-nonce", "")
    expected = b64encode(hmac.digest(key.encode(), text.encode(), "sha256")).decode()
    names = ("x-plivo-signature-v2", "x-plivo-signature-ma-v2")
    return any(_same(expected, request.headers.get(name)) for name in names)


def _sendgrid(request: VendorRequest, key: str) -> bool:
    """Checks an ECDSA signature of the timestamp and the body. The key is public, in DER."""
    # The imports are lazy, so that an API without such a provider saves the library's memory.
    from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
    from cryptography.hazmat.primitives.asymmetric import ec
    from cryptography.hazmat.primitives.hashes import SHA256
    from cryptography.hazmat.primitives.serialization import load_der_public_key

    timestamp, signature = (
        request.headers.get(f"x-twilio-email-event-webhook-{name}", "")
        for name in ("timestamp", "signature")
    )
    try:
        public = load_der_public_key(b64decode(key))
        if not isinstance(public, ec.EllipticCurvePublicKey):
            return False
        public.verify(b64decode(signature), timestamp.encode() + request.body, ec.ECDSA(SHA256()))
    except (InvalidSignature, UnsupportedAlgorithm):
        return False
    return True


def _telnyx(request: VendorRequest, key: str) -> bool:
    """Checks an Ed25519 signature of the timestamp and the body. The key is public."""
    # The imports are lazy, for the same reason.
    from cryptography.exceptions import InvalidSignature
    from cryptography.hazmat.primitives.asymmetric import ed25519

    signature = b64decode(request.headers.get("telnyx-signature-ed25519", ""))
    signed = f"{request.headers.get('telnyx-timestamp', '')}|".encode() + request.body
    try:
        ed25519.Ed25519PublicKey.from_public_bytes(b64decode(key)).verify(signature, signed)
    except InvalidSignature:
        return False
    return True


CHECKS: Final[Mapping[str, Callable[[VendorRequest, str], bool]]] = {
    "mailgun": _mailgun,
    "meta": _meta,
    "plivo": _plivo,
    "sendgrid": _sendgrid,
    "standard-webhooks": _standard_webhooks,
    "telnyx": _telnyx,
    "twilio": _twilio,
    "vonage": _vonage,
}
"""Each returns whether the request is signed with the key, or raises ``ValueError``."""
