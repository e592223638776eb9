"""Finds the encoding of a table that is not in UTF-8, such as Excel's plain "CSV" on Windows.

A list of names gives a detector little evidence: one byte is ñ in Spain and ń in Poland. So its
result counts only if it clearly beats each encoding that would give other letters.
"""

import re
from collections.abc import Sequence
from typing import BinaryIO, Final, NamedTuple

from notify.formats.tables.rows import LONGEST_ROW

_WESTERN: Final = "cp1252"
# Windows' code pages, and those that must not be taken for one. Of several that give the same
# text, the first is reported.
_LATIN: Final = (_WESTERN, "cp1250", "cp1254", "cp1257", "mac-roman", "cp850", "iso8859-2")
_OTHER_ALPHABETS: Final = ("cp1251", "cp1253", "cp1255", "cp1256", "cp874", "koi8-r")
_DOUBLE_BYTE: Final = ("cp932", "gb18030", "cp949", "big5hkscs")
_CANDIDATES: Final = (*_LATIN, *_OTHER_ALPHABETS, *_DOUBLE_BYTE)
_LATIN_LETTER: Final = re.compile(rb"[A-Za-z]")
# The second byte of a double-byte character can be any from 0x40 on.
_WORD: Final = re.compile(rb"(?<![\x40-\xff])[\x40-\x7f]*+[\x80-\xff][\x40-\xff]*+")
_CONTROL: Final = re.compile("[\x80-\x9f]")
_SAMPLE_BYTES: Final = 100_000


class Detection(NamedTuple):
    encoding: str = ""
    """Empty unless the detector is sure."""
    likely: Sequence[str] = ()
    """The encodings between which it cannot decide."""


def sample_words(content: BinaryIO) -> list[bytes]:
    """Returns distinct words that are not ASCII. Together they have every such byte of the file."""
    words: dict[bytes, None] = {}
    seen: set[int] = set()
    size = 0
    while chunk := content.read(_SAMPLE_BYTES) + content.readline(LONGEST_ROW):
        for word in _WORD.findall(chunk):
            if word not in words and (size < _SAMPLE_BYTES or not seen.issuperset(word)):
                words[word] = None
                seen.update(word)
                size += len(word)
    return [*words]


def detect_encoding(words: Sequence[bytes]) -> Detection:
    """Returns nothing for a file that is partly in UTF-8, because no encoding reads all of it."""
    # The detector takes "Niccolò" for Russian, although no language mixes alphabets in most words.
    is_latin = sum(1 for word in words if _LATIN_LETTER.search(word)) > len(words) / 2
    candidates = (*_LATIN, *_DOUBLE_BYTE) if is_latin else _CANDIDATES
    sample = b" ".join(words)
    possible = [each for each in candidates if not _CONTROL.search(sample.decode(each, "replace"))]
    if not (ranked := [*_confidences(words, possible)]):
        return Detection()
    best = _usual_name(words, ranked[0])
    in_utf_8 = sum(word.decode(errors="ignore").encode() == word for word in words)
    # Outside the Latin alphabet, a short word can be valid UTF-8 by chance.
    if in_utf_8 > (0 if best in _LATIN else len(words) // 20):
        return Detection()
    if rival := next((each for each in ranked if not _beats(words, best, each)), None):
        return Detection(likely=(best, _usual_name(words, rival)))
    return Detection(encoding=best)


def differing_words(words: Sequence[bytes], one: str, other: str) -> list[bytes]:
    return [each for each in words if each.decode(one, "replace") != each.decode(other, "replace")]


def _usual_name(words: Sequence[bytes], encoding: str) -> str:
    return next(each for each in _CANDIDATES if not differing_words(words, each, encoding))


def _beats(words: Sequence[bytes], best: str, rival: str) -> bool:
    """Judges by the words that the two read differently. Fewer words need a greater lead.

    The detector's confident errors are rare Western names that look Eastern, and not the reverse.
    The exception is Turkish, whose letters it can take for Icelandic ones.
    """
    if not (evidence := differing_words(words, best, rival)):
        return True
    is_reliable = best == _WESTERN and rival != "cp1254"
    lead = 1.5 + 1.5 / len(evidence) if is_reliable else 2.5 + 50 / len(evidence) ** 2
    confidences = _confidences(evidence, (best, rival))
    return confidences.get(best, 0) > lead * confidences.get(rival, 0)


def _confidences(words: Sequence[bytes], encodings: Sequence[str]) -> dict[str, float]:
    """Returns the encodings that can read the words, the most likely one first."""
    # Imported late: most files are in UTF-8.
    import chardet

    results = chardet.detect_all(
        b" ".join(words),
        ignore_threshold=True,
        include_encodings=encodings,
        compat_names=False,
        no_match_encoding=None,
    )
    return {each["encoding"]: each["confidence"] for each in results if each["encoding"]}
