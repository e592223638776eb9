"""The sandbox's push services: FCM, APNs and Web Push.

A push provider with the key ``sandbox`` posts to ``/push/HOST/PATH``. The sandbox checks the form
of each request, and responds as the vendor would. It verifies no signature, and speaks HTTP/1.1.
"""

import json
import re
from base64 import urlsafe_b64encode
from collections.abc import Mapping
from dataclasses import dataclass, replace
from hashlib import sha256
from typing import TYPE_CHECKING, Any, Final, Literal
from uuid import uuid4

from notify.testing.sandbox.answers import ACCEPT, Answer

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePrivateKey

TOKEN_PATH: Final = "/token"
TOKEN_RESPONSE: Final = json.dumps({"access_token": "sandbox-token", "expires_in": 3600})
_MAX_PAYLOAD: Final = 4096
_ENDPOINT: Final = "https://push.notify.invalid/"
_FCM_PATH: Final = re.compile(r"[^/]+/v1/(projects/[^/]+)/messages:send")
_APNS_PATH: Final = re.compile(r"[^/]+/3/device/([^/]+)")
# A token or the last part of an endpoint that begins like this is dead. It is also hexadecimal.
_DEAD: Final = "deaddead"


@dataclass(frozen=True, kw_only=True)
class PushRequest:
    """What a request shows on the device, and the service's own response to it."""

    response: Answer
    title: str = ""
    body: str = ""

    def answer(self, scripted: Answer) -> Answer:
        """Returns the service's response, unless the script has a status or body of its own."""
        if scripted.status != ACCEPT.status or scripted.body is not None:
            return scripted
        own = self.response
        headers = {**own.headers, **scripted.headers}
        return replace(scripted, status=own.status, body=own.body, headers=headers)


def example_device(
    provider: Literal["android", "ios", "web"], name: str = "ada", *, dead: bool = False
) -> str:
    """Returns a valid address for a provider of the shipped ``push.toml``, the same for each name.

    The sandbox reports a ``dead`` device as its vendor would report an uninstalled app.
    """
    token = f"{_DEAD if dead else ''}{sha256(f'{provider} {name}'.encode()).hexdigest()}"[:64]
    if provider != "web":
        return f"{provider}:{token}"
    _, public, auth = _browser_keys(token)
    keys = ".".join(urlsafe_b64encode(each).decode().rstrip("=") for each in (public, auth))
    return f"web:{_ENDPOINT}{token}#{keys}"


def read_push(target: str, headers: Mapping[str, str], body: bytes) -> PushRequest:
    """Reads a request for ``HOST/PATH``. Header names are in lower case."""
    if found := _FCM_PATH.fullmatch(target):
        return _read_fcm(found[1], headers, body)
    if found := _APNS_PATH.fullmatch(target):
        return _read_apns(found[1], headers, body)
    return _read_web_push(target, headers, body)


def _read_fcm(project: str, headers: Mapping[str, str], body: bytes) -> PushRequest:
    def error(status: int, name: str, code: str | None = None) -> Answer:
        detail = {"@type": "type.googleapis.com/google.firebase.fcm.v1.FcmError", "errorCode": code}
        fields = {"code": status, "status": name, "details": [detail] if code else []}
        return Answer(status=status, body=json.dumps({"error": fields}))

    message = _object(_parse(body), "message")
    token = message.get("token") or message.get("fid")
    values = (token, *_object(message, "data").values())
    if not headers.get("authorization", "").startswith("Bearer "):
        response = error(401, "UNAUTHENTICATED")
    elif not all(isinstance(each, str) for each in values):
        response = error(400, "INVALID_ARGUMENT", "INVALID_ARGUMENT")
    elif str(token).startswith(_DEAD):
        response = error(404, "NOT_FOUND", "UNREGISTERED")
    else:
        response = Answer(body=json.dumps({"name": f"{project}/messages/{uuid4().hex}"}))
    return _showing(_object(message, "notification"), response)


def _read_apns(token: str, headers: Mapping[str, str], body: bytes) -> PushRequest:
    refusals = (
        (403, "MissingProviderToken", "authorization" not in headers),
        (400, "MissingTopic", not headers.get("apns-topic")),
        (400, "BadDeviceToken", not re.fullmatch(r"[0-9A-Fa-f]+", token)),
        (413, "PayloadTooLarge", len(body) > _MAX_PAYLOAD),
        (410, "Unregistered", token.startswith(_DEAD)),
    )
    responses = (
        Answer(status=status, body=json.dumps({"reason": reason}))
        for status, reason, applies in refusals
        if applies
    )
    accepted = Answer(body="", headers={"apns-id": str(uuid4()).upper()})
    return _showing(_object(_object(_parse(body), "aps"), "alert"), next(responses, accepted))


def _read_web_push(target: str, headers: Mapping[str, str], body: bytes) -> PushRequest:
    token = target.rpartition("/")[2]
    refusals = (
        (401, not headers.get("authorization", "").startswith("vapid t=")),
        (400, not headers.get("ttl", "").isdecimal()),
        (415, headers.get("content-encoding") != "aes128gcm"),
        (413, len(body) > _MAX_PAYLOAD),
        (410, token.startswith(_DEAD)),
    )
    status = next((status for status, applies in refusals if applies), 201)
    return _showing(_parse(_decrypt(token, body)), Answer(status=status, body=""))


def _decrypt(token: str, body: bytes) -> bytes:
    """Decrypts a message to an ``example_device`` (RFC 8291). For other browsers it is empty."""
    from cryptography.exceptions import InvalidTag
    from cryptography.hazmat.primitives.asymmetric import ec
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM
    from cryptography.hazmat.primitives.hashes import SHA256
    from cryptography.hazmat.primitives.kdf.hkdf import HKDF

    private, public, auth = _browser_keys(token)
    salt, sender, record = body[:16], body[21:86], body[86:]
    try:
        peer = ec.EllipticCurvePublicKey.from_encoded_point(ec.SECP256R1(), sender)
        shared = private.exchange(ec.ECDH(), peer)
        secret = HKDF(SHA256(), 32, auth, b"WebPush: info\0" + public + sender).derive(shared)
        key, nonce = (
            HKDF(SHA256(), size, salt, b"Content-Encoding: %s\0" % name).derive(secret)
            for name, size in ((b"aes128gcm", 16), (b"nonce", 12))
        )
        return AESGCM(key).decrypt(nonce, record, None).rstrip(b"\0")[:-1]
    except (ValueError, InvalidTag):
        return b""


def _browser_keys(token: str) -> tuple["EllipticCurvePrivateKey", bytes, bytes]:
    """Derives an example browser's private key, public key and secret from its endpoint."""
    # The imports are lazy, so that the sandbox starts quickly.
    from cryptography.hazmat.primitives.asymmetric import ec
    from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

    seed = sha256(token.encode()).digest()
    private = ec.derive_private_key(int.from_bytes(seed[:16]) + 1, ec.SECP256R1())
    public = private.public_key().public_bytes(Encoding.X962, PublicFormat.UncompressedPoint)
    return private, public, seed[16:]


def _parse(body: bytes) -> dict[str, Any]:
    try:
        return _object({"body": json.loads(body)}, "body")
    except (ValueError, RecursionError):
        return {}


def _object(parent: Mapping[str, Any], name: str) -> dict[str, Any]:
    value = parent.get(name)
    return value if isinstance(value, dict) else {}


def _showing(alert: Mapping[str, Any], response: Answer) -> PushRequest:
    title, body = (str(alert.get(name, "")) for name in ("title", "body"))
    return PushRequest(response=response, title=title, body=body)
