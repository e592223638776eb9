"""Limits the size and the number of recipients of a MIME email that another program submits.

Such a *finished email* is queued whole, once for each recipient, so the limits keep one submission
from flooding RabbitMQ. The checks raise ``InvalidNotification``. The limits on the email's MIME
structure are in the module ``core.fields.mime``.
"""

from collections.abc import Sequence
from typing import Final

from notify.config import Settings
from notify.config.api_keys import ApiKey
from notify.config.limits import burst_of
from notify.core.fields import mime
from notify.core.notification import MAX_MESSAGE_BYTES
from notify.core.text.exact_json import readable_size
from notify.errors import InvalidNotification
from notify.formats.mail.parts import bytes_of

MAX_EMAIL_BYTES: Final = 10 * 2**20
MAX_RECIPIENTS: Final = 1000
MAX_TOTAL_BYTES: Final = 50 * 2**20
"""The limit on the size times the number of recipients, each of whom gets a queued copy."""
RECIPIENTS_PER_TOKEN: Final = 50
"""How many recipients one token of an API key's rate limit pays for, over HTTP.

An ordinary email with ``cc`` and ``bcc`` can have this many addresses, and costs one token too.
"""
# The bytes of a queued notification that are reserved for the fields besides the email.
_OTHER_FIELDS: Final = 65_536
# The stored size of a byte in base64, with its line breaks.
_BASE64_GROWTH: Final = 1.41
_TEXTS: Final = ("text/plain", "text/html")


def check_envelope(size: int, recipients: Sequence[object]) -> None:
    """Checks the email's size in bytes, its number of recipients, and the product of the two."""
    if isinstance(recipients, str) or not recipients:
        raise InvalidNotification("recipients", "must be a list of one or more addresses")
    if len(recipients) > MAX_RECIPIENTS:
        raise InvalidNotification("recipients", f"must have at most {MAX_RECIPIENTS} addresses")
    if not size:
        raise InvalidNotification("mime", "is empty")
    if size > MAX_EMAIL_BYTES:
        raise too_large(f"has more than {MAX_EMAIL_BYTES} bytes")
    if size * len(recipients) > MAX_TOTAL_BYTES:
        most = MAX_TOTAL_BYTES // size
        raise too_large(f"has {size} bytes, so it can go to at most {most} recipients at once")


def check_burst(count: int, key: ApiKey, *, per_token: int) -> None:
    """Refuses more recipients than an API key's rate limit could ever admit at once.

    The rate limit is a token bucket, whose capacity is ``burst_of(key.rate)``. ``per_token`` is the
    number of recipients that one token pays for. ``RECIPIENTS_PER_TOKEN`` recipients are always
    allowed, as in an ordinary email.
    """
    if key.rate and count > (most := max(RECIPIENTS_PER_TOKEN, burst_of(key.rate) * per_token)):
        problem = f"must have at most {most} addresses, because the key's rate is {key.rate}"
        raise InvalidNotification("recipients", problem)


def check_site_limits(message: str, settings: Settings) -> None:
    """Applies the size limits for text and attachments that the operator has set explicitly.

    The defaults of those settings are not applied, because they would refuse ordinary mail.
    """
    send, attachments = settings.channel("email").send, settings.attachments
    limits = [
        (name, getattr(section, field), of_texts)
        for name, section, field, of_texts in (
            ("send.max_bytes", send, "max_bytes", True),
            ("attachments.max_bytes", attachments, "max_bytes", False),
            ("attachments.max_content_bytes", attachments, "max_content_bytes", False),
        )
        if field in section.model_fields_set
    ]
    sizes = {True: 0, False: 0}
    for part in mime.parts(message) if limits else ():
        if not part.has_parts:
            is_text = part.media_type in _TEXTS and part.disposition != "attachment"
            sizes[is_text] += len(bytes_of(message, part))
    for name, limit, of_texts in limits:
        if sizes[of_texts] > limit:
            what = "text" if of_texts else "attachments"
            raise too_large(f"has {sizes[of_texts]} bytes of {what}, but {name} is {limit}")


def storable(message: str) -> str:
    """Returns the message, with parts encoded in base64 if it would not fit the queue otherwise.

    The stored JSON takes two bytes for each byte outside ASCII, and six for a control character.
    Raises ``InvalidNotification``.
    """
    room = MAX_MESSAGE_BYTES - _OTHER_FIELDS
    if 6 * len(message) <= room or _stored_size(message) <= room:
        return message
    if len(message) <= room:
        # Encode only the parts that take less room in base64 than as JSON text.
        message = mime.reencoded(message, lambda of: _stored_size(of) > _BASE64_GROWTH * len(of))
    if (size := _stored_size(message)) > MAX_MESSAGE_BYTES:
        raise too_large(f"needs {size} bytes in the queue, which takes at most {MAX_MESSAGE_BYTES}")
    return message


def _stored_size(text: str) -> int:
    return readable_size({"mime": text})


def too_large(problem: str) -> InvalidNotification:
    return InvalidNotification("notification", problem, too_large=True)
