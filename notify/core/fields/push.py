"""The content of a push notification: its checks, and its payload for each kind of device.

The title is the notification's ``subject``. One size limit applies to all devices, so content that
is accepted for one of a person's devices also reaches the others.
"""

import re
from dataclasses import dataclass
from typing import Any, Final

from notify.core.fields.recipient_syntax import INVISIBLE
from notify.core.text.exact_json import compact_json
from notify.errors import InvalidNotification

PUSH_FIELDS: Final = ("link", "collapse_key")
MAX_LINK: Final = 2048
MAX_COLLAPSE_KEY: Final = 64
COLLAPSE_KEY: Final = re.compile(rf"[!-~](?:[ -~]{{0,{MAX_COLLAPSE_KEY - 2}}}[!-~])?")
_MAX_PAYLOAD: Final = 4096
# Encryption adds a header of 86 bytes, a delimiter, and a tag of 16 bytes (RFC 8291, section 4).
_MAX_BROWSER_PAYLOAD: Final = _MAX_PAYLOAD - 103
_LINK_START: Final = re.compile(r"https?://[^/?#]|/(?!/)|(?!https?:)[a-z][a-z0-9+.-]*:.", re.I)
# An application that opens one of these would run code or read local files.
_UNSAFE_SCHEME: Final = re.compile(r"(?:javascript|vbscript|data|blob|file|filesystem):", re.I)
_NOT_IN_LINK: Final = frozenset(f"{INVISIBLE}\\")
# The push services of Google (FCM) and Apple (APNs) use these keys themselves, and "link" carries
# the notification's link.
_RESERVED_KEY: Final = re.compile(r"aps|link|from|message_type|(?:google|gcm)\..*", re.S)


def link_problem(link: str) -> str | None:
    """Returns the validation error for the link that a notification opens, or None."""
    if len(link) > MAX_LINK or not _NOT_IN_LINK.isdisjoint(link):
        return f"must have at most {MAX_LINK} characters, without spaces and backslashes"
    if not _LINK_START.match(link):
        return "must be a URL like https://example.com/orders/7 or shop://orders/7, or a path"
    if unsafe := _UNSAFE_SCHEME.match(link):
        return f"must not begin with {unsafe[0].lower()}"
    return None


@dataclass(frozen=True, kw_only=True, slots=True)
class PushContent:
    """The content of a push notification, as a device receives it.

    A newer notification with the same ``collapse_key`` replaces this one.
    """

    title: str | None
    body: str | None
    link: str | None
    data: Any
    collapse_key: str | None

    def check(self) -> None:
        """Raises ``InvalidNotification`` for content that a push service would refuse."""
        check_collapse_key(self.collapse_key)
        if self.data is not None and not isinstance(self.data, dict):
            raise InvalidNotification("data", "must be a JSON object for push")
        if any(not key or _RESERVED_KEY.fullmatch(key) for key in self.data or ()):
            raise InvalidNotification(
                "data",
                "must not have an empty key or a reserved one: aps, link, from, message_type,"
                " google.*, gcm.*",
            )
        excess = max(
            _size(self.for_browser()) - _MAX_BROWSER_PAYLOAD,
            _size(self.for_apns()) - _MAX_PAYLOAD,
            _size({"notification": self.alert(), "data": self.string_data()}) - _MAX_PAYLOAD,
        )
        if excess > 0:
            raise InvalidNotification(
                "notification",
                f"is too large for push, by {excess} byte{'s' if excess > 1 else ''}; subject,"
                " body, link and data may have about 3,900 bytes together",
                too_large=True,
            )

    def alert(self) -> dict[str, Any]:
        return _present(title=self.title, body=self.body)

    def string_data(self) -> dict[str, str]:
        """The data and the link for FCM, which takes only strings. Other values become JSON."""
        values = (self.data or {}) | _present(link=self.link)
        return {k: v if isinstance(v, str) else compact_json(v) for k, v in values.items()}

    def for_apns(self) -> dict[str, Any]:
        aps = {"alert": self.alert(), "sound": "default"}
        return {"aps": aps, **(self.data or {}), **_present(link=self.link)}

    def for_browser(self) -> dict[str, Any]:
        """Returns the payload for the site's service worker.

        The names follow ``showNotification``.
        """
        return self.alert() | _present(link=self.link, data=self.data, tag=self.collapse_key)


def check_collapse_key(key: str | None) -> None:
    """Validates a push notification's collapse key. Raises ``InvalidNotification``."""
    if key is not None and not COLLAPSE_KEY.fullmatch(key):
        problem = f"must be 1 to {MAX_COLLAPSE_KEY} printable ASCII characters"
        raise InvalidNotification("collapse_key", problem)


def _present(**values: Any) -> dict[str, Any]:
    return {name: value for name, value in values.items() if value}


def _size(payload: dict[str, Any]) -> int:
    return len(compact_json(payload).encode())
