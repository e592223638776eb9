"""The values that all table formats share, and the limits on their size."""

import re
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from notify.core.recipient_syntax import trim

LONGEST_ROW: Final = 1 << 20
"""In characters, including all lines of a row that spans several."""
LONGEST_CELL: Final = 1 << 17
MAX_COLUMNS: Final = 1 << 14
"""As many as Excel has."""
LAST_HEADER_LINE: Final = 100

ROW_TOO_LONG: Final = f"the row has more than {LONGEST_ROW} characters"
IGNORE_REMEDY: Final = "or use --ignore-extra-columns"
_WORD_BREAKS: Final = re.compile(r"[\s-]+")


@dataclass(frozen=True, kw_only=True, slots=True)
class Columns:
    """The columns that a table may have."""

    name_of: Callable[[str], str | None]
    """Returns the column that a heading or a JSON key stands for, or None if it is unknown."""
    key: str
    """The column by which the header is recognised."""
    key_holds: str = "the numbers or addresses"
    """What that column contains, for error messages."""
    known: str
    """The list of columns, for error messages."""
    required: Mapping[str, str] = field(default_factory=dict)
    """Further columns that the header must have, each with the remedy if it is missing."""
    json_keys: Collection[str] = ()
    """Further keys that only a JSON object may have."""
    ignore_extra: bool = False
    """Skip unknown and unnamed columns instead of refusing them."""


@dataclass(frozen=True, kw_only=True, slots=True)
class TableRow:
    """A row with either ``cells`` or a ``problem``; ``column`` is empty if the whole row is wrong.

    ``number`` is the line on which the row begins. Numbers increase, and are the same each time a
    file is read. Empty cells of CSV files and workbooks are left out, and text is not trimmed. A
    workbook's cell may also be a number, a boolean, a date or a time.
    """

    number: int
    cells: Mapping[str, Any] = field(default_factory=dict)
    is_json: bool = False
    column: str = ""
    problem: str = ""


@dataclass(kw_only=True, slots=True)
class Layout:
    """What the reader found in a file, filled in while the rows are read."""

    sheet: str = ""
    header_line: int = 0
    title_rows: int = 0
    """Rows above the header that are not empty."""
    ignored: list[str] = field(default_factory=list)
    """The headings of the extra columns that were skipped."""


def plain_name(heading: str) -> str:
    """Converts a heading such as ``Expires At`` or ``Reply-To`` to lower case with underscores."""
    return _WORD_BREAKS.sub("_", trim(heading)).lower()


def shown_name(name: str) -> str:
    """Quotes the name of a column or sheet for a message."""
    words = " ".join(name[:200].split())
    return repr("".join(each if each.isprintable() else "?" for each in words[:40]))
