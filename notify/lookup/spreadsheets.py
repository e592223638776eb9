"""Cells of CSV files that are safe to open in a spreadsheet."""

import re
from typing import Any, Final

from notify.core.fields.recipient_syntax import trim
from notify.formats.tables import NULLS, spreadsheet_damage
from notify.runtime.telemetry.logs import legible

# The characters that start a formula, full-width forms included, wherever a cell may begin: at the
# start, and after anything that some program takes for a separator.
_FORMULA: Final = re.compile('(^|[;|\t\r\n])([ "]*)(?=[=+\\-@\uff1d\uff0b\uff0d\uff20])')
_QUOTED: Final = re.compile("(^|[;|])([ \"]*)(?='+[=+\\-@\uff1d\uff0b\uff0d\uff20])")
_ESCAPE: Final = re.compile("(^|[;|])([ \"]*)'(?='*[=+\\-@\uff1d\uff0b\uff0d\uff20])")
_NUMBER: Final = re.compile(r"\+[0-9*]+")


def csv_cell(value: Any) -> str:
    """Escapes what a spreadsheet would run as a formula, whichever separator it uses: Excel splits
    at commas in English and at semicolons in German (OWASP, "CSV Injection").

    Phone numbers, masked or not, and ids are left unchanged.
    """
    text = "" if value is None else legible(str(value).replace("\r\n", "\n"))
    return text if _NUMBER.fullmatch(text) else _FORMULA.sub(r"\1\2'", text)


def reversible_cell(text: str) -> str:
    """Like ``csv_cell``, for one line of visible text that ``original_text`` must get back.

    An apostrophe that would look like an escape gets one more.
    """
    return csv_cell(_QUOTED.sub(r"\1\2'", text))


def original_text(cell: str) -> str:
    """Undoes ``reversible_cell``."""
    return _ESCAPE.sub(r"\1\2", cell)


def id_cell(id: str) -> str:
    """Escapes a person's id, also one that looks like a phone number or a spreadsheet's error."""
    cell = reversible_cell(id)
    return f"'{cell}" if _NUMBER.fullmatch(cell) or spreadsheet_damage(cell) else cell


def name_cell(name: str) -> str:
    """Escapes a person's name, also one that looks like no value or a spreadsheet's error.

    A stored name has no control characters, and keeps its joiners and direction marks.
    """
    if _is_placeholder(name):
        return f"'{name}"
    return _FORMULA.sub(r"\1\2'", _QUOTED.sub(r"\1\2'", name))


def original_name(cell: str) -> str:
    """Undoes ``name_cell``."""
    return cell.removeprefix("'") if _is_placeholder(cell) else original_text(cell)


def _is_placeholder(text: str) -> bool:
    bare = trim(text.lstrip("'"))
    return bare in NULLS or bool(spreadsheet_damage(bare))


def possible_texts(cell: str) -> tuple[str, ...]:
    """What an exported cell may stand for. The hash beside it tells which."""
    return original_text(cell), cell, cell.removeprefix("'"), trim(cell)
