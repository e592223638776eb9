"""One spelling for each recipient, so that two ways to write it count as the same.

Addresses and URLs are sent as they were given. Suppressions, limits and searches compare their
``canonical`` spelling.
"""

import hashlib
import re
import unicodedata
from functools import lru_cache
from typing import Final
from urllib.parse import urlsplit, urlunsplit

import idna

from notify.core.channels import DEVICE, EMAIL_ADDRESS, URL, recipient_kind
from notify.core.fields.devices import Device
from notify.core.fields.recipient_syntax import unquoted_address

_DEFAULT_PORTS: Final = {"http": 80, "https": 443}
_HEX: Final = re.compile(r"[0-9A-Fa-f]+")


def canonical(channel: str, recipient: str) -> str:
    """The spelling that all forms of a recipient share. Never raises."""
    kind = recipient_kind(channel)
    if kind is EMAIL_ADDRESS:
        return _canonical_address(recipient)
    if kind is DEVICE:
        return _canonical_device(recipient)
    return _canonical_url(recipient) if kind is URL else recipient


@lru_cache(maxsize=1024)  # A delivery needs it several times.
def hash_recipient(channel: str, recipient: str) -> str:
    """A 128-bit hash that replaces the recipient in keys, since keys get logged and dumped."""
    spelling = canonical(channel, recipient)
    content = f"{channel}\0{spelling}".encode(errors="replace")
    return hashlib.sha256(content).hexdigest()[:32]


def destination(channel: str, recipient: str) -> str:
    """What a provider is given: the recipient, or only the token or endpoint of a device."""
    return Device.parse(recipient).token if recipient_kind(channel) is DEVICE else recipient


def _canonical_address(address: str) -> str:
    """All lower case: a person who opted out as Ada@ must not get mail for ada@.

    The standard allows mailboxes that differ by case alone, but nobody runs them.
    """
    local, _, domain = unicodedata.normalize("NFC", unquoted_address(address)).rpartition("@")
    return f"{local.lower()}@{_canonical_domain(domain)}"


def _canonical_device(address: str) -> str:
    """The endpoint identifies a browser, without its keys. Apple's tokens are hexadecimal."""
    device = Device.parse(address)
    if device.is_browser:
        return f"{device.provider}:{_canonical_url(device.token)}"
    return address.lower() if _HEX.fullmatch(device.token) else address


@lru_cache(maxsize=4096)
def _canonical_domain(domain: str) -> str:
    try:
        name = idna.encode(domain, uts46=True).decode()
    except (idna.IDNAError, UnicodeError):
        name = domain
    return name.lower().rstrip(".")


def _canonical_url(url: str) -> str:
    """Scheme and host in lower case, without default port and fragment."""
    try:
        parts = urlsplit(url)
        host, port = parts.hostname or "", parts.port
    except ValueError:
        return url
    netloc = f"[{host}]" if ":" in host else _canonical_domain(host)
    if port is not None and port != _DEFAULT_PORTS.get(parts.scheme):
        netloc = f"{netloc}:{port}"
    return urlunsplit((parts.scheme, netloc, parts.path or "/", parts.query, ""))
