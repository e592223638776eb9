"""Validates the fields that only an email has: sender, display names, cc, bcc and custom headers.

A mailbox is written ``ada@example.com`` or ``Ada Lovelace <ada@example.com>``. Errors name the
field and the position in it, and never quote an address or a name.
"""

import re
import unicodedata
from collections.abc import Mapping
from typing import Any, Final, NamedTuple, Self

from notify.core.fields.recipient_syntax import address_problem, trim, unquoted_address
from notify.core.fields.thread_ids import MAX_THREAD_HEADER, read_thread_ids
from notify.core.text.lines import as_one_line
from notify.errors import InvalidNotification

COPY_FIELDS: Final = ("cc", "bcc")
EMAIL_FIELDS: Final = ("recipient_name", "sender", "reply_to", *COPY_FIELDS, "headers")

# Together with the recipient this makes 50 addresses, the limit of Amazon SES, Postmark and Resend.
MAX_COPIES: Final = 49
MAX_NAME: Final = 128
MAX_HEADERS: Final = 20
# With the longest name, an unfolded header still fits a line of 998 characters.
MAX_HEADER_VALUE: Final = 900
_MAX_MAILBOX: Final = 1000

_NAMED: Final = re.compile(r'(?:"((?:[^"\\]|\\.)*)"\s*|([^<>@]*))<([^<>]*)>', re.DOTALL)
_LIST_ITEM: Final = re.compile(r'(?:"(?:[^"\\]|\\.)*"|\\"|[^,;])+', re.DOTALL)
_NEEDS_QUOTES: Final = re.compile(r'[()<>\[\]:;@\\,"]')
THREAD_HEADERS: Final = ("in-reply-to", "references")
"""The headers that hold message ids. They are folded only between two ids."""
# The headers that applications copy from an email that they answer; see ``_repair_copied``.
_COPIED_HEADERS: Final = (*THREAD_HEADERS, "thread-index", "thread-topic")
# The standard headers that a caller may set. They only tell a mail client how to file or show the
# email.
_STANDARD_HEADERS: Final = (
    *("In-Reply-To", "References", "Thread-Index", "Thread-Topic"),
    *("List-Id", "Importance", "Priority", "Sensitivity", "Precedence"),
)
_HEADER_NAME: Final = re.compile(
    rf"x-[a-z0-9][a-z0-9_-]{{0,61}}|{'|'.join(_STANDARD_HEADERS)}", re.IGNORECASE | re.ASCII
)
# Control characters, surrogates, line separators, and the characters that reverse the reading
# direction so that "exe" looks like "pdf".
_UNSAFE_CATEGORIES: Final = frozenset({"Cc", "Cs", "Zl", "Zp"})
_BIDI_CONTROLS: Final = frozenset(
    "\u061c\u200e\u200f\u202a\u202b\u202c\u202d\u202e\u2066\u2067\u2068\u2069"
)

# Headers that Notify or a mail service acts on. With them, a caller could add recipients, switch
# off a suppression list, or make a receipt count for another notification. Each entry covers
# X-ENTRY and X-ENTRY-anything.
_RESERVED_HEADERS: Final = (
    *("notification", "notify"),
    # Sending services.
    *("alidm", "amz", "amzn", "cmail", "elasticemail", "mailersend", "mailgun", "mailin"),
    *("mailjet", "mandrill", "mc", "mj", "msys", "mt", "pm", "postal", "postmark", "resend"),
    *("scw", "sendgrid", "ses", "sg", "sib", "smtp2go", "smtpapi", "tm", "unione"),
    *("xsmailingid", "xsmessageid"),
    # Mail servers and filters.
    *("bcc", "confirm-reading-to", "delivered-to", "dkim", "envelope", "failed-recipients"),
    *("forefront", "forwarded", "gm", "google", "microsoft", "ms-exchange", "original"),
    *("originating-ip", "rcpt-to", "receiver", "sender", "spam", "virtual-mta", "virus"),
)
_RESERVED_HEADER: Final = re.compile(rf"x-(?:{'|'.join(_RESERVED_HEADERS)})(?:-.*)?", re.IGNORECASE)


class Mailbox(NamedTuple):
    """An email address with its display name, which may be empty."""

    address: str
    name: str = ""

    @classmethod
    def parse(cls, text: Any) -> Self:
        """Reads ``address`` or ``Name <address>``. Raises ``ValueError``, which quotes neither."""
        if not isinstance(text, str):
            raise ValueError("must be text")
        address, name = trim(text), ""
        if len(address) <= _MAX_MAILBOX and (named := _NAMED.fullmatch(address)):
            quoted, plain, address = named.groups()
            name = plain if quoted is None else re.sub(r"\\(.)", r"\1", quoted)
            address, name = trim(address), name.strip(" ")
        if problem := name_problem(name):
            raise ValueError(f"the name {problem}")
        address = unquoted_address(address)
        if (
            len(address) > _MAX_MAILBOX
            or has_unsafe_characters(address)
            or address_problem(address)
        ):
            raise ValueError("must be one address like ada@example.com or Ada <ada@example.com>")
        return cls(address, name)

    def __str__(self) -> str:
        """The form that ``parse`` reads. A name outside ASCII is not encoded."""
        if not self.name:
            return self.address
        name = self.name
        if _NEEDS_QUOTES.search(name) or name != trim(name):
            name = '"{}"'.format(re.sub(r'["\\]', r"\\\g<0>", name))
        return f"{name} <{self.address}>"


def is_reserved_header(name: str) -> bool:
    return _RESERVED_HEADER.fullmatch(name.replace("_", "-")) is not None


def has_unsafe_characters(text: str) -> bool:
    """Whether a text has characters that could break a header or mislead its reader."""
    return not text.isprintable() and any(
        unicodedata.category(each) in _UNSAFE_CATEGORIES or each in _BIDI_CONTROLS for each in text
    )


def name_problem(name: str) -> str | None:
    """Returns the validation error for a display name, or None."""
    if len(name) > MAX_NAME:
        return f"must have at most {MAX_NAME} characters"
    if has_unsafe_characters(name):
        return "must not contain control characters or line breaks"
    # Some mail services decode an encoded word, and then write its line breaks into the header.
    if "=?" in name:
        return "must be plain text, without '=?'"
    return None


def read_email_fields(values: Mapping[str, Any]) -> dict[str, Any]:
    """Checks the ``EMAIL_FIELDS``, and returns each in its stored form.

    An empty value counts as no value. Raises ``InvalidNotification``.
    """
    read: dict[str, Any] = {
        "recipient_name": _read_name(values["recipient_name"]),
        "sender": read_mailbox("sender", values["sender"]),
        "reply_to": read_mailbox("reply_to", values["reply_to"]),
        **{name: read_mailboxes(name, values[name]) for name in COPY_FIELDS},
        "headers": _read_headers(values["headers"]),
    }
    if len(read["cc"]) + len(read["bcc"]) > MAX_COPIES:
        field = "bcc" if read["bcc"] else "cc"
        raise InvalidNotification(field, f"cc and bcc may have {MAX_COPIES} addresses together")
    return read


def _read_name(value: Any) -> str | None:
    if value is None:
        return None
    if not isinstance(value, str):
        raise InvalidNotification("recipient_name", "must be text")
    if problem := name_problem(value):
        raise InvalidNotification("recipient_name", problem)
    return value.strip(" ") or None


def read_mailbox(field: str, value: Any) -> str | None:
    """Returns the stored form of a sender or reply address. Raises ``InvalidNotification``."""
    if value is None or value == "":
        return None
    try:
        mailbox = Mailbox.parse(value)
    except ValueError as error:
        raise InvalidNotification(field, str(error)) from None
    if not mailbox.address.rpartition("@")[0].isascii():
        raise InvalidNotification(field, "must be ASCII before the @, which every server accepts")
    return str(mailbox)


def split_mailboxes(text: str) -> list[str]:
    """Splits a text at the commas and semicolons that are not inside a quoted name."""
    return [trim(each) for each in _LIST_ITEM.findall(text) if trim(each)]


def read_mailboxes(field: str, value: Any) -> tuple[str, ...]:
    """Reads a list of mailboxes, or one text in which commas or semicolons separate them."""
    if value is None:
        return ()
    if isinstance(value, str):
        if len(value) > MAX_COPIES * _MAX_MAILBOX:
            raise InvalidNotification(field, "is too long")
        value = split_mailboxes(value)
    if not isinstance(value, list | tuple):
        raise InvalidNotification(field, "must be a list of addresses")
    if len(value) > MAX_COPIES:
        raise InvalidNotification(field, f"cc and bcc may have {MAX_COPIES} addresses together")
    mailboxes = []
    for number, each in enumerate(value, 1):
        try:
            mailboxes.append(str(Mailbox.parse(each)))
        except ValueError as error:
            raise InvalidNotification(field, f"entry {number}: {error}") from None
    return tuple(mailboxes)


def _read_headers(headers: Any) -> dict[str, str]:
    if headers is None:
        return {}
    if not isinstance(headers, Mapping) or len(headers) > MAX_HEADERS:
        raise InvalidNotification("headers", f"must map at most {MAX_HEADERS} names to strings")
    for name in headers:
        check_header_name(name)
    if len({name.lower() for name in headers}) < len(headers):
        raise InvalidNotification("headers", "two names differ only in case")
    return {name: text for name, value in headers.items() if (text := read_header(name, value))}


def check_header_name(name: Any) -> None:
    """Raises ``InvalidNotification`` unless a custom header may have this name."""
    if not isinstance(name, str) or not _HEADER_NAME.fullmatch(name):
        problem = "a name must be X- followed by at most 62 letters, digits, '-' or '_'"
        raise InvalidNotification("headers", f"{problem}, or one of {', '.join(_STANDARD_HEADERS)}")
    if is_reserved_header(name):
        raise InvalidNotification("headers", f"{name} is reserved for Notify or mail services")


def _repair_copied(name: str, value: str) -> str:
    """Cleans a threading header, which applications copy from the email that they answer.

    The value is put on one line. In a list of message ids, only the valid ids are kept.
    """
    if name.lower() not in THREAD_HEADERS:
        return as_one_line(value).strip(" ")
    try:
        return read_thread_ids(value)
    except ValueError as error:
        raise InvalidNotification("headers", f"{name} {error}") from None


def read_header(name: str, value: Any) -> str:
    """Validates a custom header's value, and returns the stored form.

    Returns "" for an empty threading header, such as the first email of a thread has.
    """
    if name.lower() in _COPIED_HEADERS and isinstance(value, str | None):
        value = _repair_copied(name, value or "")
        if not value:
            return ""
    limit = MAX_THREAD_HEADER if name.lower() in THREAD_HEADERS else MAX_HEADER_VALUE
    if not isinstance(value, str) or len(value) > limit or not value.strip():
        raise InvalidNotification("headers", f"{name} must be a string of 1 to {limit} characters")
    if has_unsafe_characters(value) or "=?" in value:
        problem = f"{name} must be one line of plain text, without control characters or '=?'"
        raise InvalidNotification("headers", problem)
    if name.lower() == "list-id" and not value.isascii():
        raise InvalidNotification("headers", f"{name} must be ASCII, such as <news.example.org>")
    return value.strip()
