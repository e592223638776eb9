"""Reads a recipient as a person wrote it, in a program, a command, a file or a form."""

from notify.core.channels import CHANNEL_SPECS, DEVICE, PERSON_ID, PHONE_NUMBER, recipient_kind
from notify.core.fields.devices import Device
from notify.core.fields.recipient_syntax import trim
from notify.formats.recipients.phones import in_e164


def read_recipient(channel: str, text: str, region: str | None = None) -> str:
    """Converts a recipient to the form that ``Notification`` accepts.

    A phone number without a country code is read as one of ``region``. Any other recipient is at
    most trimmed; ``Notification`` checks it. Raises ``InvalidNotification`` for field
    ``recipient``.
    """
    kind = recipient_kind(channel)
    if kind is PHONE_NUMBER:
        return in_e164(text, region)
    return kind.clean(text) if kind else trim(text)


def channel_of(recipient: str) -> str:
    """Guesses the channel from the form of a recipient. An unrecognised one counts as a number."""
    device = Device.parse(recipient)
    if device.is_browser and not device.token.startswith("//"):
        return "push"
    if "://" in recipient:
        return "webhook"
    if "@" in recipient:
        return "email"
    # Almost any word is a valid id of a person, so that is never guessed.
    # Nor is person:ID taken for a device.
    excluded = (PERSON_ID, DEVICE) if device.provider == "person" else (PERSON_ID,)
    kinds = ((name, spec.recipient) for name, spec in CHANNEL_SPECS.items())
    fitting = (name for name, kind in kinds if kind not in excluded and not kind.problem(recipient))
    return next(fitting, "sms")
