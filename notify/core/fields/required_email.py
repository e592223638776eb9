"""Decides whether an email is required, which means that an unsubscribe does not stop it.

A password reset must reach a person who has unsubscribed, while a newsletter must not. An email's
category normally says which it is. An email without a category can be marked with the label
``notify.required``. But a program may set that label on all its email, so the label is ignored if
the priority or the headers show a mass mailing.
"""

from collections.abc import Sequence
from typing import Final

from notify.core.fields import mime
from notify.core.labels import InternalLabels
from notify.core.notification import Notification

_ONE_CLICK: Final = "list-unsubscribe-post"
# These headers normally show a mass mailing. But some programs put them on all their email,
# including password resets, so they are ignored for an email that is labelled as always required.
_LIST_HEADERS: Final = ("list-unsubscribe", "list-id")
_MASS_PRECEDENCE: Final = ("bulk", "list", "junk")


def is_required_email(email: Notification) -> bool:
    """Whether the email is labelled as required, and has no category or sign of a mass mailing."""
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
    """Whether the headers of a ready-made MIME email show a mass mailing, whatever its priority."""
    return email.mime is not None and _show_mass_mailing(mime.read_headers(email.mime)[0])


def _show_mass_mailing(headers: Sequence[mime.MimeHeader]) -> bool:
    if any(name.lower() == _ONE_CLICK for name, _ in headers):
        return True
    return mime.first_value(headers, "precedence").lower() in _MASS_PRECEDENCE
