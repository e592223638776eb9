"""The features that an email needs from a provider, beyond a recipient, a subject and a text.

A provider gets an email only if it carries every feature that the email uses, so that nothing is
dropped silently.
"""

from typing import Final

from notify.core.fields.email_fields import EMAIL_FIELDS
from notify.core.notification import Notification

FEATURES: Final = (*EMAIL_FIELDS, "unsubscribe", "attachments", "attachment_content", "mime")
"""The optional features of an email. ``attachments`` are files in a folder, and
``attachment_content`` travels in the notification. ``mime`` is a complete MIME message that another
program has built.
"""


def features_of(notification: Notification) -> tuple[str, ...]:
    """Returns the ``FEATURES`` that an email uses, and none for a notification on another channel.

    A request for a workflow can have such fields too, but only passes them on to its email.
    """
    if notification.channel != "email":
        return ()
    used = notification.email_fields
    if notification.mime is not None:
        used += ("mime",)
    if notification.unsubscribe is not None:
        used += ("unsubscribe",)
    if notification.attachments:
        has_content = {each.content is not None for each in notification.attachments}
        used += tuple("attachment_content" if each else "attachments" for each in has_content)
    return used
