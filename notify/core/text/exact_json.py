"""JSON whose numbers keep the digits that they were written with.

A float would turn ``1.10`` into ``1.1``, and round an amount of 18 digits, which would change the
data that an application passes through Notify. The parser here returns such a number as an
``ExactNumber``, which remembers its text, and the encoders write that text again. To all other code
an ``ExactNumber`` is an ordinary float, so it affects neither validation nor stored hashes.
"""

import json
import re
from collections.abc import Callable
from typing import Any, Final, Self

# Group 1 is a float. Strings and integers are matched only to skip them.
_STRING_OR_FLOAT: Final = re.compile(
    r'"(?:[^"\\]++|\\.)*+"|(-?[0-9]++[.e][-+.e0-9]++|NaN|-?Infinity)|[0-9]++'
)
_SLICE: Final = 65_536


class ExactNumber(float):
    """A float that keeps its original JSON ``text``, because Python would write other digits."""

    __slots__ = ("text",)
    text: str

    def __new__(cls, text: str) -> Self:
        number = super().__new__(cls, text)
        number.text = text
        return number


def read_number(text: str) -> float:
    """Parses a JSON float without losing digits. For use as a decoder's ``parse_float``."""
    number = float(text)
    return number if repr(number) == text else ExactNumber(text)


def json_writer(**options: Any) -> Callable[[Any], str]:
    """Returns an encoder that keeps each ``ExactNumber``, and the order of keys.

    The ``options`` are those of ``json.dumps``. A ``default`` must not return floats.
    """
    encode = json.JSONEncoder(sort_keys=False, **options).encode

    def write(value: Any) -> str:
        text, floats = encode(value), _floats_last_first(value)
        if ExactNumber not in map(type, floats):
            return text
        # Python's encoder has no hook for floats, so they are replaced in its output.
        return _STRING_OR_FLOAT.sub(
            lambda found: getattr(floats.pop(), "text", found[0]) if found[1] else found[0], text
        )

    return write


def has_exact_numbers(value: Any) -> bool:
    return ExactNumber in map(type, _floats_last_first(value))


def _floats_last_first(value: Any) -> list[float]:
    floats, pending = [], [value]
    while pending:
        each = pending.pop()
        if type(each) is str:
            continue
        if isinstance(each, dict):
            pending += each.values()
        elif isinstance(each, float):
            floats.append(each)
        elif isinstance(each, list | tuple):
            pending += each
    return floats


parse_json: Final = json.JSONDecoder(parse_float=read_number).decode
"""Parses JSON that Notify has stored. Text from outside needs ``untrusted_json.read_json``."""
compact_json: Final = json_writer(ensure_ascii=False, separators=(",", ":"))
ascii_json: Final = json_writer(separators=(",", ":"))
readable_json: Final = json_writer(ensure_ascii=False)


def readable_size(fields: dict[str, Any]) -> int:
    """Returns the size of ``readable_json(fields)`` in bytes.

    Long texts are measured in slices, because one long call of the encoder would hold the
    interpreter lock and stall other threads.
    """
    rest, size = fields.copy(), 0
    for name, value in fields.items():
        if isinstance(value, str) and len(value) > _SLICE:
            rest[name] = ""
            for start in range(0, len(value), _SLICE):
                size += len(readable_json(value[start : start + _SLICE]).encode()) - len('""')
    return size + len(readable_json(rest).encode())
