"""What counts as a login code: a secret that is of use only for minutes. Pure."""

from datetime import datetime, timedelta
from typing import Final

from notify.core.labels import InternalLabels
from notify.core.notification import Notification

LONGEST_CODE: Final = timedelta(minutes=15)
"""A secret that lasts longer, such as an invitation, is no code."""


def is_live_code(message: Notification, now: datetime) -> bool:
    """Whether a message is a code, judged without its template, which a worker does not have."""
    if message.expires_at is None or not InternalLabels(message.labels).is_secret:
        return False
    return message.expires_at - now <= LONGEST_CODE
