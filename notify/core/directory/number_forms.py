"""The two forms in which networks write a Mexican, Argentine or Brazilian mobile number.

One form has an extra digit after the country or area code, and both reach the same phone. Notify
stores opt-outs and other data under a hash of the number, which differs between the forms. So
anything that concerns the phone itself must be done for each form.
"""

import re
from typing import Final

from notify.core.channels import PHONE_CHANNELS, has_phone_numbers

# Each pattern has what precedes the optional digit, that digit, and what follows it.
# ``stores.directory.person_scripts`` has them in Lua.
_OPTIONAL_DIGITS: Final = (
    # In Mexico and Argentina, the ten digits identify a line, whether mobile or fixed. Service
    # numbers, such as 800, have one form.
    ("1", re.compile(r"(\+52)(1?)([2-9](?!00)[0-9]{9})")),
    ("9", re.compile(r"(\+54)(9?)((?:11|[23][0-9])[0-9]{8})")),
    # In Brazil, eight digits that begin with 2 to 5 are somebody else's landline.
    ("9", re.compile(r"(\+55[1-9]{2})(9?)([6-9][0-9]{7})")),
)


def other_forms(channel: str, recipient: str) -> tuple[str, ...]:
    """Returns the other numbers in E.164 that stand for the same phone. Usually there are none."""
    if has_phone_numbers(channel):
        for digit, pattern in _OPTIONAL_DIGITS:
            if found := pattern.fullmatch(recipient):
                return (found[1] + ("" if found[2] else digit) + found[3],)
    return ()


def all_forms(channel: str, recipient: str) -> tuple[str, ...]:
    """Returns the recipient, followed by its ``other_forms``."""
    return recipient, *other_forms(channel, recipient)


def on_all_channels(channel: str, recipient: str) -> list[tuple[str, str]]:
    """Returns each channel and form that reach the same recipient, beginning with the given one.

    A phone number is the same recipient on every phone channel.
    """
    channels = dict.fromkeys((channel, *(PHONE_CHANNELS if has_phone_numbers(channel) else ())))
    return [(each, form) for each in channels for form in all_forms(channel, recipient)]


def with_mexican_prefix(number: str) -> str:
    """Returns a Mexican number in its form with the 1, and any other number as it is."""
    return max(all_forms("sms", number), key=len) if number.startswith("+52") else number
