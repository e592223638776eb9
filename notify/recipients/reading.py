"""Reads a recipient as a person wrote it, in a program, a command, a file or a form."""

from notify.core.recipient_syntax import clean_recipient
from notify.recipients.phones import normalise_phone


def read_recipient(channel: str, text: str, region: str | None = None) -> str:
    """Converts a recipient to the form that ``Notification`` accepts.

    A phone number without a country code is read as one of ``region``. An address or URL is only
    trimmed; ``Notification`` checks it. Raises ``InvalidNotification`` for field ``recipient``.
    """
    if channel == "sms":
        return normalise_phone(text, region).number
    return clean_recipient(channel, text)


def channel_of(recipient: str) -> str:
    """Guesses the channel from the form of a recipient."""
    if "://" in recipient:
        return "webhook"
    return "email" if "@" in recipient else "sms"
