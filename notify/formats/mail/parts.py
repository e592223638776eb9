"""Reads one part of a finished email: its content, its text and its parameters. Never raises."""

import binascii
import re
from collections.abc import Callable
from contextlib import suppress
from email.message import Message
from string import ascii_letters, digits
from typing import Any, Final

from notify.core.fields import mime
from notify.formats.mail.charsets import decode
from notify.formats.mail.headers import one_line, readable

_MAX_HEADER: Final = 4000
_NOT_BASE64: Final = bytes(set(range(256)) - set(f"{ascii_letters}{digits}+/=".encode()))
_BASE64_RUN: Final = re.compile(rb"[^=]+")
_UUENCODED: Final = ("x-uuencode", "x-uue", "uuencode", "uue")
_UU_BEGIN: Final = re.compile(rb"^begin [0-7]{3,4} [^\r]*\r\n", re.MULTILINE)
_PADDED_SOFT_BREAK: Final = re.compile(rb"=[ \t]++\r\n")
_SIGNATURE_SEPARATOR: Final = "-- "


def bytes_of(message: str, part: mime.MimePart) -> bytes:
    """Returns the body without its transfer encoding. An unknown encoding is taken for none."""
    body = message[part.body_start : part.end].encode("latin-1")
    if part.encoding == "base64":
        return from_base64(body)
    if part.encoding == "quoted-printable":
        return binascii.a2b_qp(_PADDED_SOFT_BREAK.sub(b"=\r\n", body))
    if part.encoding in _UUENCODED and (begin := _UU_BEGIN.search(body)):
        with suppress(binascii.Error):
            lines = body[begin.end() :].partition(b"\r\nend")[0].split(b"\r\n")
            return b"".join(binascii.a2b_uu(each) for each in lines if each)
    return body


def from_base64(content: bytes) -> bytes:
    """Decodes whatever can be decoded, also if the padding is missing, or is followed by more."""
    runs = (each[0] for each in _BASE64_RUN.finditer(content.translate(None, _NOT_BASE64)))
    return b"".join(
        binascii.a2b_base64((each[:-1] if len(each) % 4 == 1 else each) + b"==") for each in runs
    )


def text_of(content: bytes, part: mime.MimePart) -> str:
    """Returns the text of a part with this content."""
    text = decode(content, parameter(part, "charset"))
    if part.media_type != "text/html" and parameter(part, "format").lower() == "flowed":
        return _unflowed(text, deletes_space=parameter(part, "delsp").lower() == "yes")
    return text


def _unflowed(text: str, *, deletes_space: bool) -> str:
    """Joins the lines that the sender has wrapped (RFC 3676)."""
    pieces: list[str] = []
    open_depth = None
    for line in text.replace("\r\n", "\n").split("\n"):
        depth = len(line) - len(line.lstrip(">"))
        words = line[depth:].removeprefix(" ")
        is_separator = words == _SIGNATURE_SEPARATOR
        if depth != open_depth or is_separator:
            pieces.append(f"\r\n{'>' * depth} " if depth else "\r\n")
        is_wrapped = words.endswith(" ") and not is_separator
        pieces.append(words[:-1] if is_wrapped and deletes_space else words)
        open_depth = depth if is_wrapped else None
    return "".join(pieces)[2:]


def header_reader(message: str) -> Callable[[str], str]:
    """Returns ``readable`` for a message. Raw headers that are not UTF-8 (RFC 6532) have its first
    text's label, as in mail clients."""
    charset: str | None = None

    def read(value: str) -> str:
        nonlocal charset
        content = value.encode("latin-1")
        if content.decode(errors="ignore").encode() == content:
            return readable(value)
        if charset is None:
            texts = (each for each in mime.parts(message) if each.media_type.startswith("text/"))
            charset = next((parameter(each, "charset") for each in texts), "")
        # UTF-8 has been tried, and a header with ASCII's punctuation is not in UTF-16.
        return readable(value, "" if "utf" in charset.lower() else charset)

    return read


def file_name(part: mime.MimePart) -> str:
    return parameter(part, "filename", "content-disposition") or parameter(part, "name")


def parameter(part: mime.MimePart, name: str, header: str = "content-type") -> str:
    """Returns a header's parameter as one line of text, or "" if it is missing or broken."""
    whole = mime.first_value(part.headers, header)[:_MAX_HEADER]
    if name not in whole.lower():
        return ""
    parsed = Message()
    parsed[header] = whole
    with suppress(ValueError, TypeError):
        pairs: list[tuple[str, Any]] = parsed.get_params([], header)
        values = [value for key, value in pairs if key.lower() == name]
        # The form of RFC 2231 comes last, and prevails.
        if values and isinstance(last := values[-1], tuple):
            return one_line(decode(last[2].encode("latin-1"), last[0] or ""))
        return readable(values[0]) if values else ""
    return ""
