"""Unicode normalization in linear time, for texts of any length from outside. Pure."""

import re
import unicodedata
from itertools import pairwise
from typing import Final, Literal

# Combining marks are no word characters. These two letters decompose into marks.
_MANY_MARKS: Final = re.compile(r"(?:[^\w\x00-\x7f]|[\uff9e\uff9f]){32}")


def normalized(form: Literal["NFC", "NFKC", "NFKD"], text: str) -> str:
    """Like ``unicodedata.normalize``, except within a run of more marks than any language has.

    Python sorts a letter's marks in quadratic time, and holds the interpreter lock meanwhile.
    """
    if text.isascii():
        return text
    cuts = 0, *(run.end() for run in _MANY_MARKS.finditer(text)), len(text)
    return "".join(unicodedata.normalize(form, text[start:end]) for start, end in pairwise(cuts))
