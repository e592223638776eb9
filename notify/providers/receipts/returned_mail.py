"""Splits an email that returns one of ours into its reports, its text and our headers. Pure.

The original may be attached, or quoted in the text. Its content is never read: an application's
users may have written it, and could make it look like a report.
"""

import html
import re
from collections.abc import Iterator
from dataclasses import dataclass
from email import message_from_bytes
from email.message import Message
from typing import Final, cast

from notify.errors import InvalidInput
from notify.formats.mail.charsets import decode
from notify.formats.mail.headers import readable

Fields = dict[str, str]
"""Unfolded header fields, by their names in lower case."""

_REPORTS: Final = ("message/delivery-status", "message/feedback-report")
_ATTACHED: Final = ("message/rfc822", "message/global")
_MAX_TEXT: Final = 200_000
_FIELD: Final = re.compile(r"[ \t]{0,8}([A-Za-z][A-Za-z0-9-]{0,62}) ?:(.*)")
_OUR_HEADER: Final = re.compile(r"^[ \t]{0,8}X-Notification-[A-Za-z]+:", re.I | re.M)
_QUOTATION: Final = re.compile(r"^[ \t]{0,8}(?:[>|] ?)+", re.M)
_BLANK_LINE: Final = re.compile(r"\n[ \t]*\n")
_LINE_BREAK_TAG: Final = re.compile(r"<(?:br|/p|/div|/tr|/?pre)\b[^<>]*>\n?", re.I)
_TAG: Final = re.compile(r"<[^<>@]*>")


@dataclass(frozen=True, kw_only=True, slots=True)
class ReturnedMail:
    """The parts of an email that may be a bounce or a complaint.

    ``headers`` are its own, and ``original`` those of our email, if it returns them. ``reports``
    are the groups of fields of RFC 3464 or RFC 5965. ``text`` is what precedes the original.
    """

    headers: Fields
    reports: list[Fields]
    text: str
    original: Fields

    def without_subject(self, text: str) -> str:
        """Removes our subject, whose words are not the server's. A single word may be both."""
        subject = subject_of(self.original)
        return text.replace(subject, " ") if " " in subject else text


def read_returned_mail(mail: bytes) -> ReturnedMail:
    """Raises ``InvalidInput`` if the bytes cannot be parsed as an email."""
    # The standard library splits only the older of the two types into its groups of fields.
    mail = mail.replace(b"message/global-delivery-status", _REPORTS[0].encode())
    try:
        message = message_from_bytes(mail)
        parts = list(_texts(message))
    except Exception:
        # The parser has no error of its own for hostile input, such as a thousand nested parts.
        raise InvalidInput("it cannot be read as an email") from None

    before: list[tuple[str, str]] = []
    original: Fields = {}
    for kind, text in parts:
        found = None if original else _OUR_HEADER.search(text)
        if found:
            blanks = [each.end() for each in _BLANK_LINE.finditer(text, 0, found.start())]
            start = blanks[-1] if blanks else 0
            original = _groups(text[start:])[0]
            before.append((kind, text[: _first_field(text, start)]))
        # Exchange quotes the headers in its text, and attaches the report after that.
        elif not original or kind in _REPORTS:
            before.append((kind, text))
    reports = [group for kind, text in before if kind in _REPORTS for group in _groups(text)]
    plain = "\n\n".join(text for kind, text in before if kind == "text/plain")
    text = plain or "\n\n".join(text for kind, text in before if kind == "text/html")
    return ReturnedMail(
        headers=_groups(_header_text(message))[0],
        # If the MIME structure is broken, the report is part of the text.
        reports=reports or [each for each in _groups(text) if "final-recipient" in each],
        text=text,
        original=original,
    )


def subject_of(headers: Fields) -> str:
    """Returns the subject, with its encoded words (RFC 2047) decoded."""
    return readable(headers.get("subject", "")[:2000].encode().decode("latin-1"), "utf-8")


def _texts(part: Message) -> Iterator[tuple[str, str]]:
    """Yields the type and text of each part, and the headers of each attached email."""
    kind = part.get_content_type()
    if not part.is_multipart():
        if part.get_content_maintype() in ("text", "message", "multipart"):
            plain = kind if kind in ("text/html", *_REPORTS) else "text/plain"
            yield plain, _body_text(part)
        return
    children = cast(list[Message], part.get_payload())
    if part.get_content_maintype() == "multipart":
        yield "text/plain", _printable(part.preamble or "")
        for child in children:
            yield from _texts(child)
    elif kind in _ATTACHED:
        yield kind, _header_text(children[0])
        # Some gateways wrap the real bounce in an email of their own.
        if "x-notification-id" not in children[0]:
            yield from _texts(children[0])
    else:
        groups = (f"{_header_text(each)}\n{_body_text(each)}" for each in children)
        yield kind, "\n\n".join(groups)


def _header_text(part: Message) -> str:
    return _printable("".join(f"{name}: {value}\n" for name, value in part.raw_items()))


def _body_text(part: Message) -> str:
    content = cast(bytes, part.get_payload(decode=True) or b"")[:_MAX_TEXT]
    text = decode(content, part.get_content_charset("")).replace("\r\n", "\n")
    if part.get_content_type() == "text/html":
        text = html.unescape(_TAG.sub("", _LINE_BREAK_TAG.sub("\n", text)))
    return _QUOTATION.sub("", text)


def _printable(text: str) -> str:
    """Decodes the bytes that the parser has kept as surrogates."""
    return decode(text.encode(errors="surrogateescape")).replace("\r\n", "\n")


def _first_field(text: str, start: int) -> int:
    """Returns the position of the first line from ``start`` on that is a header field."""
    for line in text[start:].split("\n"):
        if _FIELD.fullmatch(line):
            break
        start += len(line) + 1
    return start


def _groups(text: str) -> list[Fields]:
    """Reads each paragraph as fields. Of a repeated name, the first value counts."""
    groups = []
    for paragraph in _BLANK_LINE.split(text):
        lines: dict[str, list[str]] = {}
        value: list[str] = []
        indentation = 0
        for line in paragraph.split("\n"):
            depth, found = len(line) - len(line.lstrip()), _FIELD.fullmatch(line)
            if found and (not lines or depth <= indentation):
                name, value, indentation = found[1].lower(), [found[2]], depth
                if name == "final-recipient" and name in lines:  # a missing blank line
                    groups.append(lines)
                    lines = {}
                lines.setdefault(name, value)
            else:
                value.append(line)
        groups.append(lines)
    return [{name: " ".join(" ".join(each[name]).split()) for name in each} for each in groups]
