"""Reads what a person has pasted into a look-up, with whatever came along. Pure.

Only known wrappings are removed. An address is never picked out of other words, which could belong
to it: "ann lee@example.com" does not mean lee@example.com.
"""

import re
from collections.abc import Callable
from contextlib import suppress
from typing import Final
from urllib.parse import unquote

from notify.core.channels import CHANNEL_SPECS, has_phone_numbers
from notify.core.fields.recipient_syntax import INVISIBLE, phone_problem, trim
from notify.errors import InvalidNotification
from notify.formats.recipients.reading import channel_of, read_recipient

# Longer than any recipient with a name. It limits the work of the patterns.
_LONGEST: Final = 4000
_PUNCTUATION: Final = f"{INVISIBLE},;.\uff0c\uff1b\u3002"
_QUOTES: Final = "\"'`\u2018\u2019\u201a\u201c\u201d\u201e\u00ab\u00bb\u2039\u203a"
_BRACKETS: Final = ("<>", "[]", "()", "\u300c\u300d", "\uff1c\uff1e")
_HEADER: Final = re.compile(r"(?:from|to|cc|bcc|reply-to|e-?mail): +", re.IGNORECASE)
_LINK: Final = re.compile(
    r"(?:mailto|sms|tel|whatsapp):(?=[^?]*[@+%])([^?]*)(?:\?.*)?", re.IGNORECASE
)
# Ann <ann@example.com>, Ann [mailto:ann@example.com], and ann@example.com (Ann).
_NAMED: Final = (
    re.compile(r"(?P<name>[^<>]*)<(?P<address>[^<>]*[@+][^<>]*)>"),
    re.compile(r"(?P<name>[^\[\]]*)\[(?P<address>[^\[\]]*@[^\[\]]*)\]"),
    re.compile(r"(?P<name>[^()]*)\((?P<address>[^()@]*@[^()]*)\)"),
    re.compile(r"(?P<address>[^\s@]+@[^\s@]+) +\((?P<name>[^()]*)\)"),
)
_ADDRESS: Final = re.compile(rf"(?<![^\s<>\[\]():;,{_QUOTES}])[^\s<>\[\]():;,@{_QUOTES}]+@[\w.-]+")
_PADDED_LABEL: Final = re.compile(r"([A-Za-z0-9][A-Za-z0-9_.-]*)\s*=(.*)")
_NUMBER: Final = re.compile(r"\+[^=]*|[(0][\d\s()./-]+|\d+[\s()][\d\s()./-]+")


def unwrapped(text: str) -> str:
    """Removes padding, trailing punctuation, quotation marks and brackets, as around an id."""
    while len(text) <= _LONGEST:
        text = trim(text).rstrip(_PUNCTUATION)
        ends = text[:1] + text[1:][-1:]
        if not (ends in _BRACKETS or (ends[1:] and all(each in _QUOTES for each in ends))):
            break
        text = text[1:-1]
    return text


def pasted_recipient(text: str) -> str:
    """Also removes a name, a header's name and ``mailto:``. Several addresses stay as they are."""
    text = unwrapped(text)
    if len(text) > _LONGEST or _has_several(text):
        return text
    if header := _HEADER.match(text):
        text = unwrapped(text[header.end() :])
    if named := next(filter(None, (each.fullmatch(text) for each in _NAMED)), None):
        text = unwrapped(named["address"])
    return unquote(link[1]) if (link := _LINK.fullmatch(text)) else text


def pasted_label(text: str) -> str:
    """Removes the spaces in ``name = value``. Without any before the =, they are the value's."""
    found = _PADDED_LABEL.fullmatch(trim(text))
    return f"{found[1]}={trim(found[2])}" if found and not text.startswith(f"{found[1]}=") else text


def resembles_recipient(text: str) -> bool:
    """Whether a text can only be meant as an email address, a URL or a phone number."""
    return "@" in text or "://" in text or bool(_NUMBER.fullmatch(text))


def looked_up_recipient(
    text: str, region: str | None, is_stored: Callable[[str], object], channel: str | None = None
) -> str:
    """Returns the recipient that a look-up means.

    An invalid one is returned as it is, if it ``is_stored`` in that form, or is a number in the
    form of E.164. Otherwise this raises ``InvalidNotification``, so that no look-up answers "none".
    """
    text = trim(text)
    guessed = channel or channel_of(text)
    if channel or not _LINK.fullmatch(text):  # tel:+49… also has the form of a device.
        with suppress(InvalidNotification):
            return _valid(guessed, text, region)
    if (has_phone_numbers(guessed) and not phone_problem(text)) or is_stored(text):
        return text
    return valid_pasted(text, region, channel)


def valid_pasted(text: str, region: str | None, channel: str | None = None) -> str:
    """Returns the valid recipient in a pasted text, or raises ``InvalidNotification``."""
    text = pasted_recipient(text)
    if _has_several(text):
        raise InvalidNotification("recipient", "has several addresses; give only one")
    return _valid(channel or channel_of(text), text, region)


def _valid(channel: str, text: str, region: str | None) -> str:
    recipient = read_recipient(channel, text, region)
    is_checked = has_phone_numbers(channel)
    if not is_checked and (problem := CHANNEL_SPECS[channel].recipient.problem(recipient)):
        raise InvalidNotification("recipient", problem)
    return recipient


def _has_several(text: str) -> bool:
    addresses = {each.lower().rstrip(".") for each in _ADDRESS.findall(text[:_LONGEST])}
    return len(addresses) > 1 and "://" not in text
