"""Signs receipts as vendors do. Where a vendor has an SDK, a test checks the result with it."""

import hmac
import time
from base64 import b64encode

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat


def base64(content: bytes) -> str:
    return b64encode(content).decode()


class SendGrid:
    def __init__(self) -> None:
        self._key = ec.generate_private_key(ec.SECP256R1())
        public = self._key.public_key()
        self.key = base64(public.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo))

    def headers(self, body: bytes) -> dict[str, str]:
        signature = self._key.sign(b"1772359200" + body, ec.ECDSA(hashes.SHA256()))
        return {
            "x-twilio-email-event-webhook-signature": base64(signature),
            "x-twilio-email-event-webhook-timestamp": "1772359200",
        }


class Telnyx:
    def __init__(self) -> None:
        self._key = ed25519.Ed25519PrivateKey.generate()
        self.key = base64(self._key.public_key().public_bytes_raw())

    def headers(self, body: bytes) -> dict[str, str]:
        now = str(int(time.time()))
        signature = self._key.sign(f"{now}|".encode() + body)
        return {"telnyx-signature-ed25519": base64(signature), "telnyx-timestamp": now}


class Meta:
    def __init__(self, key: str) -> None:
        self.key = key

    def headers(self, body: bytes) -> dict[str, str]:
        digest = hmac.new(self.key.encode(), body, "sha256").hexdigest()
        return {"x-hub-signature-256": f"sha256={digest}"}
