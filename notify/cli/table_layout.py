"""Tells a person how a table was read, in the same words for every command."""

from collections.abc import Iterator, Mapping
from typing import Any

from notify.formats.tables import plain_name, shown_name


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
    yield from row_warnings(layout)


def row_warnings(layout: Mapping[str, Any]) -> Iterator[str]:
    """Names what is read, although it may not be meant."""
    if encoding := layout["detected_encoding"]:
        yield f"encoding: {encoding} (detected); if letters look wrong, use --encoding"
    if layout["hidden_rows"]:
        hidden = counted(layout["hidden_rows"], "hidden row")
        yield f"{hidden} included; to leave a row out, delete it from the sheet"
    if layout["suspect_rows"]:
        yield (
            f"{counted(layout['suspect_rows'], 'row')} with a recipient or id such as NULL"
            f" or 42.0, first in line {layout['first_suspect_line']}; programs write these for no"
            " value and for 42, but as ids they are other people or topics, and a list such as"
            " 'u1, u2' is one id"
        )


def counted(number: int, noun: str) -> str:
    return f"{number} {noun}{'' if number == 1 else 's'}"


def _used(column: str, heading: str) -> str:
    is_own_name = plain_name(heading) == plain_name(column)
    return shown_name(heading) if is_own_name else f"{shown_name(heading)} as {column}"
