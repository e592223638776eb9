"""Reads the headers of an email as text.

Values have one character for each byte, as everywhere in ``core.fields.mime``.
"""

import re
from email.errors import HeaderParseError
from email.header import Header, decode_header
from typing import Final

from notify.core.fields.email_fields import has_unsafe_characters
from notify.formats.mail.charsets import decode

_WORD: Final = r"=\?[!->@-~]{0,80}\?[bBqQ]\?[\t ->@-~]*+\?="
# ``decode_header`` gets only these: it damages other bytes, and is slow on unfinished words.
_ENCODED_WORDS: Final = re.compile(rf"{_WORD}(?:[ \t]*+{_WORD}){{0,999}}")


def readable(value: str, charset: str = "") -> str:
    """Returns a header's value as one line of text, however it was encoded. Never raises.

    ``charset`` is the label of the bytes outside encoded words.
    """
    if is_plain(value):
        return value.strip()

    def decoded(words: re.Match[str]) -> str:
        try:
            pieces = decode_header(words[0])
        except HeaderParseError:
            return words[0]
        return "".join(decode(each, (label or "").partition("*")[0]) for each, label in pieces)

    text = value.replace("\r\n", "")
    if not (text.isascii() and text.isprintable()):
        text = decode(text.encode("latin-1"), charset)
    return one_line(_ENCODED_WORDS.sub(decoded, text))


def is_plain(value: str) -> bool:
    """Whether a header's value needs no decoding, and is one line."""
    return value.isascii() and value.isprintable() and "=?" not in value


def one_line(text: str) -> str:
    """Replaces what could break a header or mislead its reader with spaces."""
    if has_unsafe_characters(text):
        text = "".join(" " if has_unsafe_characters(each) else each for each in text)
    return text.strip()


def as_encoded_words(name: str, text: str) -> str:
    """Returns an unstructured header's value for this text, in short lines of ASCII."""
    return " " + Header(text, "utf-8", header_name=name).encode(linesep="\r\n")
