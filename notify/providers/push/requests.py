"""What the requests of push providers have in common: their placeholders, and the sandbox. Pure."""

from base64 import urlsafe_b64encode
from dataclasses import replace
from hashlib import sha256
from typing import Any, Final
from urllib.parse import quote, urlsplit

from notify.core.notification import Notification
from notify.providers.http.client import Request

_URGENCIES: Final = {"urgent": "high", "normal": "normal", "bulk": "low"}


def push_values(notification: Notification) -> dict[str, Any]:
    """Returns the values of ``PUSH_PLACEHOLDERS``."""
    content, topic = notification.push_content, None
    if content.collapse_key is not None:
        # Web Push allows only 32 characters of base64url, and does not encrypt them.
        topic = urlsafe_b64encode(sha256(content.collapse_key.encode()).digest()[:24]).decode()
    return {
        "link": content.link,
        "collapse_key": content.collapse_key,
        "push.data": content.string_data() or None,
        "push.apns": content.for_apns(),
        "push.browser": content.for_browser(),
        "push.topic": topic,
        "push.apns_priority": "5" if notification.priority == "bulk" else "10",
        "push.urgency": _URGENCIES[notification.priority],
    }


def for_sandbox(
    request: Request, sandbox: str, notification: Notification | None = None, provider: str = ""
) -> Request:
    """Addresses a request to the sandbox's ``/CHANNEL/HOST/PATH``.

    More headers tell the sandbox what the services themselves never learn, so that tests can
    look up a request by its device's address and its id, and WhatsApp's receipts find their URL.
    """
    url, headers = urlsplit(request.url), dict(request.headers)
    if notification is not None:
        headers["X-Sandbox-Recipient"] = quote(notification.recipient)
        headers["X-Sandbox-Id"] = notification.id
        if notification.channel == "whatsapp":
            headers["X-Sandbox-Provider"] = provider
    # Quoted, so that ".." in the path cannot lead to another route of the sandbox.
    target = quote(f"{url.hostname}{url.path}", safe="")
    channel = notification.channel if notification else "push"
    return replace(request, url=f"{sandbox.rstrip('/')}/{channel}/{target}", headers=headers)
