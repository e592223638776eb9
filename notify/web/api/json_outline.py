"""Measures JSON without parsing it.

Parsed JSON can take thirty times the memory of its text, so limits are checked on the text. These
functions work in slices, because one long call into C would hold the interpreter lock and stall
other requests. They accept any bytes: for invalid JSON, their results cover at least the part that
a parser would read before it fails.
"""

import re
from collections.abc import Iterator
from itertools import accumulate
from typing import Final

_SLICE: Final = 8192
_BRACKET: Final = re.compile(rb"[\[\]{}]")
_NOT_BRACKETS: Final = bytes(set(range(256)) - set(b"[]{}"))
_NOT_BEFORE_VALUES: Final = bytes(set(range(256)) - set(b"[{,"))
# Read as signed bytes, these are +1 and -1.
_DEPTH_CHANGES: Final = bytes.maketrans(b"[{]}", b"\x01\x01\xff\xff")


def outline_of(text: bytes) -> bytearray:
    """Returns a copy of the same length in which the contents of all strings are blanked."""
    text = text.replace(b"\\\\", b"__").replace(b'\\"', b"__")
    outline, in_string = bytearray(), False
    for start in range(0, len(text), _SLICE):
        parts = text[start : start + _SLICE].split(b'"')
        strings = slice(0 if in_string else 1, None, 2)
        parts[strings] = map(bytes, map(len, parts[strings]))
        outline += b'"'.join(parts)
        in_string ^= len(parts) % 2 == 0
    return outline


def count_values(outline: bytearray) -> int:
    """Counts the keys of all objects and the items of all arrays."""
    count = 0
    for start in range(0, len(outline), _SLICE):
        end = start + _SLICE
        if found := len(outline[start:end].translate(None, _NOT_BEFORE_VALUES)):
            # An empty container can end in the next slice.
            empty = outline.count(b"[]", start, end + 1) + outline.count(b"{}", start, end + 1)
            count += found - empty
    return count


def is_deeper_than(outline: bytearray, limit: int) -> bool:
    return any(max(depths) > limit for _, depths in _depths(outline))


def containers_at(outline: bytearray, level: int) -> Iterator[slice]:
    """Yields the position of each array and object at a level. The outermost one is at level 1."""
    opened_at = 0
    for start, depths in _depths(outline):
        if min(depths) >= level or max(depths) < level:
            continue
        brackets = _BRACKET.finditer(outline, start, start + _SLICE)
        for bracket, before, after in zip(brackets, depths, depths[1:], strict=False):
            if before < level == after:
                opened_at = bracket.start()
            elif after < level == before:
                yield slice(opened_at, bracket.end())


def _depths(outline: bytearray) -> Iterator[tuple[int, list[int]]]:
    """Yields each slice's offset, with the depth at its start and after each of its brackets."""
    depths = [0]
    for start in range(0, len(outline), _SLICE):
        changes = outline[start : start + _SLICE].translate(_DEPTH_CHANGES, _NOT_BRACKETS)
        depths = list(accumulate(memoryview(changes).cast("b"), initial=depths[-1]))
        yield start, depths
