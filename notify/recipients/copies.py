"""The addresses that get a copy of an email."""

from notify.core.email_fields import COPY_FIELDS, Mailbox
from notify.core.notification import Notification
from notify.recipients.identity import canonical


def copies_of(notification: Notification) -> list[tuple[str, Mailbox]]:
    """Returns each copy with its field, ``cc`` or ``bcc``.

    An address gets an email once, so a repeat of the recipient or of an earlier copy is skipped.
    """
    if not notification.has_copies:
        return []
    channel, copies = notification.channel, []
    seen = {canonical(channel, notification.recipient)}
    for kind in COPY_FIELDS:
        for mailbox in map(Mailbox.parse, getattr(notification, kind)):
            if (spelling := canonical(channel, mailbox.address)) not in seen:
                seen.add(spelling)
                copies.append((kind, mailbox))
    return copies
