"""A notification's route: its sender and its destination, by which a provider may refuse it."""

import hashlib
import re
from functools import lru_cache
from typing import Final, NamedTuple, Self

from notify.core.channels import EMAIL_ADDRESS, PHONE_NUMBER, recipient_kind
from notify.core.fields.email_fields import Mailbox
from notify.core.notification import Notification
from notify.formats.recipients.identity import canonical
from notify.formats.recipients.phones import main_country

# ITU-T E.164: no calling code begins with another one, so its first digits give its length.
_CALLING_CODE: Final = re.compile(
    r"\+(?:[17]|2[07]|3[0-469]|4[013-9]|5[1-8]|6[0-6]|8[1246]|9[0-58]|[0-9]{3})"
)
SHARED_CODES: Final = ("+1", "+7")
"""The calling codes of several large countries, which the next three digits tell apart."""
_LONGEST_NAME: Final = 100


class Route(NamedTuple):
    """A sender and a destination. Neither contains a whole address. The text is a stored format.

    ``sender`` is empty for the provider's own. Otherwise it stands for the From address or the
    provider's template that the request chose. ``destination`` is an address's domain, or a calling
    code such as "+49" or "+1 JM".
    """

    sender: str = ""
    destination: str = ""

    def __str__(self) -> str:
        return f"{self.sender}|{self.destination}"

    @classmethod
    def parse(cls, text: str) -> Self:
        sender, _, destination = text.rpartition("|")
        return cls(sender, destination)


def route_of(notification: Notification, country: str = "") -> Route:
    """Returns a notification's route. ``country`` is needed only for the ``SHARED_CODES``."""
    kind = recipient_kind(notification.channel)
    if kind is PHONE_NUMBER:
        template = notification.provider_template
        sender = f"the template {one_line(template)}" if template else ""
        return Route(sender, f"{calling_code(notification.recipient)} {country}".rstrip())
    if kind is EMAIL_ADDRESS:
        domain = canonical("email", notification.recipient).rpartition("@")[2]
        return Route(_sender(notification.sender or ""), one_line(domain).replace("|", ""))
    return Route()


def calling_code(number: str) -> str:
    """Returns the start of a number in E.164 that names its country, such as "+49"."""
    found = _CALLING_CODE.match(number)
    return found[0] if found else ""


def country_code(destination: str) -> str:
    """Returns the ISO 3166 code of a number's destination, or else its calling code."""
    code, _, country = destination.partition(" ")
    return country or (code if code in SHARED_CODES else main_country(code))


def one_line(text: str) -> str:
    """Shortens a text, and replaces its tabs and line breaks."""
    return " ".join(text[:_LONGEST_NAME].split())


@lru_cache(maxsize=256)
def _sender(mailbox: str) -> str:
    """Replaces the local part by a hash, because a From address can be a person's."""
    if not mailbox:
        return ""
    local, _, domain = canonical("email", Mailbox.parse(mailbox).address).rpartition("@")
    hashed = hashlib.sha256(local.encode(errors="replace")).hexdigest()[:6]
    return f"a sender at {one_line(domain)} ({hashed})"
