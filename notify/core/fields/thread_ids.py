"""Reads the message ids in an email's ``In-Reply-To`` and ``References`` headers.

An application that answers an email copies these headers from it, so that mail clients show both in
one thread. Received headers are often untidy or very long, so they are repaired and shortened here.
"""

import re
from collections.abc import Sequence
from typing import Final

MAX_THREAD_HEADER: Final = 100_000
_MAX_STORED: Final = 8000
_ID: Final = re.compile(r"<[!-;=?-~]{1,900}>")
_PART: Final = re.compile(
    r"""(?x)
      (?P<bracketed><[^<>]*+>)
    | \( (?: [^()] | \([^()]*+\) )*+ \)   # a comment
    | "[^"]*+"                            # a quoted phrase
    | <[^<>\s]*+                          # an id that a mail program has cut off
    | (?P<word>[^\s<,;("]++)
    """
)
_ANOTHER_HEADER: Final = re.compile(r"[\r\n][\w-]++:")
_FOLD: Final = re.compile(r"[ \t\r\n]")
_FORM: Final = "must be message ids in angle brackets, such as <7@example.org>"


def read_thread_ids(text: str) -> str:
    """Returns a header's ids, with spaces between them; "" if it is empty. Raises ``ValueError``.

    Comments, phrases and damaged ids are dropped, and missing brackets are added.
    """
    if len(text) > MAX_THREAD_HEADER:
        raise ValueError(f"must have at most {MAX_THREAD_HEADER} characters")
    if _ANOTHER_HEADER.search(text):
        raise ValueError(_FORM)
    parts: list[tuple[str, str]] = _PART.findall(text)
    # A word with @ counts as an id without brackets, unless the header has ordinary words too. In a
    # phrase such as "from ada@example.org", it is an address.
    has_phrase = any(word and "@" not in word for _, word in parts)
    found = (
        f"<{word}>" if word and not has_phrase else _FOLD.sub("", bracketed)
        for bracketed, word in parts
    )
    ids = [each for each in found if _ID.fullmatch(each)]
    if not ids and text.strip(" \t\r\n,<>"):
        raise ValueError(_FORM)
    return newest_ids(ids, _MAX_STORED)


def newest_ids(ids: Sequence[str], limit: int) -> str:
    """Joins ids with spaces, and drops the oldest until the text fits ``limit`` characters.

    The first and the last id are always kept (RFC 5537, 3.4.4).
    """
    length, start = sum(map(len, ids)) + len(ids) - 1, 1
    while length > limit and start < len(ids) - 1:
        length, start = length - len(ids[start]) - 1, start + 1
    return " ".join([*ids[:1], *ids[start:]])


def message_id_prefix(id: str) -> str:
    """Returns the Message-ID that Notify writes for a notification, up to its domain."""
    # A Message-ID may not contain a colon there, so it is escaped.
    return f"<{id.replace(':', '=3A')}@"
