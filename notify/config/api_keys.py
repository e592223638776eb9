"""``api-keys.toml``: which application may do what through the HTTP API.

A key reads ``notify_live_ID_SECRET``, or ``notify_test_…``, and ends with a checksum. As in
GitHub's tokens, prefix and checksum let a scanner recognise one that has leaked. Only its SHA-256
is stored: nobody can guess 178 random bits, so a slow hash would add nothing.
"""

import hashlib
import hmac
import re
import secrets
import string
import zlib
from collections.abc import Mapping
from datetime import datetime
from typing import Annotated, Final, Literal

from pydantic import AfterValidator, AwareDatetime, Field

from notify.config.limits import parse_rate
from notify.config.senders import SenderPatterns
from notify.config.types import Strict
from notify.core.channels import ChannelName

KEYS_FILE: Final = "api-keys.toml"
KEY_ID: Final = re.compile(r"[0-9A-Za-z]{8}")
KeyScope = Literal[
    "send",
    "read",
    "reveal",
    "suppress",
    "suppressions",
    "people",
    "tenants",
    "topics",
    "broadcast",
    "endpoints",
    "secrets",
    "schedules",
    "content",
    "accounts",
    "usage",
]

_BASE62: Final = string.digits + string.ascii_uppercase + string.ascii_lowercase
_TOKEN: Final = re.compile(rf"notify_(?:live|test)_({KEY_ID.pattern})_[0-9A-Za-z]{{36}}")
_NAME: Final = re.compile(r"[a-z][a-z0-9_-]{0,31}")
# Notify's own ids begin with these. An application of such a name could read and cancel them.
_RESERVED: Final = re.compile(r"schedule|heartbeat|status|endpoint-disabled|file-[0-9a-f]+")


def check_application_name(name: str) -> str:
    if not _NAME.fullmatch(name):
        raise ValueError(
            "must be 1 to 32 lower-case letters, digits, '_' or '-', beginning with a letter"
        )
    if _RESERVED.fullmatch(name):
        raise ValueError("is reserved for Notify's own notifications")
    return name


def _check_rate(rate: str) -> str:
    parse_rate(rate)
    return rate


class ApiKey(Strict):
    """One key; its table is named after its id."""

    name: Annotated[str, AfterValidator(check_application_name)]
    """The application's name. Its ids begin with "NAME:", and keys with the same name share their
    notifications."""
    sha256: str = Field(pattern=r"^[0-9a-f]{64}$", repr=False)
    """The hash of the key, as "notify api-key create" writes it."""
    scopes: tuple[KeyScope, ...] = Field(min_length=1)
    """The key's permissions: send (and cancel), read, reveal (a dead letter's recipient),
    suppress (add a suppression), suppressions (read and remove them),
    people (read, change and erase stored people, and send with "to"),
    tenants (read, change and delete tenants), topics (manage subscribers), broadcast,
    endpoints (manage them, and send events), secrets (read an endpoint's secret),
    schedules (manage the application's recurring schedules),
    content (read the kept content of the application's sent messages),
    accounts (manage tenants' accounts at providers, without reading their secrets),
    usage (read the monthly sums of all applications and tenants)."""
    channels: tuple[ChannelName, ...] | None = None
    """The channels on which the key may send and suppress. The default is all."""
    priorities: tuple[Literal["urgent", "normal", "bulk"], ...] = Field(("normal",), min_length=1)
    """The priorities that the key may use."""
    templates: tuple[str, ...] | None = None
    """If set, the key may send only these templates, without content, attachments or copies of its
    own."""
    senders: SenderPatterns = ()
    """The senders that the key's emails and their tenants may name, written like senders.allowed
    in channels/email.toml, which must allow them too. The default is none."""
    required_email: bool = False
    """Whether the key's emails without a category are required, so that an unsubscribe does not
    stop them. That never applies to bulk email, or to email with a list's headers. Email by
    SMTP is always treated so."""
    required_email_always: bool = False
    """Like required_email, but also for email with List-Id or List-Unsubscribe. It does not apply
    to email with List-Unsubscribe-Post, or with another sign of a mass mailing."""
    rate: Annotated[str, AfterValidator(_check_rate)] | None = None
    """The key's rate limit for notifications. "600/m" allows a burst of 600, then ten per
    second."""
    callback: str | None = None
    """The callback that receives the results of the key's notifications."""
    expires: AwareDatetime | None = None
    """The time at which the key stops working."""
    test: bool = False
    """A test key gets the same validation and responses, but sends and changes nothing."""
    isolated: bool = False
    """The key cannot look up, list or cancel live notifications. New test keys have this set."""

    def expired(self, now: datetime) -> bool:
        return self.expires is not None and now >= self.expires


def new_token(*, test: bool = False) -> tuple[str, str]:
    """Returns the id and the text of a new key."""
    id, secret = ("".join(secrets.choice(_BASE62) for _ in range(length)) for length in (8, 30))
    crc = zlib.crc32(secret.encode())
    checksum = "".join(_BASE62[crc // 62**place % 62] for place in reversed(range(6)))
    return id, f"notify_{'test' if test else 'live'}_{id}_{secret}{checksum}"


def token_hash(token: str) -> str:
    return hashlib.sha256(token.encode()).hexdigest()


def find_key(keys: Mapping[str, ApiKey], token: str) -> ApiKey | None:
    """Returns the key whose text is ``token``, expired or not. ``keys`` are by id."""
    match = _TOKEN.fullmatch(token)
    key = keys.get(match[1]) if match else None
    return key if key and hmac.compare_digest(key.sha256, token_hash(token)) else None
