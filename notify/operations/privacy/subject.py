"""The subject of a privacy request, and how to recognise them in a text, in any spelling. Pure."""

import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import cached_property
from itertools import starmap
from typing import Final
from urllib.parse import urlsplit

from notify.core.channels import (
    EMAIL_ADDRESS,
    PERSON_ID,
    PHONE_CHANNELS,
    PHONE_NUMBER,
    RECIPIENT_CHECKS,
    URL,
    has_phone_numbers,
    recipient_kind,
)
from notify.core.text.normal_forms import normalized
from notify.core.workflows.runs import PERSON
from notify.errors import InvalidInput, InvalidNotification
from notify.formats.recipients import (
    canonical,
    channel_of,
    destination,
    hash_recipient,
    national_digits,
    on_all_channels,
    read_recipient,
)

ERASED: Final = "[erased]"
_PERSON_PREFIX: Final = f"{PERSON}:"
# Separators between the digits of a number: too few to join two numbers into one.
_SEPARATORS: Final = r"[ \u00a0().\-/]{0,3}"
_DROP_SEPARATORS: Final = dict.fromkeys(map(ord, " \u00a0().-/"))
# The last digits of a number are the same with any country code or dialling prefix.
_HINT_DIGITS: Final = 6
_WORD: Final = r"[\w.+\-]"


@dataclass(frozen=True, kw_only=True)
class DataSubject:
    """One recipient of one channel, with the ``others`` that belong to the same person.

    ``patterns`` find the recipient in a text. ``hint`` is a cheap test that comes first: a text
    without it cannot match. For a number, the hint is looked for with the separators removed.
    ``people`` are the hashes of the people who are covered as a whole, and ``sharing`` those of
    the stored people of whom only this address is covered. ``former`` has the hashes of
    the addresses that an earlier erasure has taken from the covered people, with its time.
    """

    channel: str
    recipient: str
    patterns: tuple[re.Pattern[str], ...]
    hint: str
    others: tuple["DataSubject", ...] = ()
    people: tuple[str, ...] = ()
    sharing: tuple[str, ...] = ()
    former: Mapping[str, datetime] = field(default_factory=dict)

    @property
    def key(self) -> str:
        """The hash by which the archive finds their letters."""
        return hash_recipient(self.channel, self.recipient)

    @property
    def proof_key(self) -> str:
        """The hash under which an erasure is proved. A number has one for all its channels."""
        channel = PHONE_CHANNELS[0] if has_phone_numbers(self.channel) else self.channel
        return hash_recipient(channel, self.recipient)

    @property
    def parts(self) -> tuple["DataSubject", ...]:
        return (self, *self.others)

    @cached_property
    def other_forms(self) -> tuple["DataSubject", ...]:
        """The other channels and numbers that stand for the same phone."""
        return tuple(starmap(subject_for, on_all_channels(self.channel, self.recipient)[1:]))

    @cached_property
    def _searched(self) -> list["DataSubject"]:
        """The ``parts`` with different patterns. A number has the same on every channel."""
        return [*{each.patterns: each for each in self.parts}.values()]

    @cached_property
    def keys(self) -> list[str]:
        """The hashes of all parts and people, and those for letters whose channel is not known."""
        unknown = (hash_recipient("", each.recipient) for each in self.parts if each.patterns)
        return [*dict.fromkeys((*(each.key for each in self.parts), *self.people, *unknown))]

    def keys_at(self, created_at: datetime) -> list[str]:
        """The ``keys``, and the former addresses that were theirs when something was created."""
        return [*self.keys, *(key for key, at in self.former.items() if created_at <= at)]

    def is_in(self, text: str) -> bool:
        """Whether a text names them, in any spelling."""
        folded = normalized("NFC", text)
        return any(each._matches(folded) for each in self._searched)

    def _matches(self, folded: str) -> bool:
        number = has_phone_numbers(self.channel)
        if self.hint not in (folded.translate(_DROP_SEPARATORS) if number else folded.casefold()):
            return False
        return any(pattern.search(folded) for pattern in self.patterns)

    def without(self, text: str) -> str:
        """The text with each mention of them replaced."""
        folded = normalized("NFC", text)
        for pattern in (pattern for part in self._searched for pattern in part.patterns):
            folded = pattern.sub(ERASED, folded)
        return folded


def parse_person(
    recipient: str, region: str | None = None, channel: str | None = None
) -> DataSubject:
    """Reads a recipient, or ``person:ID``, as an operator typed it. ``region`` is assumed for a
    number without a country code. Raises ``InvalidInput``."""
    if channel is None and recipient.startswith(_PERSON_PREFIX):
        channel, recipient = PERSON, recipient.removeprefix(_PERSON_PREFIX)
    may_be_id = channel is None and recipient[:1].isalpha()
    channel = channel or channel_of(recipient)
    if recipient_kind(channel) is PERSON_ID:
        channel = PERSON
    try:
        recipient = read_recipient(channel, recipient, region)
    except InvalidNotification as error:
        detail = error.problem
        if may_be_id and channel in PHONE_CHANNELS:
            detail = f"is not an address or a number; for a person's id, write {_PERSON_PREFIX}ID"
        raise InvalidInput(detail, field="recipient") from None
    if channel != "push":  # the canonical form of a browser's address lacks its keys
        recipient = canonical(channel, recipient)
    if problem := RECIPIENT_CHECKS[channel](recipient):
        raise InvalidInput(problem, field="recipient")
    subject = subject_for(channel, recipient)
    return replace(subject, others=subject.other_forms)


def subject_for(channel: str, recipient: str) -> DataSubject:
    """Like ``parse_person``, for one form of a recipient that was checked when it was stored."""
    kind, recipient = recipient_kind(channel), canonical(channel, recipient)
    if kind is PERSON_ID:
        # An id such as 42 appears in many texts that have nothing to do with the person.
        return DataSubject(channel=channel, recipient=recipient, patterns=(), hint=recipient)
    if kind is PHONE_NUMBER:
        patterns, hint = _number_patterns(recipient), recipient[-_HINT_DIGITS:]
    elif kind is EMAIL_ADDRESS:
        patterns, hint = _address_patterns(recipient), recipient.rpartition("@")[0]
    elif kind is URL:
        patterns, hint = _url_patterns(recipient), urlsplit(recipient).netloc
    else:
        # An application mentions a device by its token alone.
        hint = destination(channel, recipient)
        patterns = _literal_patterns(hint)
    compiled = tuple(re.compile(each, re.IGNORECASE) for each in patterns)
    return DataSubject(
        channel=channel, recipient=recipient, patterns=compiled, hint=hint.casefold()
    )


def _number_patterns(number: str) -> Iterator[str]:
    """Matches the international form, after +, 00 or nothing, and the national form."""
    digits = number.removeprefix("+")
    yield rf"(?<!\d)(?:\+|00)?{_SEPARATORS.join(digits)}(?!\d)"
    national = national_digits(number)
    if len(national) >= 7:
        yield rf"(?<![\d+]){_SEPARATORS.join(national)}(?!\d)"


def _address_patterns(address: str) -> Iterator[str]:
    """Matches the address unless it is part of a longer one: with the domain in ASCII or Unicode,
    and with the @ also as URLs and HTML escape it."""
    local, _, domain = address.rpartition("@")
    forms = {domain}
    with suppress(UnicodeError):
        forms.add(domain.encode("ascii").decode("idna"))
    for form in forms:
        at = f"(?:@|%40|{re.escape('&#64;')})"
        yield rf"(?<!{_WORD}){re.escape(local)}{at}{re.escape(form)}(?![\w\-]|\.\w)"


def _url_patterns(url: str) -> Iterator[str]:
    """Matches the URL unless it is the start of a longer one; punctuation that ends a sentence may
    follow. Only the path is case-sensitive."""
    parts = urlsplit(url)
    origin = f"{parts.scheme}://{parts.netloc}"
    rest = re.escape(url[len(origin) :]) if url != f"{origin}/" else "/?"
    yield rf"(?-i:(?i:{re.escape(origin)}){rest})(?!\w|[\-/=&%~+]|[.,:;!?@$*]+[\w/])"


def _literal_patterns(recipient: str) -> Iterator[str]:
    """Matches a recipient that has only one spelling, unless it is part of a longer word."""
    yield rf"(?<!\w)(?-i:{re.escape(recipient)})(?!\w)"
