"""Shrinks content until it fits a channel's size limit, such as that of an SMS or a push message.

``largest_fitting`` finds the largest amount of content that is still valid, for example the number
of items that a digest (a summary of several notifications) can show. ``shortened`` cuts a text at a
safe place.
"""

import re
import unicodedata
from collections.abc import Callable
from typing import Final, TypeVar

from notify.errors import InvalidNotification

_T = TypeVar("_T")
ELLIPSIS: Final = "…"
_LINK_START: Final = re.compile(r"[a-z][a-z0-9+.-]{0,31}://|www\.", re.IGNORECASE)
# A word, a code or a host name has at most this many characters. A longer stretch without spaces
# may be cut anywhere.
_LONGEST_WORD: Final = 64
_WORD_END: Final = re.compile(rf"[!-~]{{1,{_LONGEST_WORD}}}\Z")
_JOINER: Final = "\u200d"


def largest_fitting(least: int, most: int, make: Callable[[int], _T]) -> _T:
    """Returns ``make(n)`` for the largest ``n`` whose content is not too large.

    It is a binary search from ``least`` to ``most``. ``make`` reports content that is too large by
    raising ``InvalidNotification`` with ``too_large``. If not even ``least`` fits, that error is
    raised.
    """
    try:
        return make(most)
    except InvalidNotification as error:
        if not error.too_large or least >= most:
            raise
    best, most = make(least), most - 1
    while least < most:
        middle = (least + most + 1) // 2
        try:
            best, least = make(middle), middle
        except InvalidNotification as error:
            if not error.too_large:
                raise
            most = middle - 1
    return best


def shortened(text: str, length: int) -> str:
    """Cuts a text to at most ``length`` characters and adds an ellipsis, unless it is short enough.

    The cut is never inside a link, or between a character and its accents. Nor is it inside a word
    or a code, unless that has ``_LONGEST_WORD`` characters or more.
    """
    if length >= len(text):
        return text
    kept = text[:length]
    # If the cut splits a word, move it back: to the start of a link in that word, or else to the
    # start of the word. In a very long word, as in a script without spaces, move it only to the
    # start of the ASCII characters that end there (``tail``), which may be a code.
    if kept and not kept[-1].isspace() and not text[length].isspace():
        word = kept.rsplit(maxsplit=1)[-1]
        start = len(kept) - len(word)
        whole = text[start : length + _LONGEST_WORD].split(maxsplit=1)[0]
        link, tail = _LINK_START.search(whole), _WORD_END.search(word[-_LONGEST_WORD:])
        if link and link.start() < len(word):
            length = start + link.start()
        elif len(word) < _LONGEST_WORD:
            length = start
        elif tail and len(tail[0]) < _LONGEST_WORD:
            length -= len(tail[0])
    # Keep a character together with its accents, and a joined emoji in one piece.
    while length and (_continues(text[length]) or text[length - 1] == _JOINER):
        length -= 1
    kept = text[:length].rstrip()
    # An ellipsis directly after a link would become part of it.
    ends_in_link = kept and _LINK_START.search(kept.rsplit(maxsplit=1)[-1])
    return f"{kept} {ELLIPSIS}" if ends_in_link else kept + ELLIPSIS


def _continues(character: str) -> bool:
    """Whether a character belongs to the one before it, like an accent or a skin tone."""
    is_skin_tone = "\U0001f3fb" <= character <= "\U0001f3ff"
    return character == _JOINER or is_skin_tone or unicodedata.category(character)[0] == "M"
