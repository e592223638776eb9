"""Reads the single fields of a reply, in the forms that vendors give them. Pure."""

import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any, Final

from notify.config.profiles import ReplySpec
from notify.core.channels import RECIPIENT_CHECKS
from notify.errors import InvalidNotification
from notify.formats.recipients import other_forms, read_recipient
from notify.providers.http.answers import find, first

_MAX_FIELD: Final = 100
# A short code, a name, or an address in a chat service.
_NO_PHONE: Final = re.compile(r"\+?[0-9]{3,6}|(?=.*[^\W\d])[^:]{1,11}|(?:whatsapp|messenger):.+")
# What WhatsApp reports for a person who hides their number.
_USER_ID: Final = re.compile(r"[A-Z]{2}\.[A-Za-z0-9.]+")
_CODECS: Final = {"UTF-8": "utf-8", "UTF-16BE": "utf-16-be", "ISO-8859-1": "latin-1"}


def read_text(event: Any, paths: tuple[str, ...]) -> str | None:
    """Returns the first text at the paths, preferring one that is not empty."""
    texts = [each for each in _values(event, paths) if isinstance(each, str)]
    return next(filter(None, texts), "") if texts else None


def read_button_payload(event: Any, spec: ReplySpec) -> str | None:
    """Returns the payload of a tapped button, "" if it has none, and None for a typed reply."""
    payload = read_text(event, spec.button_payload)
    return payload or ("" if read_text(event, spec.button) else None)


def _values(event: Any, paths: tuple[str, ...]) -> Iterator[Any]:
    """Yields the values at the paths, in which the step ``*`` stands for each item of a list."""
    for path in paths:
        to_list, star, in_item = path.partition(".*.")
        found = find(event, to_list)
        if not star:
            yield found
        elif isinstance(found, list):
            yield from (find(item, in_item) for item in found)


def decode_text(content: bytes, charset: str) -> str | None:
    """Decodes a text in the encoding that its request names. Returns None for binary data."""
    if codec := _CODECS.get(charset.upper()):
        return content.decode(codec, errors="replace")
    with suppress(UnicodeError):
        return None if b"\0" in content else content.decode()
    return None


def read_field(event: Any, paths: tuple[str, ...]) -> str:
    """Returns a short text or a whole number as text, and "" for anything else."""
    value = first(event, paths)
    text = str(value).strip() if type(value) in (str, int) else ""
    return text if len(text) <= _MAX_FIELD and text.isprintable() else ""


def read_count(event: Any, paths: tuple[str, ...]) -> int | None:
    """Returns a part's position, or the number of parts."""
    text = read_field(event, paths)
    return (int(text) or None) if text.isdecimal() and len(text) <= 3 else None


def has_media(event: Any, spec: ReplySpec) -> bool:
    """Whether one of the paths has a count above zero, a file, or a list of files."""
    return any(each and each not in ("0", "false") for each in _values(event, spec.media))


def read_sender(event: Any, spec: ReplySpec, region: str | None) -> str | None:
    """Returns the number in E.164 form, or None for a short code, a name or anything else."""
    value = first(event, spec.sender)
    given = str(value).strip().removeprefix("rcs:") if type(value) in (str, int) else ""
    if not given.startswith(spec.number_prefix):
        return None
    given = given.removeprefix(spec.number_prefix)
    if _USER_ID.fullmatch(given):
        return None
    if not given.startswith("+"):
        given = read_field(event, spec.country_code) + given
    spellings = _spellings(given, spec)
    number = _look_up(spellings, spec.region or region)
    if number in other_forms("sms", spellings[-1]):
        return spellings[-1]  # Callbacks and identities have the form that the vendor reports.
    if number is None and len(spellings) > 1:
        return None  # It may be a national number, which a plus would make somebody else's.
    # Whoever can send an SMS has a number, even one that our numbering plans do not know yet.
    number = number or spellings[-1]
    return None if RECIPIENT_CHECKS["sms"](number) else number


def is_from_no_phone(event: Any, spec: ReplySpec) -> bool:
    """Whether the sender is readable, but is not one to which the provider can send."""
    sender = first(event, spec.sender)
    if not sender:
        return bool(first(event, spec.user_id))
    if spec.number_prefix:
        own = str(sender).removeprefix(spec.number_prefix)
        return own == sender or _USER_ID.fullmatch(own) is not None
    return _NO_PHONE.fullmatch(read_field(event, spec.sender)) is not None


def read_destination(event: Any, spec: ReplySpec, region: str | None) -> str | None:
    """Returns the number that was written to in E.164 form, and anything else as it is given."""
    given = read_field(event, spec.to).removeprefix("rcs:").removeprefix(spec.number_prefix)
    return _look_up(_spellings(given, spec), spec.region or region) or given or None


def names_receiver(event: Any, spec: ReplySpec, values: Mapping[str, str]) -> bool:
    """Whether a reply and a provider's values both have what ``is_addressed_to`` compares."""
    compared = (spec.receiver or {"sender": spec.to}).items()
    return any(values.get(name) and read_field(event, paths) for name, paths in compared)


def is_addressed_to(
    event: Any, spec: ReplySpec, values: Mapping[str, str], region: str | None
) -> bool:
    """Whether a reply was written to the provider that has these values.

    The first value that both have decides, such as the number before its messaging service.
    """

    def spellings(text: str) -> set[str]:
        bare = text.removeprefix("rcs:").removeprefix(spec.number_prefix)
        bare = bare.strip("【】")  # a Chinese signature may have its brackets
        # A vendor's API may take another form of a number than its webhooks have.
        forms = (*_spellings(bare, spec), "+" + bare.lstrip("+"))
        number = _look_up(forms, spec.region or region)
        return {bare.lstrip("+"), number or ""} - {""}

    for name, paths in (spec.receiver or {"sender": spec.to}).items():
        if (own := values.get(name)) and (named := read_field(event, paths)):
            return bool(spellings(own) & spellings(named))
    return False


def _spellings(given: str, spec: ReplySpec) -> tuple[str, ...]:
    if given.startswith("+") or spec.numbers == "national":
        return (given,)
    international = "+" + given.removeprefix("00")
    return (given, international) if spec.numbers == "either" else (international,)


def _look_up(spellings: tuple[str, ...], region: str | None) -> str | None:
    for each in spellings:
        with suppress(InvalidNotification):
            return read_recipient("sms", each, region)
    return None
