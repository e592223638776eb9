"""Reads the objects of a JSON Lines file or of a JSON array, one at a time."""

import json
import re
from collections.abc import Iterable, Iterator
from typing import Any, Final, TextIO

from notify.core.text.untrusted_json import TooDeep, read_json
from notify.errors import InvalidInput
from notify.formats.tables.damage import has_undecoded_bytes, spreadsheet_damage
from notify.formats.tables.headings import Columns, plain_name
from notify.formats.tables.notation import is_converted
from notify.formats.tables.rows import IGNORE_REMEDY, LONGEST_ROW, ROW_TOO_LONG, Layout, TableRow

# A key of another form may be personal data, and is not shown.
_NAME: Final = re.compile(r"[A-Za-z_ :]{1,32}")
_KEY: Final = re.compile(rf'"({_NAME.pattern})"\s*:')
# A string, which may be cut off by the end of the text, a bracket or a comma.
_TOKEN: Final = re.compile(r'"(?:[^"\\]++|\\.)*+"?|[\[\]{},]', re.DOTALL)
_DEPTH_CHANGE: Final = {"[": 1, "{": 1, "]": -1, "}": -1}
_CHUNK: Final = 1 << 16
_LISTED_KEYS: Final = 100


def line_items(lines: Iterable[str], name: str) -> Iterator[tuple[int, str]]:
    """Yields the number and the text of each line that is not empty."""
    first = True
    for number, line in enumerate(lines, 1):
        text = line.removeprefix("\ufeff")
        if first and text.strip() == "{":
            raise InvalidInput(
                f"{name}:{number}: has a JSON object that spans several lines; write one object"
                " on each line (JSON Lines), or make the file an array of objects"
            )
        if text.strip():
            first = False
            yield number, text


def array_items(file: TextIO, name: str, *, is_wrapped: bool = False) -> Iterator[tuple[int, str]]:
    """Yields the number and the text of each item, without holding the array in memory.

    The number is the line on which the item begins. Items that share a line are counted on from
    there, so in an array on one line it is the item's position. An array that ``is_wrapped`` is
    the first value of an object. Raises ``InvalidInput``.
    """
    before, _, text = file.read(_CHUNK).partition("[")
    line, number, start = 1 + _line_breaks(before), 0, 0
    while True:
        end = _item_end(text, start)
        if (len(text) if end is None else end) - start > LONGEST_ROW:
            remedy = _size_remedy(text[start:end]) or ": is a bracket or a quotation mark missing?"
            raise InvalidInput(f"{name}:{line}: {ROW_TOO_LONG}{remedy}")
        if end is None:
            if not (more := file.read(_CHUNK)):
                raise InvalidInput(f"{name}:{line}: is not valid JSON: the array is not closed")
            text, start = text[start:] + more, 0
            continue
        item = text[start:end]
        if value := item.lstrip():
            number = max(number + 1, line + _line_breaks(item[: -len(value)]))
            yield number, value
        line, start = line + _line_breaks(item), end + 1
        if text[end] != ",":
            break
    tail, rest = text[start:], iter(lambda: file.read(_CHUNK), "")
    if is_wrapped:
        tail += file.read(_CHUNK)
    is_closed = _ends_object(tail) if is_wrapped else not tail.strip()
    if text[end] != "]" or not is_closed or any(chunk.strip() for chunk in rest):
        raise InvalidInput(
            f"{name}:{line}: is not valid JSON: the array ends here, but the file does not"
        )


def _ends_object(text: str) -> bool:
    """Whether a text is the rest of an object after its first value, without a further list.

    The ``links`` to other pages, as in SparkPost's responses, are no rows.
    """
    try:
        rest = read_json('{"":0' + text)
        return not any(isinstance(each, list) for key, each in rest.items() if key != "links")
    except (TooDeep, ValueError):
        return False


def _item_end(text: str, start: int) -> int | None:
    """The position of the comma or bracket that ends the item, if the text reaches that far."""
    depth = 0
    for token in _TOKEN.finditer(text, start):
        sign = text[token.start()]
        depth += _DEPTH_CHANGE.get(sign, 0)
        if depth < 0 or (depth == 0 and sign == ","):
            return token.start()
    return None


def _line_breaks(text: str) -> int:
    return text.count("\n") + text.count("\r") - text.count("\r\n")


def json_row(
    file: str, number: int, text: str, columns: Columns, layout: Layout, undecoded: str
) -> TableRow:
    """Parses one object. ``undecoded`` is the problem of bytes that could not be decoded.

    Raises ``InvalidInput`` for a key that looks like consent and would be ignored.
    """

    def invalid(problem: str, column: str = "") -> TableRow:
        return TableRow(number=number, column=column, problem=problem)

    if len(text) > LONGEST_ROW:
        return invalid(ROW_TOO_LONG + _size_remedy(text), _key_of_longest_value(text))
    if has_undecoded_bytes(text):
        return invalid(undecoded)
    try:
        values = read_json(text.strip())
    except json.JSONDecodeError as error:
        return invalid(f"is not valid JSON: {error.msg} at character {error.pos + 1}")
    except TooDeep:
        return invalid("is not valid JSON: too deeply nested")
    except ValueError:
        return invalid("is not valid JSON: a number has too many digits")
    if not isinstance(values, dict):
        return invalid("is not a JSON object")
    cells: dict[str, Any] = {}
    headings: dict[str, str] = {}
    for (key, value), found in zip(values.items(), columns.resolve([*values]), strict=True):
        names = found
        if names is None and (plain := plain_name(key)) in columns.json_keys:
            names = (plain,)
        if not names:
            shown = key if names == () or _NAME.fullmatch(key) else "of another name"
            if names is None and not columns.ignore_extra:
                remedy = f"rename or remove it, {IGNORE_REMEDY}"
                return invalid(f"is not a known field; {remedy}", shown)
            if names is None and (problem := columns.consent_problem([key])):
                raise InvalidInput(f"{file}:{number}: {problem}")
            if shown not in layout.ignored and len(layout.ignored) < _LISTED_KEYS:
                layout.ignored.append(shown)
        for name in names or ():
            if name in cells:
                remedy = columns.repeat_remedy(name, [headings[name], key])
                return invalid(f"appears twice; keep only one{remedy}", name)
            if isinstance(value, str) and (why := spreadsheet_damage(value)):
                return invalid(why, name)
            cells[name], headings[name] = value, key
            if name in columns.chosen or len(layout.used) < _LISTED_KEYS:
                layout.used.setdefault(name, key)
    if columns.key not in cells and any(
        values[key] for key in filter(columns.is_likely_key, values)
    ):
        return invalid(f"is missing; {columns.key_remedy(values)}", columns.key)
    if any(is_converted(cells.get(name)) for name in columns.identifiers):
        layout.add_suspect(number)
    return TableRow(number=number, cells=cells, is_json=True)


def _size_remedy(text: str) -> str:
    remedy = "; send a large attachment through the API, from Python, or with --attach"
    return remedy if '"attachments"' in text else ""


def _key_of_longest_value(text: str) -> str:
    """A guess, from the beginning of an object that is too long to be parsed."""
    keys = [*_KEY.finditer(text)]
    ends = [*(key.start() for key in keys[1:]), len(text)]
    lengths = {key[1]: end - key.end() for key, end in zip(keys, ends, strict=False)}
    return max(lengths, key=lengths.__getitem__, default="")
