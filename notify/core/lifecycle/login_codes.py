"""Recognizes login codes: messages with a secret that expires within minutes.

If a code is not delivered, Notify may send it again through another provider. It must not do so
once the recipient has been sent a newer code, so workers keep track of the codes that they send.
The test uses only the message's label and expiry, because a worker does not have its template.
"""

from datetime import datetime, timedelta
from typing import Final

from notify.core.labels import InternalLabels
from notify.core.notification import Notification

LONGEST_CODE: Final = timedelta(minutes=15)
"""A secret that is valid for longer, such as an invitation, does not count as a login code."""


def is_live_code(message: Notification, now: datetime) -> bool:
    """Whether a message is marked as secret, and expires at most ``LONGEST_CODE`` after ``now``."""
    if message.expires_at is None or not InternalLabels(message.labels).is_secret:
        return False
    return message.expires_at - now <= LONGEST_CODE
