"""Repairs a text that must be one line, such as the value of an email header.

Text that is copied from a file, a form or another email often brings along a final line break,
tabs, or the folding of a long mail header. Removing these is harmless, and spares the caller a
validation error.
"""

import re
from typing import Final

_BLANKS: Final = " \t\r\n\x85\u2028\u2029"
_BREAK_OR_TAB: Final = re.compile("[\t\r\n\x85\u2028\u2029]")
_FOLD_OR_TABS: Final = re.compile(r"\r?\n[ \t]++|\t++")
# A longer text is not repaired. Validation will refuse it anyway, so the work would be wasted.
_LONGEST: Final = 100_000


def as_one_line(text: str) -> str:
    """Drops line breaks at both ends, and turns tabs and the folds of a mail header into spaces.

    Any other line break stays, for the caller to refuse. A text with neither line breaks nor tabs
    is returned as it is, because it may be part of a stored hash.
    """
    if len(text) > _LONGEST or not _BREAK_OR_TAB.search(text):
        return text
    return _FOLD_OR_TABS.sub(" ", text.strip(_BLANKS))
