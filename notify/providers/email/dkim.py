"""Signs emails with DKIM: RFC 6376 with relaxed canonicalization, and RFC 8463 for Ed25519.

dkimpy computes RSA in Python and parses the key for every email, which costs several times as much
as the rest of a delivery. The tests verify these signatures with dkimpy and with Node's mailauth.
"""

import hashlib
import re
import time
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterator
from typing import Final, cast

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.asymmetric.padding import PKCS1v15
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPrivateKey
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from notify.config.dkim import DkimSettings, SigningKey
from notify.core.outcomes import PermanentFailure, Reason
from notify.errors import ConfigError

# DKIM signs every header that a reader sees or acts on, present or not, so that nobody can add it.
# Signing a header once more than it occurs keeps others from adding a second one. RFC 8058 requires
# both unsubscribe headers to be signed.
_SIGNED: Final = (
    *(b"from", b"to", b"cc", b"reply-to", b"subject", b"date", b"message-id", b"mime-version"),
    *(b"content-type", b"content-transfer-encoding", b"list-unsubscribe", b"list-unsubscribe-post"),
    *(b"from", b"to", b"reply-to", b"subject", b"date", b"content-type"),
)
_HEADER_END: Final = re.compile(rb"\r\n(?![ \t])")
_WHITE_SPACE: Final = re.compile(rb"(?:\r\n|[ \t])+")
_FOLD: Final = b"\r\n "
_LINE: Final = 72


class DkimSigner:
    """Signs mails with a domain's key. Raises ``ConfigError`` if the key cannot sign."""

    def __init__(self, provider: str, settings: DkimSettings) -> None:
        key = settings.key
        try:
            self._sign = _signing_function(key)
        except Exception:
            # The exception's message might quote the key.
            raise ConfigError([f"provider {provider}: dkim: the key cannot sign"]) from None
        names = b":".join(_FOLD * (n % 6 == 5) + name for n, name in enumerate(_SIGNED))
        tags = (
            f"v=1; a={key.algorithm}; c=relaxed/relaxed;",
            f"d={settings.domain};",
            f"s={settings.selector};",
            f"h={names.decode()};",
        )
        self._tags = _FOLD.join(each.encode() for each in tags)

    def sign(self, mail: bytes) -> bytes:
        """Prepends the signature. Raises ``PermanentFailure``, so that no mail leaves unsigned."""
        head, _, body = mail.partition(b"\r\n\r\n")
        body_hash = b64encode(hashlib.sha256(_relaxed_body(body)).digest())
        value = b"%s\r\n t=%d; bh=%s;\r\n b=" % (self._tags, time.time(), body_hash)
        signed = b"\r\n".join((*_signed_headers(head), _relaxed_header(b"dkim-signature", value)))
        try:
            signature = b64encode(self._sign(signed))
        except Exception:
            detail = "the mail could not be signed (DKIM)"
            raise PermanentFailure(Reason.INTERNAL_ERROR, detail) from None
        lines = (signature[start : start + _LINE] for start in range(0, len(signature), _LINE))
        return b"DKIM-Signature: %s%s\r\n%s" % (value, _FOLD.join(lines), mail)


def _signing_function(key: SigningKey) -> Callable[[bytes], bytes]:
    """Raises if the key is damaged, so that its signatures would not verify."""
    if key.algorithm == "ed25519-sha256":
        seed = Ed25519PrivateKey.from_private_bytes(b64decode(key.text))
        return lambda data: seed.sign(hashlib.sha256(data).digest())
    loaded = load_pem_private_key(key.text.encode(), None, unsafe_skip_rsa_key_validation=True)
    rsa, scheme = cast(RSAPrivateKey, loaded), (PKCS1v15(), SHA256())
    rsa.public_key().verify(rsa.sign(b"probe", *scheme), b"probe", *scheme)
    return lambda data: rsa.sign(data, *scheme)


def _signed_headers(head: bytes) -> Iterator[bytes]:
    """Each name takes the last of its headers that is left, or none (RFC 6376, 5.4.2)."""
    values: dict[bytes, list[bytes]] = {}
    for line in _HEADER_END.split(head):
        name, _, value = line.partition(b":")
        values.setdefault(name.lower(), []).append(value)
    for name in _SIGNED:
        if values.get(name):
            yield _relaxed_header(name, values[name].pop())


def _relaxed_header(name: bytes, value: bytes) -> bytes:
    return b"%s:%s" % (name, _WHITE_SPACE.sub(b" ", value).strip(b" "))


def _relaxed_body(body: bytes) -> bytes:
    """RFC 6376, 3.4.4. Replacing is many times as fast as a regular expression."""
    body = body.replace(b"\t", b" ")
    while b"  " in body:
        body = body.replace(b"  ", b" ")
    body = (body + b"\r\n").replace(b" \r\n", b"\r\n").rstrip(b"\r\n")
    return body + b"\r\n" if body else b""
