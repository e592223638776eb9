"""Repairs the long lines and NULs of a submitted email. The result is part of its ids."""

import binascii
import re
from collections.abc import Iterator
from itertools import groupby
from typing import Final

from notify.core.fields import mime
from notify.formats.mail.charsets import codec_of, decode
from notify.formats.mail.headers import as_encoded_words, one_line
from notify.formats.mail.parts import from_base64

_MAX_LINE: Final = 998
_FOLDING_POINT: Final = re.compile(r"([^\r\n]{60,900}?)(?:(?<=,) ?| )(?=\S)|[^\r\n]{1,900}")
_LONG_LINE: Final = re.compile(rf"\n[^\r]{{{_MAX_LINE + 1}}}")
_BETWEEN_IDS: Final = re.compile(r"(?<=>)(?=<)")
_FULL_LINE: Final = re.compile(r"[^\r\n]{900}(?=[^\r\n])")
_ENCODED_WORD: Final = re.compile(r"=\?([^?\s]{0,80})\?([bq])\?([^?]*+)\?=", re.IGNORECASE)
_ESCAPES: Final = {b"\x1b$B": "iso-2022-jp", b"\x1b$@": "iso-2022-jp", b"\x1b$)C": "iso-2022-kr"}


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
        return as_encoded_words(name, _read_subject(value))
    folded = _at_spaces(_BETWEEN_IDS.sub(" ", folded))
    return _FULL_LINE.sub("\\g<0>\r\n ", folded) if _is_unsafe(f"{name}:{folded}") else folded


def _at_spaces(value: str) -> str:
    return _FOLDING_POINT.sub(lambda found: f"{found[1]}\r\n " if found[1] else found[0], value)


def _read_subject(value: str) -> str:
    """Decodes a subject that is to be encoded anew. The result must never change.

    It therefore uses neither the detector nor Python's parser of headers, which updates change.
    """
    texts = []
    for label, group in groupby(_pieces(value.replace("\r\n", "")), key=lambda each: each[0]):
        content = b"".join(each for _, each in group)
        texts.append(decode(content, label if codec_of(label) else _assumed_label(content)))
    return one_line("".join(texts))


def _pieces(value: str) -> Iterator[tuple[str, bytes]]:
    """Yields the charset and the bytes of each encoded word, and of the text around them."""
    at = 0
    for word in _ENCODED_WORD.finditer(value):
        before, content = value[at : word.start()], word[3].encode("latin-1")
        if before.strip(" \t") or (before and not at):
            yield "", before.encode("latin-1")
        is_base64 = word[2] in "bB"
        content = from_base64(content) if is_base64 else binascii.a2b_qp(content, header=True)
        yield word[1].partition("*")[0].lower(), content
        at = word.end()
    yield "", value[at:].encode("latin-1")


def _assumed_label(content: bytes) -> str:
    if content.isascii():
        return next((label for escape, label in _ESCAPES.items() if escape in content), "utf-8")
    bad = content.decode(errors="replace").count("\ufffd") - content.count("\ufffd".encode())
    valid = sum(not each.isascii() for each in content.decode(errors="ignore"))
    return "utf-8" if valid >= bad else "windows-1252"
