"""What an email's label and headers say about whether an unsubscribe spares it."""

from collections.abc import Sequence
from typing import Final

from notify.core.fields import mime
from notify.core.labels import InternalLabels
from notify.core.notification import Notification

_ONE_CLICK: Final = "list-unsubscribe-post"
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
    if not labels.is_always_required and any(name.lower() in _LIST_HEADERS for name, _ in headers):
        return False
    return not _show_mass_mailing(headers)


def is_finished_mass_mailing(email: Notification) -> bool:
    """Whether a finished email is certainly a mass mailing, whatever priority its key gives it."""
    return email.mime is not None and _show_mass_mailing(mime.read_headers(email.mime)[0])


def _show_mass_mailing(headers: Sequence[mime.MimeHeader]) -> bool:
    if any(name.lower() == _ONE_CLICK for name, _ in headers):
        return True
    return mime.first_value(headers, "precedence").lower() in _MASS_PRECEDENCE
