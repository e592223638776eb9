"""Removes personal data and secrets from a provider's response. Pure.

Responses quote what they were sent: the recipient, the text, sometimes the credentials. We replace
these by asterisks, in all their usual encodings. No list of encodings is complete, so an excerpt
goes into the record of an attempt and never into a log.
"""

import html
import json
import re
from base64 import b64encode
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import cache
from typing import Any, Final
from urllib.parse import parse_qsl, quote, quote_plus, unquote, urlsplit

from notify.core.fields import mime
from notify.core.fields.devices import Device
from notify.core.fields.email_fields import Mailbox
from notify.core.labels import InternalLabels
from notify.core.message_fields import private_fields
from notify.core.notification import Notification
from notify.formats.mail.content import content_of
from notify.formats.mail.parts import header_reader
from notify.formats.recipients import all_forms, canonical
from notify.formats.recipients.addressees import ADDRESSEE_HEADERS, mailboxes_in

_MAX_INPUT: Final = 2000
MAX_EXCERPT: Final = 300
_MASK: Final = "***"
_MIN_LENGTH: Final = 3
# A run of this many characters in common with a private text counts as a quotation.
_RUN_LENGTH: Final = 12
# For a secret, so does a shorter run with a digit, which is no ordinary word.
_TOKEN_RUN: Final = 8
_MAILBOX: Final = re.compile(r"[^@\s/:]+@[\w-]+\.[\w.-]+")
# These limit all texts together, so that a huge notification cannot make redaction slow.
_MAX_SEARCHED: Final = 20_000
_MAX_LEAVES: Final = 100
_WORD: Final = re.compile(r"\w+")
_PRIVATE_HEADER: Final = re.compile(r"(?i)(?!content-|mime-version|date$)")
_PATH_WORD: Final = re.compile("[A-Za-z][a-z]{0,14}(?:[A-Z][a-z]{3,14}){0,2}|v?[0-9]{0,3}")
_DIGIT: Final = re.compile("[0-9]")
_MIN_CODE_LENGTH: Final = 4
# ``private_to`` has a rule for each of these, and takes every other private field as it is.
_FIELDS_WITH_RULES: Final = ("data", "recipient_name", "reply_to", "headers")
_PRIVATE_FIELDS: Final = tuple(name for name in private_fields() if name not in _FIELDS_WITH_RULES)
# Local parts that are nobody's name: RFC 2142, common roles, and words that replies use.
_COMMON_WORDS: Final = """
abuse access account accounts accounting address admin alert alerts billing block blocked booking
bookings client contact customer data delivery domain email error feedback finance hello help home
host hostmaster info invoice invoices jobs kontakt limit list mail mailbox mailer management
marketing message network news newsletter noreply notification notifications office order orders
page post postmaster press privacy rate received recipient relay reply report request reservation
reservations root sales security sender server service services shop spam staff store subscribe
support system team test unknown usenet user users webmaster welcome
"""


@dataclass(frozen=True, kw_only=True, slots=True)
class PrivateData:
    """The values to redact: ``secrets`` and ``texts`` also where they are quoted in part, and
    ``words`` only as whole words. With ``everything``, nothing of a response is kept."""

    secrets: tuple[str, ...] = ()
    texts: tuple[str, ...] = ()
    words: tuple[str, ...] = ()
    everything: bool = False


def private_to(notification: Notification, secrets: Iterable[str] = ()) -> PrivateData:
    """Collects a notification's recipient and content, and its provider's secrets."""
    texts: tuple[str | None, ...] = (
        *(text for name in _PRIVATE_FIELDS for text in _leaves(getattr(notification, name))),
        *notification.provider_variables.values(),
        *(each.name for each in notification.attachments),
    )
    addresses = [*all_forms(notification.channel, notification.recipient)]
    if notification.channel == "push":
        device = Device.parse(notification.recipient)
        addresses = [device.token, *device.keys.split(".")]
        texts += (device.token.rpartition("/")[2],)
    if notification.email_fields:
        others = (notification.reply_to, *notification.cc, *notification.bcc)
        mailboxes = [Mailbox.parse(each) for each in others if each]
        addresses += [each.address for each in mailboxes]
        # A server gets each address with its domain in ASCII.
        addresses += [canonical("email", each.address) for each in mailboxes]
        names = [notification.recipient_name, *(each.name for each in mailboxes)]
        texts += (*names, *notification.headers.values())
    if notification.mime is not None:
        headers, start = mime.read_headers(notification.mime)
        content, read = content_of(notification.mime), header_reader(notification.mime)
        named = list(mailboxes_in(headers, (*ADDRESSEE_HEADERS, "reply-to"), read))
        for each in named:
            addresses += (each.address, canonical("email", each.address))
        texts += (*(each.name for each in named), *content.files, content.body, content.html)
        texts += (*(read(v) for n, v in headers if _PRIVATE_HEADER.match(n)),)
        # A server may quote the text as it was encoded.
        texts += (notification.mime[start : start + _MAX_SEARCHED],)
    leaves = list(_leaves(notification.data))
    return PrivateData(
        secrets=(*secrets, *(part for each in addresses for part in identifiers(each))),
        texts=(
            *(text for text in texts if text),
            *leaves[:_MAX_LEAVES],
            "\n".join(leaves[_MAX_LEAVES:]),
        ),
        words=tuple(filter(None, map(_private_word, addresses))),
        # A reply such as "NO" is too short to be recognized in the application's response.
        everything=InternalLabels(notification.labels).reply_from is not None,
    )


def _private_word(address: str) -> str | None:
    """Returns a local part that is a single word, unless a reply may use that word without meaning
    the recipient: a common word, or any word of three letters."""
    local, at, _ = address.rpartition("@")
    is_short = local.isascii() and len(local) <= _MIN_LENGTH
    is_ordinary = is_short or local.lower() in _COMMON_WORDS.split()
    return local if at and local.isalpha() and not is_ordinary else None


def excerpt(answer: bytes, private: PrivateData) -> str:
    """Returns at most 300 redacted, printable characters from a response's first 2,000 bytes."""
    if private.everything and answer:
        return _MASK
    text = answer[:_MAX_INPUT].decode(errors="replace")
    short = _limit_total(each for each in private.texts if len(each) <= len(text))
    text = _hide_whole(text, [*_encodings(private.secrets), *_encodings(short)])
    for word in private.words:
        text = re.sub(rf"(?<!\w){re.escape(word)}(?!\w)", _MASK, text, flags=re.IGNORECASE)
    if len(answer) > _MAX_INPUT:
        text = _hide_truncated(text, _encodings(private.secrets))
    # Masking shortens the text, so keep a reserve until the last step.
    text = _hide_codes(_hide_runs(text, private)[: 2 * MAX_EXCERPT], private)
    printable = (
        c if c.isprintable() else c.encode("unicode_escape").decode() for c in text[:MAX_EXCERPT]
    )
    return "".join(printable)[:MAX_EXCERPT]


def hide(text: str, secrets: Iterable[str]) -> str:
    """Masks the secrets in a text, in all their usual encodings."""
    return _hide_whole(text, _encodings(secrets))


def without_tokens(path: str) -> str:
    """Masks each segment of a URL's path that is not made of words, versions and short numbers."""
    return "/".join(
        each if all(map(_PATH_WORD.fullmatch, re.split("[-_.]", each))) else _MASK
        for each in path.split("/")
    )


def identifiers(recipient: str) -> Iterator[str]:
    """Yields a recipient or URL, and each part of it that would identify it."""
    yield recipient
    if recipient.startswith("+"):
        yield recipient[1:]
    local, at, _ = recipient.rpartition("@")
    if at and "://" not in recipient and not local.isalpha():
        yield local
    if "://" in recipient:
        parts = urlsplit(recipient)
        yield f"{parts.path}?{parts.query}"
        yield parts.path
        yield parts.netloc
        yield unquote(parts.password or "")
        yield parts.query
        yield from (value for _, value in parse_qsl(parts.query))
        yield from (piece for piece in parts.path.split("/") if len(piece) > _MIN_LENGTH)


def url_credentials(url: str) -> Iterator[str]:
    """Yields the login and the query values of a URL that is otherwise public."""
    parts = urlsplit(url)
    user, password = unquote(parts.username or ""), unquote(parts.password or "")
    if password:
        yield from (password, f"{user}:{password}")
    yield from (value for _, value in parse_qsl(parts.query))


def _hide_whole(text: str, forms: Iterable[str]) -> str:
    folded = text.lower()
    found = {form for form in forms if form.lower() in folded}
    if not found:
        return text
    pattern = "|".join(re.escape(form) for form in sorted(found, key=len, reverse=True))
    return re.sub(pattern, _MASK, text, flags=re.IGNORECASE)


def _hide_truncated(text: str, forms: Iterable[str]) -> str:
    """Masks a secret that the end of the text cuts in two."""
    folded = text.lower()
    for form in forms:
        secret = form.lower()
        start = folded.find(secret[: _MIN_LENGTH + 1], max(0, len(text) - len(form)))
        while start >= 0:
            if secret.startswith(folded[start:]):
                return text[: len(text) - (len(folded) - start)] + _MASK
            start = folded.find(secret[: _MIN_LENGTH + 1], start + 1)
    return text


def _hide_runs(text: str, private: PrivateData) -> str:
    """Masks partial quotations: the runs of characters shared with a private text or a secret."""
    # Part of an email address is mostly its domain, which a reply may need to name.
    secrets = (each for each in private.secrets if not _MAILBOX.fullmatch(each))
    forms = [*_limit_total(dict.fromkeys(map(_folded, _encodings(secrets))))]
    shared = [False] * len(text)
    for run in (
        *_shared_runs(text, _limit_total(private.texts), _RUN_LENGTH),
        *_shared_runs(_folded(text), forms, _RUN_LENGTH),
        *(at for at in _shared_runs(_folded(text), forms, _TOKEN_RUN) if _DIGIT.search(text[at])),
    ):
        shared[run] = [True] * len(shared[run])
    pieces = [
        character if not hidden else "" if start and shared[start - 1] else _MASK
        for start, (character, hidden) in enumerate(zip(text, shared, strict=True))
    ]
    return "".join(pieces)


def _shared_runs(text: str, sources: Iterable[str], length: int) -> list[slice]:
    """The positions in a text of all runs of this length that a source has too."""
    runs = [*_runs(text, length)]
    shared = set(runs).intersection(run for each in sources for run in _runs(each, length))
    return [slice(start, start + length) for start, run in enumerate(runs) if run in shared]


def _runs(text: str, length: int) -> Iterator[str]:
    return (text[start : start + length] for start in range(len(text) - length + 1))


def _folded(text: str) -> str:
    """The text with its ASCII letters in lower case. Unlike ``lower``, this keeps its length."""
    return text.encode().lower().decode()


def _limit_total(texts: Iterable[str]) -> Iterator[str]:
    """Yields the texts, cut off at ``_MAX_SEARCHED`` characters in total."""
    remaining = _MAX_SEARCHED
    for text in texts:
        if remaining <= 0:
            return
        yield text[:remaining]
        remaining -= len(text)


def _hide_codes(text: str, private: PrivateData) -> str:
    """Masks words with digits that occur in a private text, such as codes and order numbers."""

    @cache
    def mask(word: str) -> str:
        code = len(word) >= _MIN_CODE_LENGTH and _DIGIT.search(word)
        return _MASK if code and any(word in source for source in private.texts) else word

    return _WORD.sub(lambda found: mask(found[0]), text)


def _encodings(values: Iterable[str]) -> Iterator[str]:
    """Yields each value in plain, JSON, URL, HTML and base64 encoding."""
    for value in values:
        if len(value) >= _MIN_LENGTH:
            yield value
            yield json.dumps(value, ensure_ascii=False)[1:-1]
            yield from _json_variants(json.dumps(value)[1:-1])
            yield from (quote(value), quote(value, safe=""), quote_plus(value))
            yield html.escape(value)
            yield b64encode(value.encode()).decode().rstrip("=")


def _json_variants(text: str) -> Iterator[str]:
    """Yields a JSON string, and its variants as PHP, Go and .NET escape it."""
    yield text
    yield text.replace("/", "\\/")
    for characters in ("[&<>]", "[&<>+'`]"):
        yield re.sub(characters, lambda found: f"\\u{ord(found[0]):04x}", text)


def _leaves(value: Any) -> Iterator[str]:
    """Yields the strings and numbers in a JSON value of any depth."""
    stack = [value]
    while stack:
        item = stack.pop()
        if isinstance(item, dict):
            stack.extend(item.values())
        elif isinstance(item, list | tuple):
            stack.extend(item)
        elif item is not None and not isinstance(item, bool):
            yield str(item)
