"""Recipients and people's ids in the files of other products, for every command that reads one.

Functions raise ``InvalidNotification``, which names the column.
"""

import math
import re
from collections.abc import Mapping
from typing import Final

from notify.core.channels import EMAIL_ADDRESS, PERSON_ID, PHONE_NUMBER, recipient_kind
from notify.core.fields.recipient_syntax import (
    is_earlier_person_id,
    person_id_text,
    without_padding,
)
from notify.errors import InvalidNotification
from notify.formats.tables import TableRow, cell_text
from notify.formats.tables.damage import LOST_DIGITS
from notify.formats.tables.notation import is_suspect

# As Auth0, Google, HubSpot and Mailchimp write them.
EMAIL_HEADINGS: Final = (
    *("email", "email_address", "e_mail", "e_mail_address"),
    *("e_mail_1_value", "email_address_[required]"),
)
PHONE_HEADINGS: Final = (
    *("mobile_phone_number", "mobile_number", "mobile_phone", "sms_phone_number"),
    *("phone_number", "phone", "phone_1_value"),
)
ID_HEADINGS: Final = ("user_id", "record_id", "record_id_contact", "contact_id", "euid", "leid")

# Google Contacts puts all values with the same label into one cell.
_BETWEEN_VALUES: Final = re.compile(r"\s*:::\s*")
_EXACT_BELOW: Final = 10**15


def likely_headings(channel: str) -> tuple[str, ...]:
    """The headings under which an export has a channel's recipients; for "", those of any."""
    kind = recipient_kind(channel)
    if kind is PERSON_ID:
        return (*ID_HEADINGS, *EMAIL_HEADINGS)
    if kind is PHONE_NUMBER:
        return PHONE_HEADINGS
    return EMAIL_HEADINGS if kind is EMAIL_ADDRESS else (*EMAIL_HEADINGS, *PHONE_HEADINGS)


def check_apostrophes(row: TableRow, channels: Mapping[str, str]) -> None:
    """Refuses a leading apostrophe in the columns with recipients, which are given with their
    channels. An address or an id would be valid with it, but somebody else's.

    Before a phone number it is harmless, unless the row's other cells have one too.
    """
    for column in row.apostrophes:
        is_harmless = (
            recipient_kind(channels.get(column, "")) is PHONE_NUMBER and len(row.apostrophes) == 1
        )
        if column in channels and not is_harmless:
            raise InvalidNotification(
                column,
                "begins with an apostrophe, which exports such as Auth0's put before each text;"
                " use --apostrophes strip, or --apostrophes keep if it belongs to the value",
            )


def split_addresses(text: str, channel: str) -> list[str]:
    """Returns the email addresses or phone numbers in a cell, and any other recipient whole."""
    if recipient_kind(channel) in (EMAIL_ADDRESS, PHONE_NUMBER):
        return [*filter(None, _BETWEEN_VALUES.split(text))] or [text]
    return [text]


def check_single(column: str, cell: object, channel: str) -> None:
    if isinstance(cell, str) and ":::" in cell and len(split_addresses(cell, channel)) > 1:
        raise InvalidNotification(
            column, "has several values, separated by ':::'; keep one, or use --on-error skip"
        )


def person_id_cell(row: TableRow, column: str) -> str:
    """Returns an id as it is written.

    ``NULL`` and ``42.0`` have always been valid ids, so they only count in ``Layout.suspect_rows``.
    """
    cell = person_id_text(row.cells[column])
    if isinstance(cell, float) and math.isfinite(cell):
        if abs(cell) >= _EXACT_BELOW:
            raise InvalidNotification(column, LOST_DIGITS)
        return cell_text(cell)
    if not isinstance(cell, str):
        remedy = "" if row.is_json else "; format its column as text"
        raise InvalidNotification(column, f"must be text or a number{remedy}")
    id = without_padding(cell)
    if not row.is_json and is_suspect(id) and not is_earlier_person_id(id):
        raise InvalidNotification(
            column,
            "is a program's word for no value, or a whole number with a decimal place; if it is"
            " the real id, give it as a string in a JSON file",
        )
    return id
