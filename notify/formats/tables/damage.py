"""Recognises cells that a spreadsheet or a wrong encoding has damaged."""

import re
from dataclasses import dataclass
from typing import Final

from notify.core.fields.recipient_syntax import trim

# The errors of Excel, LibreOffice and Google Sheets. A CSV file has them in the user's language.
# They are listed by name, because "#SALE!" is a possible text.
_FORMULA_ERROR: Final = re.compile(
    r"""
    \#[¡¿]?(?:
        REF|VALUE|NAME|NUM|NULL|DIV/0|SPILL|CALC|FIELD|BLOCKED|CONNECT|BUSY|UNKNOWN|PYTHON|ERROR
        |BEZUG|WERT|ZAHL|ÜBERLAUF|KALK|VALEUR|NOM|NOMBRE|NUL|VALOR|NULO|NÚM|NOME|RIF|VALORE|NULLO
        |VERW|WAARDE|NAAM|GETAL|LEEG|DEEL/0|ADR|ARG|NAZWA|LICZBA|DZIEL/0
        |ССЫЛКА|ЗНАЧ|ИМЯ|ЧИСЛО|ПУСТО|ДЕЛ/0
    )[!?]
    |\#(?:N/A|NV|N/D|N/B|Н/Д)!?
    |\#GETTING_DATA
    |(?:Err|Fehler)\s?:\s?5\d\d
    """,
    re.VERBOSE,
)
_TOO_NARROW: Final = re.compile("#{5,}")
# Spreadsheets save 123456789012 as 1.23457E+11. Programs write exponents in other ways.
_ROUNDED: Final = re.compile(r"-?\d(?:[.,](\d+))?E\+(\d{2,3})")
_LONGEST_MARK: Final = 300
# Bytes that cannot be decoded become these surrogates.
_UNDECODED: Final = re.compile("[\udc80-\udcff]")

LOST_DIGITS: Final = (
    "has lost digits: a spreadsheet took it for a number; format its column as text and enter the"
    " number again"
)


@dataclass(frozen=True, slots=True)
class Unreadable:
    """A cell of a workbook that has no usable value."""

    problem: str


def is_formula_error(text: str) -> bool:
    return _FORMULA_ERROR.fullmatch(text) is not None


def formula_problem(error: str) -> str:
    """The problem of a cell with this error. Any other text is not quoted."""
    name = f" ({error})" if is_formula_error(error) else ""
    return f"is a formula error{name}; correct the formula, or replace it with its value"


def spreadsheet_damage(text: str) -> str:
    """Says why this text is a spreadsheet's placeholder for a value; empty if it is not."""
    if len(text) > _LONGEST_MARK:
        return ""
    text = trim(text)
    if is_formula_error(text):
        return formula_problem(text)
    if _TOO_NARROW.fullmatch(text):
        return "is a value that the spreadsheet could not show; widen the column or fix its format"
    rounded = _ROUNDED.fullmatch(text)
    return LOST_DIGITS if rounded and int(rounded[2]) > len(rounded[1] or "") else ""


def has_undecoded_bytes(text: str) -> bool:
    return not text.isascii() and _UNDECODED.search(text) is not None
