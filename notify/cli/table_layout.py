"""Tells a person how a table was read, in the same words for every command."""

from collections.abc import Iterator, Mapping
from typing import Any

from notify.tables import plain_name, shown_name


def layout_lines(layout: Mapping[str, Any]) -> Iterator[str]:
    """``layout`` is a ``Layout`` as it appears in JSON."""
    if layout["sheet"]:
        yield f"sheet: {shown_name(layout['sheet'])}"
    if layout["title_rows"]:
        skipped = counted(layout["title_rows"], "row")
        yield f"the header is in line {layout['header_line']}; skipped above it: {skipped}"
    if layout["used"]:
        yield f"used columns: {', '.join(_used(*each) for each in layout['used'].items())}"
    if layout["ignored"]:
        yield f"ignored columns: {', '.join(map(shown_name, layout['ignored']))}"
    if layout["hidden_rows"]:
        yield hidden_note(layout["hidden_rows"])


def hidden_note(rows: int) -> str:
    return f"{counted(rows, 'hidden row')} included; to leave a row out, delete it from the sheet"


def counted(number: int, noun: str) -> str:
    return f"{number} {noun}{'' if number == 1 else 's'}"


def _used(column: str, heading: str) -> str:
    is_own_name = plain_name(heading) == plain_name(column)
    return shown_name(heading) if is_own_name else f"{shown_name(heading)} as {column}"
