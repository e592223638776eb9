"""Reads a subject that ``short_lines`` encodes anew. The result is part of ids, so it is frozen.

It therefore uses neither the detector nor Python's parser of headers, which updates change.
"""

import binascii
import re
from collections.abc import Iterator
from itertools import groupby
from typing import Final

from notify.formats.mail.charsets import codec_of, decode
from notify.formats.mail.headers import one_line
from notify.formats.mail.parts import from_base64

_ENCODED_WORD: Final = re.compile(r"=\?([^?\s]{0,80})\?([bq])\?([^?]*+)\?=", re.IGNORECASE)
_ESCAPES: Final = {b"\x1b$B": "iso-2022-jp", b"\x1b$@": "iso-2022-jp", b"\x1b$)C": "iso-2022-kr"}


def frozen_reading(value: str) -> str:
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
