"""Each kind of signature is refused if it is empty, missing, cut off, or made with another key."""

import hmac
import json
from base64 import b64encode

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from notify.config.receipts import ReceiptScope
from notify.providers.receipts.signatures import CHECKS
from tests.support.providers.receipt_examples import NOW, posted, settings

__all__ = ["settings"]

URL, BODY, TIME = "https://n.example/", "a=1", str(int(NOW.timestamp()))


def base64(value):
    return b64encode(value).decode()


def mac(text, encode=base64, method="sha256", show_key=bytes.decode):
    return lambda secret: (show_key(secret), encode(hmac.digest(secret, text.encode(), method)))


def ecdsa(secret):
    key = ec.derive_private_key(int.from_bytes(secret), ec.SECP256R1())
    public = key.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    return base64(public), base64(key.sign(BODY.encode(), ec.ECDSA(SHA256())))


def eddsa(secret):
    key = ed25519.Ed25519PrivateKey.from_private_bytes(secret)
    public = key.public_key().public_bytes(Encoding.Raw, PublicFormat.Raw)
    return base64(public), base64(key.sign(f"|{BODY}".encode()))


def header(name, prefix="", **others):
    return lambda s: posted(BODY, URL, **others, **({} if s is None else {name: prefix + s}))


SCHEMES = {
    "mailgun": (
        mac("1t", bytes.hex),
        lambda s: posted(json.dumps({"signature": {"timestamp": 1, "token": "t", "signature": s}})),
    ),
    "meta": (mac(BODY, bytes.hex), header("x_hub_signature_256", "sha256=")),
    "plivo": (mac(URL), header("x_plivo_signature_v2")),
    "sendgrid": (ecdsa, header("x_twilio_email_event_webhook_signature")),
    "standard-webhooks": (
        mac(f"id.{TIME}.{BODY}", show_key=base64),
        header("webhook_signature", "v1,", webhook_id="id", webhook_timestamp=TIME),
    ),
    "telnyx": (eddsa, header("telnyx_signature_ed25519")),
    "twilio": (mac(f"{URL}a1", method="sha1"), header("x_twilio_signature")),
    "vonage": (
        mac(f"&{BODY}", bytes.hex),
        lambda s: posted(BODY if s is None else f"{BODY}&sig={s}"),
    ),
}
"""A function from a secret to the key and the signature, and one from a signature to a request."""


@pytest.mark.parametrize("name", CHECKS)
@pytest.mark.essential
def test_only_the_right_signature_is_accepted(name):
    sign, request = SCHEMES[name]
    (key, right), (_, foreign) = sign(b"1" * 32), sign(b"2" * 32)
    assert CHECKS[name](request(right), key)
    for wrong in ("", None, right[:8], foreign):
        assert not CHECKS[name](request(wrong), key), wrong


@pytest.mark.essential
def test_only_the_right_token_of_a_receipts_url_is_accepted(settings):
    own, other = (ReceiptScope("sms", "texts", id, "1") for id in "ab")
    right, foreign = (settings.receipts.address(each).token for each in (own, other))
    assert settings.receipts.allows(own, right)
    assert not any(settings.receipts.allows(own, wrong) for wrong in ("", right[:8], foreign))
