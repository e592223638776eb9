"""Repairs the long lines and NULs of a submitted email. The result is part of its ids."""

import re
from typing import Final

from notify.core.fields import mime
from notify.formats.mail.headers import as_encoded_words
from notify.formats.mail.long_subjects import frozen_reading

_MAX_LINE: Final = 998
_FOLDING_POINT: Final = re.compile(r"([^\r\n]{60,900}?)(?:(?<=,) ?| )(?=\S)|[^\r\n]{1,900}")
_LONG_LINE: Final = re.compile(rf"\n[^\r]{{{_MAX_LINE + 1}}}")
_BETWEEN_IDS: Final = re.compile(r"(?<=>)(?=<)")
_FULL_LINE: Final = re.compile(r"[^\r\n]{900}(?=[^\r\n])")


def with_short_lines(message: str) -> str:
    """Folds the headers, and encodes the parts, that a mail server would damage or refuse."""
    if not _is_unsafe(message):
        return message
    headers, body = mime.split(message)
    folded = [(name, _folded(name, value)) for name, value in headers]
    # What is still too long has a name that no line can hold.
    short = [each for each in folded if not _is_unsafe(":".join(each))]
    return mime.reencoded(mime.join(short, body), _is_unsafe)


def _is_unsafe(text: str) -> bool:
    first_line = "\n" + text[: _MAX_LINE + 1]
    return "\0" in text or (_has_gap(text) and any(map(_LONG_LINE.search, (first_line, text))))


def _has_gap(text: str) -> bool:
    """Whether more than a line's length passes without a CR. It leaps over most of the text."""
    at = 0
    while at + _MAX_LINE < len(text):
        if not (at := text.rfind("\r", at, at + _MAX_LINE + 1) + 1):
            return True
    return False


def _folded(name: str, value: str) -> str:
    """A word that is too long is broken, as Postfix does. A subject is encoded anew instead."""
    if not _is_unsafe(f"{name}:{value}"):
        return value
    folded = _at_spaces(value.replace("\0", " "))
    if not _is_unsafe(f"{name}:{folded}"):
        return folded
    if name.lower() == "subject":
        return as_encoded_words(name, frozen_reading(value))
    folded = _at_spaces(_BETWEEN_IDS.sub(" ", folded))
    return _FULL_LINE.sub("\\g<0>\r\n ", folded) if _is_unsafe(f"{name}:{folded}") else folded


def _at_spaces(value: str) -> str:
    return _FOLDING_POINT.sub(lambda found: f"{found[1]}\r\n " if found[1] else found[0], value)
