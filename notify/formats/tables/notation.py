"""Converts numbers, booleans and dates from the ways that spreadsheets write them to one form.

Each function returns standard text, such as ``1234.50``, ``true`` or ``2027-12-24``. Text that is
standard already is returned unchanged, because it is part of a request's hash. A value that has two
possible meanings raises ``ValueError``, unless the ``Notation`` says which one applies.
"""

import re
from contextlib import suppress
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta
from decimal import Decimal, InvalidOperation
from typing import Any, Final

from notify.core.text.truth_words import truth_of

DECIMAL_MARKS: Final = {"point": ".", "comma": ","}
DATE_ORDERS: Final = ("dmy", "mdy")
_WHOLE_FLOAT: Final = re.compile(r"-?[0-9]+[.,]0")
NULLS: Final = frozenset(("null", "NULL", "\\N", "None", "NaN", "NaT", "NA", "<NA>"))
"""How databases, pandas and R write "no value". In a text these may be real: Null is a surname."""

# Digits in groups of three, and as India groups them.
_THOUSANDS: Final = r"[1-9]\d{0,2}(?P<group>[.,' ])\d{3}(?:(?P=group)\d{3})*"
_LAKHS: Final = r"[1-9]\d?(?:,\d\d)+,\d{3}"
_NUMBERS: Final = {
    mark: re.compile(
        rf"(?P<sign>[-+]?)(?P<whole>\d+|{_THOUSANDS}|{_LAKHS})(?:[{mark}](?P<fraction>\d+))?",
        re.ASCII,
    )
    for mark in DECIMAL_MARKS.values()
}
_TYPOGRAPHY: Final = str.maketrans(
    "\u00a0\u202f\u2009\u2019\u2212０１２３４５６７８９．，－／", "   '-0123456789.,-/"
)
_LIKE: Final = {
    "": "must be a number like 1234.50, without a unit",
    "point": "must be a number like 1234.50 or 1,234.50, without a unit (--decimal point)",
    "comma": "must be a number like 1234,50 or 1.234,50, without a unit (--decimal comma)",
}

_TRUE: Final = re.compile(r"yes|1(?:[.,]00?)?", re.IGNORECASE)
_FALSE: Final = re.compile(r"no|0(?:[.,]0+)?", re.IGNORECASE)

_MIDNIGHT: Final = re.compile(
    r"[ T](?:00?:00(?::00(?:\.0+)?)?(?:Z|[-+]00:?00)?|12:00(?::00)? ?AM)$", re.IGNORECASE
)
_YEAR_FIRST: Final = re.compile(r"(\d{4})([-./]) ?(\d\d?)\2 ?(\d\d?)", re.ASCII)
_YEAR_LAST: Final = re.compile(r"(\d\d?)([-./]) ?(\d\d?)\2 ?(\d{4})", re.ASCII)
_NAMED_MONTH: Final = ("%d %b %Y", "%d %B %Y", "%d-%b-%Y", "%b %d, %Y", "%B %d, %Y")
_DATE_LIKE: Final = "must be a date like 2027-12-24, with four digits for the year"


def is_suspect(text: str) -> bool:
    """Whether a text is what programs write for no value, or pandas for a whole number."""
    return text in NULLS or text == "nan" or _WHOLE_FLOAT.fullmatch(text) is not None


def is_converted(cell: Any) -> bool:
    """Whether a name has become a boolean, a date, a time or a fraction."""
    if isinstance(cell, float):
        return not cell.is_integer()
    return isinstance(cell, bool | date | time | timedelta) or cell in ("TRUE", "FALSE")


def cell_text(cell: Any) -> str:
    """Returns a cell as text. A workbook's numbers and dates are written in the standard form."""
    match cell:
        case str():
            return cell
        case bool():
            return "TRUE" if cell else "FALSE"
        case float():
            # Like spreadsheets, use 15 digits: a sum such as 0.1 + 0.2 has noise beyond them.
            return f"{Decimal(f'{cell:.15g}'):f}"
        case datetime():
            return cell.isoformat(" ", "seconds" if cell.second else "minutes")
        case time():
            return cell.isoformat("seconds" if cell.second else "minutes")
        case timedelta():
            minutes, seconds = divmod(round(abs(cell.total_seconds())), 60)
            return f"{'-' * (cell.days < 0)}{minutes // 60}:{minutes % 60:02}:{seconds:02}"
    return str(cell)


@dataclass(frozen=True, kw_only=True, slots=True)
class Notation:
    """How a file writes numbers and dates as text. An empty field was not declared.

    ``decimal`` is one of ``DECIMAL_MARKS``, and ``date_order`` one of ``DATE_ORDERS``. Neither
    applies to a workbook's cells that are stored as numbers or dates.
    """

    decimal: str = ""
    date_order: str = ""

    def number(self, cell: Any) -> str:
        if not isinstance(cell, str):
            if isinstance(cell, bool) or not isinstance(cell, int | float):
                raise ValueError(_LIKE[""])
            return cell_text(cell)
        text = cell.translate(_TYPOGRAPHY)
        marks = DECIMAL_MARKS[self.decimal] if self.decimal else ".,"
        readings = {reading for mark in marks if (reading := _read_number(text, mark))}
        if len(readings) > 1:
            raise ValueError(
                "can be read in two ways, as thousands or as decimals;"
                " use --decimal comma or --decimal point"
            )
        if readings:
            return readings.pop()
        # Programs also write forms such as 1e-07 and .5.
        if "." in marks or "." not in text:
            with suppress(InvalidOperation):
                if Decimal(text).is_finite():
                    return text
        raise ValueError(_LIKE[self.decimal])

    def integer(self, cell: Any) -> str:
        """Also accepts 2.0, as pandas writes a column of integers that has an empty cell."""
        text = cell_text(cell)
        has_digits = any(map(str.isdigit, text))
        whole, _, fraction = (self.number(cell) if has_digits else text).partition(".")
        digits = whole.lstrip("+-")
        if fraction.strip("0") or not digits.isdecimal():
            raise ValueError("must be a whole number, such as 42")
        if len(digits) > 1 and digits.startswith("0"):
            raise ValueError("must be a whole number without leading zeros, which would be lost")
        return whole.removeprefix("+")

    def boolean(self, cell: Any) -> str:
        text = cell_text(cell)
        if truth_of(text) or _TRUE.fullmatch(text):
            return "true"
        if truth_of(text) is False or _FALSE.fullmatch(text):
            return "false"
        raise ValueError("must be true or false")

    def day(self, cell: Any) -> str:
        if isinstance(cell, int | float):
            raise ValueError(f"{_DATE_LIKE}; it is stored as a number")
        text = _MIDNIGHT.sub("", cell_text(cell).translate(_TYPOGRAPHY))
        with suppress(ValueError):
            date.fromisoformat(text)
            return text
        readings = self._dates(text)
        if len(readings) > 1:
            raise ValueError(
                "can be read in two ways, with the day or the month first;"
                " use --date-order dmy or --date-order mdy"
            )
        if not readings:
            declared = f" (--date-order {self.date_order})" if self.date_order else ""
            raise ValueError(f"{_DATE_LIKE} and no time{declared}")
        return readings.pop().isoformat()

    def instant(self, cell: Any) -> str:
        """A time is never assumed to be in some zone, so it needs its offset."""
        text = cell_text(cell)
        with suppress(ValueError):
            if datetime.fromisoformat(text).tzinfo is not None:
                return text
        raise ValueError(
            "must be a date and time with its UTC offset, like 2027-12-24T09:00+01:00;"
            " in a workbook, enter it as text"
        )

    def _dates(self, text: str) -> set[date]:
        """All existing dates that the text may mean."""
        candidates = []
        if found := _YEAR_FIRST.fullmatch(text):
            candidates = [(found[1], found[3], found[4])]
        elif found := _YEAR_LAST.fullmatch(text):
            orders = {"dmy": (found[4], found[3], found[1]), "mdy": (found[4], found[1], found[3])}
            candidates = [orders[self.date_order]] if self.date_order else [*orders.values()]
        dates = set()
        for year, month, day in candidates:
            with suppress(ValueError):
                dates.add(date(int(year), int(month), int(day)))
        for form in () if candidates else _NAMED_MONTH:
            with suppress(ValueError):
                dates.add(datetime.strptime(text, form).date())  # noqa: DTZ007
        return dates


def _read_number(text: str, mark: str) -> str | None:
    """The standard form of a number with this decimal mark; None if it is not one."""
    number = _NUMBERS[mark].fullmatch(text)
    if number is None or mark in number["whole"]:
        return None
    whole = "".join(filter(str.isdigit, number["whole"]))
    fraction = f".{number['fraction']}" if number["fraction"] else ""
    return f"{number['sign']}{whole}{fraction}"
