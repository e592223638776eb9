"""Earlier readings that stored data relies on: people's ids in 0.3, and email headers in 0.8."""

import re
from contextlib import suppress
from email.errors import MessageError
from email.header import decode_header
from typing import Final

from notify.core.recipient_syntax import trim

_PERSON_ID: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.:@|+=~-]{0,127}")


def is_earlier_person_id(text: str) -> bool:
    return _PERSON_ID.fullmatch(text) is not None


def without_padding(id: str) -> str:
    """Removes the white space around an id that 0.3 accepted with it as a recipient.

    No person has the padded text as their id. Any other text is returned as it is.
    """
    bare = trim(id)
    return bare if bare != id and is_earlier_person_id(bare) else id


def header_for_hashes(value: str) -> str:
    """Reads a finished email's header as 0.8 did. Ids and hashes use this, so it never changes."""
    value = _text(value.replace("\r\n", "").encode("latin-1"), "utf-8")
    with suppress(ValueError, MessageError):
        # decode_header would turn other characters into escapes.
        words = decode_header(value.encode().decode("latin-1"))
        if isinstance(words[0][0], bytes):
            value = "".join(_text(bytes(text), charset) for text, charset in words)
    return "".join(each if each.isprintable() else " " for each in value).strip()


def _text(content: bytes, charset: str | None) -> str:
    try:
        return content.decode((charset or "utf-8").partition("*")[0])
    except (LookupError, ValueError):
        return content.decode("latin-1")
