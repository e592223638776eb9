"""Reads the headers of a finished email as text.

Values have one character for each byte, as everywhere in ``core.mime``.
"""

import binascii
import re
from email.header import Header
from itertools import groupby
from string import ascii_letters, digits
from typing import Final

from notify.core.email_fields import has_unsafe_characters
from notify.mail.charsets import decode, decode_unlabelled

_ENCODED_WORD: Final = re.compile(r"=\?([^?\s]{0,80})\?([bq])\?([^?]*+)\?=", re.IGNORECASE)
_NOT_BASE64: Final = bytes(set(range(256)) - set(f"{ascii_letters}{digits}+/=".encode()))
_BASE64_RUN: Final = re.compile(rb"[^=]+")


def readable(value: str, charset: str = "") -> str:
    """Returns a header's value as one line of text, however it was encoded. Never raises.

    ``charset`` is for bytes that are neither encoded nor UTF-8.
    """
    if is_plain(value):
        return value.strip()
    pieces = _pieces(value.replace("\r\n", ""))
    # Programs split a character between two words, so neighbors in one charset are read together.
    texts = []
    for label, group in groupby(pieces, key=lambda each: each[0]):
        content = b"".join(each for _, each in group)
        texts.append(decode(content, label) if label else decode_unlabelled(content, charset))
    return one_line("".join(texts))


def is_plain(value: str) -> bool:
    """Whether a header's value needs no decoding, and is one line."""
    return value.isascii() and value.isprintable() and "=?" not in value


def one_line(text: str) -> str:
    """Replaces what could break a header or mislead its reader with spaces."""
    if has_unsafe_characters(text):
        text = "".join(" " if has_unsafe_characters(each) else each for each in text)
    return text.strip()


def _pieces(value: str) -> list[tuple[str, bytes]]:
    """Returns the charset and the bytes of each encoded word, and of the text around them."""
    pieces, at = [], 0
    for word in _ENCODED_WORD.finditer(value):
        before, content = value[at : word.start()], word[3].encode("latin-1")
        if before.strip(" \t") or (before and not at):
            pieces.append(("", before.encode("latin-1")))
        is_base64 = word[2] in "bB"
        content = from_base64(content) if is_base64 else binascii.a2b_qp(content, header=True)
        pieces.append((word[1].partition("*")[0].lower(), content))
        at = word.end()
    return [*pieces, ("", value[at:].encode("latin-1"))]


def from_base64(content: bytes) -> bytes:
    """Decodes whatever can be decoded, also if the padding is missing, or is followed by more."""
    runs = (each[0] for each in _BASE64_RUN.finditer(content.translate(None, _NOT_BASE64)))
    return b"".join(
        binascii.a2b_base64((each[:-1] if len(each) % 4 == 1 else each) + b"==") for each in runs
    )


def as_encoded_words(name: str, text: str) -> str:
    """Returns an unstructured header's value for this text, in short lines of ASCII."""
    return " " + Header(text, "utf-8", header_name=name).encode(linesep="\r\n")
