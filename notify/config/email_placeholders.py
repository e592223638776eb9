"""The placeholders with which a profile sends email, and which features of an email they carry."""

import mimetypes
from collections.abc import Set
from typing import Final

from notify.core.fields.email_features import FEATURES
from notify.core.fields.media_types import media_type
from notify.core.notification import Notification

# These forms of a field have all its mailboxes; "address" and "name" are those of the first.
_WHOLE: Final = ("line", "list", "items")
_WITH_BCC: Final = "email.mime_bcc_base64"
_MIME_BASE64: Final = frozenset({"email.mime_base64", _WITH_BCC})
_MIME: Final = _MIME_BASE64 | {"email.mime"}
# The growth by base64, and by the line breaks that MIME adds to it.
_BASE64: Final = 4 / 3
_LINE_BREAKS: Final = 78 / 76
ADDRESS_VALUES: Final = ("sender", "reply_to", "unsubscribe_mailto")
"""The values of an email API's profile that must be one address each."""


def _forms(field: str, *more: str) -> set[str]:
    return {f"{field}.{form}" for form in (*_WHOLE, *more)}


EMAIL_PLACEHOLDERS: Final = _MIME.union(
    {"email.recipients", "email.headers", "email.attachments", "email.mailbox"},
    *(_forms(field, "address", "name") for field in ("from", "to", "cc", "bcc", "reply_to")),
)
# For each feature, the placeholders of which a request needs one. Copies must be in the envelope,
# so the MIME message alone carries them only to an API that reads the envelope from its headers.
_CARRIERS: Final = {
    "mime": _MIME,
    "sender": _MIME | _forms("from", "address"),
    "recipient_name": _MIME | _forms("to", "name"),
    "reply_to": _MIME | _forms("reply_to", "address"),
    "cc": {_WITH_BCC, "email.recipients"} | _forms("cc"),
    "bcc": {_WITH_BCC, "email.recipients"} | _forms("bcc"),
    "headers": _MIME | {"email.headers"},
    "unsubscribe": _MIME | {"email.headers"},
    "attachments": _MIME | {"email.attachments"},
    "attachment_content": _MIME | {"email.attachments"},
}


def carried_by(placeholders: Set[str]) -> frozenset[str]:
    """Returns the ``FEATURES`` that a request with these placeholders carries."""
    return frozenset(each for each in FEATURES if not placeholders.isdisjoint(_CARRIERS[each]))


def least_request_bytes(notification: Notification, placeholders: Set[str]) -> int:
    """A lower bound for the size of an email's request, without reading or encoding its files."""
    files = sum(each.size for each in notification.attachments) * _BASE64
    if placeholders.isdisjoint(_MIME):
        return int(files) if "email.attachments" in placeholders else 0
    size = files * _LINE_BREAKS + len(notification.body or "") + len(notification.html or "")
    size += len(notification.mime or "")
    return int(size if placeholders.isdisjoint(_MIME_BASE64) else size * _BASE64)


def differs_from_name(name: str, type: str) -> bool:
    """Whether a file's name suggests another media type on this host."""
    return mimetypes.guess_type(name)[0] not in (None, type.partition(";")[0])


def is_mistyped(name: str, type: str) -> bool:
    """Like ``differs_from_name``, but the type that Notify derives from the name always fits."""
    defaults = media_type(name), media_type(name, inline=True)
    return differs_from_name(name, type) and type.partition(";")[0] not in defaults
