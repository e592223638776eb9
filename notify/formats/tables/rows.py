"""The values that all table formats share, and the limits on their size."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

LONGEST_ROW: Final = 1 << 20
"""In characters, including all lines of a row that spans several."""
LONGEST_CELL: Final = 1 << 17
MAX_COLUMNS: Final = 1 << 14
"""As many as Excel has."""
LAST_HEADER_LINE: Final = 100

ROW_TOO_LONG: Final = f"the row has more than {LONGEST_ROW} characters"
IGNORE_REMEDY: Final = "or use --ignore-extra-columns"


@dataclass(frozen=True, kw_only=True, slots=True)
class TableRow:
    """A row with either ``cells`` or a ``problem``; ``column`` is empty if the whole row is wrong.

    ``number`` is the line on which the row begins. Numbers increase, and are the same each time a
    file is read. Empty cells of CSV files and workbooks are left out, and text is not trimmed. A
    workbook's cell may also be a number, a boolean, a date or a time. ``apostrophes`` are the
    columns whose cell begins with one, unless an option says what it means.
    """

    number: int
    cells: Mapping[str, Any] = field(default_factory=dict)
    is_json: bool = False
    apostrophes: Collection[str] = ()
    column: str = ""
    problem: str = ""


@dataclass(kw_only=True, slots=True)
class Layout:
    """What the reader found in a file, filled in while the rows are read."""

    sheet: str = ""
    detected_encoding: str = ""
    """Empty if the file is in Unicode, or its encoding was declared."""
    header_line: int = 0
    title_rows: int = 0
    """Rows above the header that are not empty."""
    used: dict[str, str] = field(default_factory=dict)
    """The heading of each column that is read."""
    ignored: list[str] = field(default_factory=list)
    """The headings of the columns that were skipped."""
    hidden_rows: int = 0
    """Rows that a workbook hides or filters out, and that were read like the others."""
    suspect_rows: int = 0
    """Rows whose recipient, id or topic is valid but looks damaged: NULL, 42.0 or "u1, u2"."""
    first_suspect_line: int = 0

    def add_suspect(self, line: int) -> None:
        self.suspect_rows += 1
        self.first_suspect_line = self.first_suspect_line or line
