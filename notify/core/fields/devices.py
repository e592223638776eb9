"""The address of a phone or browser, which is the recipient on the channel ``push``.

An address is ``PROVIDER:TOKEN``, or ``PROVIDER:ENDPOINT#P256DH.AUTH`` for a browser. It names its
provider because a token is valid only for the account that issued it.
"""

import re
from base64 import urlsafe_b64decode
from dataclasses import dataclass, field
from typing import Final, Self

from notify.core.fields.recipient_syntax import trim, url_problem

_MAX_ADDRESS: Final = 2048
_PROVIDER: Final = re.compile(r"[a-z0-9][a-z0-9-]{0,31}")
_TOKEN: Final = re.compile(r"[A-Za-z0-9_:.-]{16,}")
# Base64url of a public key (65 bytes) and of an authentication secret (16 bytes).
_KEYS: Final = re.compile(r"[A-Za-z0-9_-]{87}\.[A-Za-z0-9_-]{22}")
_TO_BASE64URL: Final = str.maketrans("+/", "-_", "=")
_FORMS: Final = "must be PROVIDER:TOKEN, or PROVIDER:ENDPOINT#P256DH.AUTH for a browser"
# The curve P-256 is y² = x³ - 3x + b, modulo p.
_P256_P: Final = 2**256 - 2**224 + 2**192 + 2**96 - 1
_P256_B: Final = 0x5AC635D8AA3A93E7B3EBBD55769886BC651D06B0CC53B0F63BCE3C3E27D2604B


@dataclass(frozen=True, kw_only=True, slots=True)
class Device:
    """The parts of a device's address."""

    provider: str
    token: str = field(repr=False)
    """The vendor's token, or the endpoint of a browser's subscription."""
    keys: str = field(default="", repr=False)
    """A browser's ``P256DH.AUTH``."""

    @classmethod
    def parse(cls, address: str) -> Self:
        """Splits an address. Never raises: ``device_problem`` tells whether it is valid."""
        provider, _, rest = address.partition(":")
        token, _, keys = rest.partition("#")
        return cls(provider=provider, token=token, keys=keys)

    @property
    def is_browser(self) -> bool:
        return "://" in self.token

    def browser_keys(self) -> tuple[bytes, bytes]:
        """The public key and the authentication secret of a valid browser address."""
        public, _, auth = self.keys.partition(".")
        return urlsafe_b64decode(f"{public}="), urlsafe_b64decode(f"{auth}==")


def clean_device(text: str) -> str:
    """Trims an address, and converts a browser's keys from any base64 to unpadded base64url."""
    before, separator, keys = trim(text).partition("#")
    return before + separator + keys.translate(_TO_BASE64URL)


def device_problem(address: str) -> str | None:
    """Returns the validation error for a device's address, or None."""
    device = Device.parse(address)
    if not _PROVIDER.fullmatch(device.provider) or device.token.startswith("//"):
        return _FORMS
    if len(address) > _MAX_ADDRESS:
        return f"must have at most {_MAX_ADDRESS} characters"
    if not device.is_browser:
        return None if _TOKEN.fullmatch(device.token) and "#" not in address else _FORMS
    if problem := url_problem(device.token):
        return f"the endpoint {problem}"
    if not _KEYS.fullmatch(device.keys):
        return "must end with #P256DH.AUTH, the two keys of the browser's subscription"
    if not _is_public_key(device.browser_keys()[0]):
        return "has a P256DH that is not a P-256 public key"
    return None


def _is_public_key(point: bytes) -> bool:
    """Whether 65 bytes are an uncompressed point on P-256."""
    x, y = int.from_bytes(point[1:33]), int.from_bytes(point[33:])
    on_curve = (y * y - x**3 + 3 * x - _P256_B) % _P256_P == 0
    return point[0] == 4 and max(x, y) < _P256_P and on_curve
