"""Web Push: encrypts a message for one browser (RFC 8291), and signs it with VAPID (RFC 8292)."""

import os
import re
from base64 import urlsafe_b64encode
from collections.abc import Mapping
from dataclasses import replace
from functools import lru_cache
from typing import Final, cast
from urllib.parse import urlsplit

import jwt
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
)

from notify.core.fields.devices import Device
from notify.formats.recipients import canonical
from notify.providers.http.client import Request
from notify.providers.http.signing_keys import load_jwk, load_key

_RECORD_SIZE: Final = 4096
_LAST_RECORD: Final = b"\x02"
# A token is reused for this many seconds, and is valid for twice as long. The limit is 24 hours.
_TOKEN_PERIOD: Final = 6 * 3600
_CONTACT: Final = re.compile(r"mailto:[^@\s]+@\S+|https://\S+")


def new_key() -> str:
    """Generates a private VAPID key, in PEM format."""
    key = ec.generate_private_key(ec.SECP256R1())
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()


def public_key(private: str | None) -> str:
    """The ``applicationServerKey`` with which browsers subscribe. Raises ``ValueError``."""
    key = cast(ec.EllipticCurvePrivateKey, load_key(private, "ES256"))
    return urlsafe_b64encode(_point(key)).decode().rstrip("=")


def check_keys(keys: Mapping[str, str]) -> None:
    """Raises ``ValueError``, naming the key, if a provider could sign no request with these."""
    if not _CONTACT.fullmatch(keys.get("contact", "")):
        raise ValueError("values.contact: must be a mailto: or https: URL")
    try:
        public_key(keys.get("key"))
    except ValueError as error:
        raise ValueError(f"secrets.key_file: {error}") from None


def seal(request: Request, device: Device, keys: Mapping[str, str], now: float) -> Request:
    """Encrypts the request's body for the browser, and adds the VAPID header."""
    endpoint = urlsplit(canonical("webhook", request.url))
    origin = f"{endpoint.scheme}://{endpoint.netloc}"
    period = int(now // _TOKEN_PERIOD)
    headers = {
        **request.headers,
        "Content-Type": "application/octet-stream",
        "Content-Encoding": "aes128gcm",
        "Authorization": _authorization(keys.get("key"), keys["contact"], origin, period),
    }
    return replace(request, headers=headers, body=_encrypt(request.body, *device.browser_keys()))


@lru_cache(maxsize=256)
def _authorization(private: str | None, contact: str, origin: str, period: int) -> str:
    claims = {"aud": origin, "exp": (period + 2) * _TOKEN_PERIOD, "sub": contact}
    token = jwt.encode(claims, load_jwk(private, "ES256"), "ES256")
    return f"vapid t={token}, k={public_key(private)}"


def _encrypt(content: bytes, browser_key: bytes, auth_secret: bytes) -> bytes:
    """Encrypts the content as a single record of ``aes128gcm``, with a new key and salt."""
    own, salt = ec.generate_private_key(ec.SECP256R1()), os.urandom(16)
    own_key = _point(own)
    browser = ec.EllipticCurvePublicKey.from_encoded_point(ec.SECP256R1(), browser_key)
    info = b"WebPush: info\x00" + browser_key + own_key
    secret = HKDF(SHA256(), 32, auth_secret, info).derive(own.exchange(ec.ECDH(), browser))
    key = HKDF(SHA256(), 16, salt, b"Content-Encoding: aes128gcm\x00").derive(secret)
    nonce = HKDF(SHA256(), 12, salt, b"Content-Encoding: nonce\x00").derive(secret)
    header = salt + _RECORD_SIZE.to_bytes(4) + bytes([len(own_key)]) + own_key
    return header + AESGCM(key).encrypt(nonce, content + _LAST_RECORD, None)


def _point(key: ec.EllipticCurvePrivateKey) -> bytes:
    return key.public_key().public_bytes(Encoding.X962, PublicFormat.UncompressedPoint)
