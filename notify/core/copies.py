"""The outcomes of an email's copies (``cc`` and ``bcc``).

An email is sent once, to its main recipient and all its copies together, except for copies that
must be left out. The email's state is that of the main recipient, and each copy has a state of its
own. If a copy cannot go with that email, but nothing is permanently wrong with its address, it is
sent separately, as a notification of its own.
"""

import hashlib
import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

COPIES_SENT: Final = "copies_sent"
"""The code of a failure in which the provider refused the recipient, but took every copy."""
SOME_COPIES_SENT: Final = "some_copies_sent"
"""The code of a failure in which the provider refused the recipient, and took only some copies. The
record of the failure does not say which.
"""
SEPARATE: Final = "separate"
"""The stored code, and the state, of a copy that was queued as a notification of its own."""
_SEPARATE_ID: Final = re.compile("(.+):copy-[0-9a-f]{16}")
_STORED: Final = ("kind", "recipient", "recipient_key", "reason", "code")


@dataclass(frozen=True, kw_only=True, slots=True)
class LeftOut:
    """A ``cc`` or ``bcc`` address that was left out when the email was sent.

    ``reason`` is a ``Reason``, and ``code`` is the provider's. ``suppress`` means that the address
    does not exist, and ``is_deferred`` that the server may accept it later.
    """

    address: str = field(repr=False)
    reason: str
    code: str = ""
    suppress: bool = False
    is_deferred: bool = False


@dataclass(frozen=True, kw_only=True, slots=True)
class CopyRecord:
    """One copy in a notification's record. Like the record, it holds no address in the clear.

    ``kind`` is ``cc`` or ``bcc``. ``recipient`` is masked, and ``recipient_key`` is its hash.
    ``reason`` and ``code`` are set if the copy was left out.
    """

    kind: str
    recipient: str
    recipient_key: str
    reason: str | None = None
    code: str | None = None

    @property
    def is_left_out(self) -> bool:
        return self.reason is not None


def separate_id(email_id: str, recipient_key: str) -> str:
    """The id under which a copy is sent separately.

    It begins with the email's id, because an id's prefix names its application. That part is cut to
    106 characters, so that the whole stays within an id's limit of 128.
    """
    suffix = hashlib.sha256(f"{email_id} {recipient_key}".encode()).hexdigest()[:16]
    return f"{email_id[:106]}:copy-{suffix}"


def copied_id(id: str) -> str | None:
    """Returns the email's id as ``separate_id`` has cut it, or None if ``id`` is not a copy's."""
    found = _SEPARATE_ID.fullmatch(id) if ":copy-" in id else None
    return found[1] if found else None


def encode_copies(copies: Iterable[CopyRecord]) -> list[list[Any]]:
    """Returns the stored form, in which later releases may only append to each list."""
    return [[getattr(each, name) for name in _STORED] for each in copies]


def decode_copies(stored: Iterable[Sequence[Any]]) -> tuple[CopyRecord, ...]:
    return tuple(CopyRecord(**dict(zip(_STORED, each, strict=False))) for each in stored)
