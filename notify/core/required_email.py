"""Email without a category that its sender calls required, so that an unsubscribe spares it."""

from typing import Final

from notify.core import mime
from notify.core.labels import InternalLabels
from notify.core.notification import Notification

_ONE_CLICK: Final = ("list-unsubscribe-post",)
# Some programs put these on all their email, including password resets.
_LIST_HEADERS: Final = ("list-unsubscribe", "list-id")
_MASS_PRECEDENCE: Final = ("bulk", "list", "junk")


def is_required_email(email: Notification) -> bool:
    """Whether the email has the label, no category, and no sign of a mass mailing.

    A program sets the label once for all its email, which may include a newsletter.
    """
    labels = InternalLabels(email.labels)
    if not labels.is_required or labels.routing_category or email.channel != "email":
        return False
    if email.priority == "bulk" or email.unsubscribe is not None:
        return False
    headers = mime.read_headers(email.mime)[0] if email.mime else [*email.headers.items()]
    signs = _ONE_CLICK if labels.is_always_required else _LIST_HEADERS
    if any(name.lower() in signs for name, _ in headers):
        return False
    return mime.first_value(headers, "precedence").lower() not in _MASS_PRECEDENCE
