"""Decodes the text of an email: by its label, or else with a detector. No input makes it fail."""

import codecs
import re
from contextlib import suppress
from functools import cache
from typing import Final

import webencodings

# Programs write these when they do not know better.
_NO_LABELS: Final = ("", "us-ascii", "ascii", "ansi_x3.4-1968")
# The WHATWG Encoding Standard's decoders for these are wider than Python's of the same name.
_SUPERSETS: Final = {
    "big5": "big5hkscs",
    "euc-kr": "cp949",
    "gbk": "gb18030",
    "iso-2022-jp": "iso2022_jp_ext",
    "shift_jis": "cp932",
}
_WITH_WINDOWS_KANJI: Final = ("iso2022_jp_ext", "euc_jp")
_META: Final = re.compile(rb"""<meta\s[^<>]{0,200}?charset\s*=\s*["']?\s*([\w.:-]{1,40})""", re.I)
_META_WITHIN: Final = 4096
_NOT_TEXT: Final = re.compile("[\0\ud800-\udfff]")
_REPLACEMENT: Final = "\ufffd"


def decode(content: bytes, label: str = "") -> str:
    """Returns the text, with U+FFFD for each bad byte and each NUL."""
    codec = codecs.lookup(codec_of(label) or _detected(content))
    errors = _windows_kanji() if codec.name in _WITH_WINDOWS_KANJI else "replace"
    try:
        text: str = webencodings.decode(content, webencodings.Encoding("", codec), errors)[0]
    except (ValueError, RuntimeError):  # Some of Python's stateful decoders give up.
        text = content.decode("cp1252", "replace")
    return text if text.isascii() and "\0" not in text else _NOT_TEXT.sub(_REPLACEMENT, text)


def codec_of(label: str) -> str | None:
    """Returns the name of Python's codec for a label, or None if the label says nothing usable."""
    label = label.partition(" (")[0].strip(" \t\"'").lower()
    if label in _NO_LABELS or not (label.isascii() and label.isprintable()):
        return None
    if codec := _as_in_browsers(label):
        return codec
    # Email has charsets that browsers refuse, such as UTF-7. Imported late, like the detector.
    from chardet.registry import lookup_encoding

    name = lookup_encoding(label)
    return name and (_as_in_browsers(name) or name)


def _as_in_browsers(label: str) -> str | None:
    encoding = webencodings.lookup(label)
    if encoding is None or encoding.name in ("replacement", "x-user-defined"):
        return None
    return _SUPERSETS.get(encoding.name) or str(encoding.codec_info.name)


def _detected(content: bytes) -> str:
    # Imported late: most texts have a label.
    import chardet

    result = chardet.detect(
        content,
        encoding_era=chardet.EncodingEra.MODERN_WEB,
        max_bytes=len(content) + 1,
        prefer_superset=True,
    )
    return result["encoding"] or "utf-8"


def has_bad_bytes(content: bytes, text: str) -> bool:
    """Whether decoding the content to this text has replaced anything."""
    return _REPLACEMENT in text and text.count(_REPLACEMENT) > content.count(_REPLACEMENT.encode())


def declaring_utf8(html: str) -> str:
    """Returns decoded HTML with UTF-8 in its ``meta`` element, which some clients obey."""
    found = _META.search(html[:_META_WITHIN].encode("ascii", "replace"))
    if found is None or html.isascii() or found[1].lower() == b"utf-8":
        return html
    return f"{html[: found.start(1)]}utf-8{html[found.end(1) :]}"


@cache
def _windows_kanji() -> str:
    """Registers the error handler for Japanese, and returns its name."""
    codecs.register_error(name := "notify-windows-kanji", _read_as_windows_does)
    return name


def _read_as_windows_does(error: UnicodeError) -> tuple[str, int]:
    """Reads a pair of bytes that only Windows adds to JIS X 0208, such as that of a circled digit.

    Python knows these characters only in Shift JIS, which has the same rows and cells.
    """
    assert isinstance(error, UnicodeDecodeError)
    pair = error.object[error.start : error.start + 2]
    first = 0xA1 if error.encoding == "euc_jp" else 0x21
    if len(pair) == 2 and all(first <= each < first + 94 for each in pair):
        lead, trail = divmod((pair[0] - first) * 94 + pair[1] - first, 188)
        shifted = lead + (0x81 if lead < 0x1F else 0xC1), trail + (0x40 if trail < 0x3F else 0x41)
        with suppress(UnicodeDecodeError):
            return bytes(shifted).decode("cp932"), error.start + 2
        return _REPLACEMENT, error.start + 2
    return _REPLACEMENT, error.end
