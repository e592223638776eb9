"""Decodes an email header for use in the ids and hashes that identify a submitted MIME email.

Notify recognizes a resubmitted email by those stored values, also across an upgrade. So this
decoding must never change, and is kept apart from the decoding of headers for display, which may be
improved.
"""

from contextlib import suppress
from email.errors import MessageError
from email.header import decode_header


def header_for_hashes(value: str) -> str:
    """Returns a header's value unfolded, decoded, and with spaces for unprintable characters.

    ``value`` has the header's raw bytes as Latin-1. The result is for ids and hashes only.
    """
    value = _text(value.replace("\r\n", "").encode("latin-1"), "utf-8")
    with suppress(ValueError, MessageError):
        # Pass the UTF-8 bytes as Latin-1, because decode_header turns characters outside Latin-1
        # into escape sequences.
        words = decode_header(value.encode().decode("latin-1"))
        if isinstance(words[0][0], bytes):
            value = "".join(_text(bytes(text), charset) for text, charset in words)
    return "".join(each if each.isprintable() else " " for each in value).strip()


def _text(content: bytes, charset: str | None) -> str:
    try:
        return content.decode((charset or "utf-8").partition("*")[0])
    except (LookupError, ValueError):
        return content.decode("latin-1")
