"""Recipients: reading them (``reading``, ``phones``, ``pasted``), comparing and masking them.

Every entry point reads a recipient with ``read_recipient``. ``Notification`` then checks its
syntax, with ``core.fields.recipient_syntax``.
"""

from notify.core.directory.number_forms import all_forms, on_all_channels, other_forms
from notify.formats.recipients.identity import canonical, destination, hash_recipient
from notify.formats.recipients.masking import mask
from notify.formats.recipients.phones import (
    Phone,
    country_of,
    in_e164,
    is_region,
    load_numbering_plans,
    national_digits,
    normalise_phone,
)
from notify.formats.recipients.reading import channel_of, read_recipient

__all__ = [
    "Phone",
    "all_forms",
    "canonical",
    "channel_of",
    "country_of",
    "destination",
    "hash_recipient",
    "in_e164",
    "is_region",
    "load_numbering_plans",
    "mask",
    "national_digits",
    "normalise_phone",
    "on_all_channels",
    "other_forms",
    "read_recipient",
]
