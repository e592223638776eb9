"""Normalises the phone number and the text of a message to a phone, before it is published.

Carriers split a long SMS into segments, whose size depends on the characters in the text.
``prepare_sms`` refuses a text with more segments than the settings allow, and ``preview_sms`` shows
how a text would be split.
"""

import re
from typing import Any, Final

from notify.config import Settings
from notify.core.channels import has_phone_numbers, has_segments
from notify.core.fields.segments import character_name, prepare_text
from notify.core.notification import Notification
from notify.errors import InvalidNotification
from notify.formats.recipients import in_e164, mask, normalise_phone

# The ASCII characters that take one septet in GSM 7-bit, and the room in a concatenated segment.
_PLAIN: Final = re.compile(r"[\n\r -Z_a-z]+")
_SEPTETS_PER_SEGMENT: Final = 153


def prepare_sms(notification: Notification, settings: Settings) -> Notification:
    """Normalises a phone number, and the body of an SMS. All else is left unchanged.

    This happens before the content's hash is computed, so that a repeat has the same hash
    however it was written, and the worker sends exactly what was published. It is idempotent.
    Raises ``InvalidNotification`` for an impossible number or too many segments.
    """
    if not has_phone_numbers(notification.channel):
        return notification
    number = in_e164(notification.recipient)
    texts = settings.texts
    body = notification.body
    if body is None or not has_segments(notification.channel):
        # ``for_request`` carries over to the copy the hash by which a repeated request is
        # recognized.
        changed = notification.evolve(recipient=number)
        return changed.for_request(notification.request_hash)
    # Most messages are short and plain, and need neither counting nor rewriting.
    plain = len(body) <= texts.max_segments * _SEPTETS_PER_SEGMENT and _PLAIN.fullmatch(body)
    if plain and number == notification.recipient:
        return notification
    prepared = prepare_text(body, transliterate=texts.transliterate)
    if problem := prepared.segments.problem(texts.max_segments):
        raise InvalidNotification("body", problem, too_large=True)
    if (number, prepared.text) == (notification.recipient, notification.body):
        return notification
    changed = notification.evolve(recipient=number, body=prepared.text)
    return changed.for_request(notification.request_hash)


def preview_sms(
    notification: Notification, settings: Settings, *, reveal: bool = False
) -> dict[str, Any]:
    """Describes an SMS's recipient and segments; ``problem`` says why it would be refused."""
    phone = normalise_phone(notification.recipient)
    prepared = prepare_text(notification.body or "", transliterate=settings.texts.transliterate)
    segments = prepared.segments
    return {
        "recipient": phone.number if reveal else mask(phone.number),
        "region": phone.region,
        "kind": phone.kind,
        "valid": phone.valid,
        "warning": phone.warning,
        "encoding": segments.encoding,
        "segments": segments.segments,
        "max_segments": settings.texts.max_segments,
        "units": segments.units,
        "units_left": segments.left,
        "forced_by": [character_name(character) for character in segments.forced_by],
        "replaced": [{"character": character_name(c), "by": text} for c, text in prepared.replaced],
        "problem": segments.problem(settings.texts.max_segments),
    }
