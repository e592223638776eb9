"""Decodes the text of a finished email as mail clients do. No input makes it fail."""

import codecs
import re
from contextlib import suppress
from functools import cache
from typing import Final

import webencodings

_MARKS: Final = (
    (codecs.BOM_UTF8, "utf-8-sig"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
)
_LABEL: Final = re.compile(r"[a-z0-9][a-z0-9._:()-]{0,39}")
# Programs write ASCII when they do not know better. Python's other names here are no charsets.
_UNUSABLE: Final = frozenset(
    {"ascii", "charmap", "idna", "punycode", "raw-unicode-escape", "undefined", "unicode-escape"}
)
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
_ESCAPES: Final = (
    (re.compile(rb"\x1b\$[B@]"), "iso2022_jp_ext"),
    (re.compile(rb"\x1b\$\)C"), "iso2022_kr"),
)
_NOT_TEXT: Final = re.compile("[\0\ud800-\udfff]")
_REPLACEMENT: Final = "\ufffd"


def decode(content: bytes, label: str = "", *, is_html: bool = False) -> str:
    """Returns the text, with U+FFFD for each bad byte and each NUL.

    Without a usable ``label``, it tries the HTML's ``meta``, the escapes of ISO-2022, UTF-8 and
    then Windows-1252.
    """
    codec = _codec(label)
    if not (codec or "").startswith("utf-32"):  # whose mark begins like that of UTF-16
        codec = next((each for mark, each in _MARKS if content.startswith(mark)), codec)
    codec = codec or (is_html and _declared_in(content)) or _guess(content)
    errors = _windows_kanji() if codec in _WITH_WINDOWS_KANJI else "replace"
    try:
        text = content.decode(codec, errors)
    except (ValueError, RuntimeError):  # Some of Python's stateful decoders give up regardless.
        text = content.decode("cp1252", "replace")
    return text if text.isascii() and "\0" not in text else _NOT_TEXT.sub(_REPLACEMENT, text)


def decode_unlabelled(content: bytes, likely: str) -> str:
    """Like ``decode`` without a label, but the charset ``likely`` replaces Windows-1252."""
    # A header has ASCII's punctuation, so it is not in UTF-16. UTF-8 has been tried.
    is_usable = likely and _guess(content) == "cp1252" and "utf" not in (_codec(likely) or "")
    return decode(content, likely if is_usable else "")


def has_bad_bytes(content: bytes, text: str) -> bool:
    """Whether decoding the content to this text has replaced anything."""
    return _REPLACEMENT in text and text.count(_REPLACEMENT) > content.count(_REPLACEMENT.encode())


def declaring_utf8(html: str) -> str:
    """Returns decoded HTML with UTF-8 in its ``meta`` element, which some clients obey."""
    found = _META.search(html[:_META_WITHIN].encode("ascii", "replace"))
    if found is None or html.isascii() or found[1].lower() == b"utf-8":
        return html
    return f"{html[: found.start(1)]}utf-8{html[found.end(1) :]}"


def _codec(label: str) -> str | None:
    """Returns the name of Python's codec for a label, or None if the label says nothing usable."""
    if not _LABEL.fullmatch(label := label.partition(" (")[0].strip(" \t\"'").lower()):
        return None
    try:
        name = codecs.lookup(label).name
        b" ".decode(name, "ignore")  # refuses a codec such as base64
    except (LookupError, ValueError):
        return _as_in_browsers(label)
    return None if name in _UNUSABLE else _as_in_browsers(label) or _as_in_browsers(name) or name


def _as_in_browsers(label: str) -> str | None:
    encoding = webencodings.lookup(label)
    # Browsers refuse some charsets that Python can read.
    if encoding is None or encoding.name in ("replacement", "x-user-defined"):
        return None
    return _SUPERSETS.get(encoding.name) or str(encoding.codec_info.name)


def _declared_in(html: bytes) -> str | None:
    found = _META.search(html, 0, _META_WITHIN)
    codec = _codec(found[1].decode()) if found else None
    # Whoever could read the element as ASCII has no UTF-16.
    return None if codec and codec.startswith(("utf-16", "utf-32")) else codec


def _guess(content: bytes) -> str:
    """Takes the content for UTF-8 if that has more valid characters outside ASCII than bad ones."""
    if content.isascii():
        return next((codec for escape, codec in _ESCAPES if escape.search(content)), "ascii")
    text = content.decode(errors="replace")
    bad = text.count(_REPLACEMENT) - content.count(_REPLACEMENT.encode())
    valid = len(text) - len(text.encode("ascii", "ignore")) - bad
    return "utf-8" if valid >= bad else "cp1252"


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
