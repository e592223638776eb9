"""Unicode normalization that takes linear time, so that it is safe for untrusted text.

Python sorts the combining marks after a letter in quadratic time, and holds the interpreter lock
meanwhile. A text with a very long series of marks could therefore stall the whole process.
"""

import re
import unicodedata
from itertools import pairwise
from typing import Final, Literal

# Matches 32 consecutive characters that may be combining marks: non-ASCII characters outside
# ``\w``, and the two letters that decompose into marks.
_MANY_MARKS: Final = re.compile(r"(?:[^\w\x00-\x7f]|[\uff9e\uff9f]){32}")


def normalized(form: Literal["NFC", "NFKC", "NFKD"], text: str) -> str:
    """Like ``unicodedata.normalize``, but normalizes a long series of marks in pieces of 32.

    No language has that many marks on a letter, so real text gets the standard result.
    """
    if text.isascii():
        return text
    cuts = 0, *(run.end() for run in _MANY_MARKS.finditer(text)), len(text)
    return "".join(unicodedata.normalize(form, text[start:end]) for start, end in pairwise(cuts))
