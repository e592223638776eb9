"""Parses JSON from outside, whose nesting could otherwise overflow the stack."""

import json
import re
from itertools import accumulate
from typing import Any, Final

from notify.core.text.exact_json import parse_json, read_number

MAX_JSON_DEPTH: Final = 400
"""The nesting limit for JSON from outside. Deep enough for the deepest valid notification and the
message around it."""
# Removing the matches leaves only the brackets outside strings. An unclosed string reaches to the
# end of the text.
_NO_BRACKETS: Final = re.compile(r'"(?:[^"\\]|\\.)*+"?|[^\[\]{}"]+', re.DOTALL)
_DEPTH_CHANGE: Final = {"[": 1, "{": 1, "]": -1, "}": -1}


class TooDeep(ValueError):
    """A JSON text is nested deeper than ``MAX_JSON_DEPTH``."""


def read_json(text: str | bytes, **options: Any) -> Any:
    """``json.loads`` for untrusted text. Raises ``ValueError``, or its subclass ``TooDeep``."""
    if not isinstance(text, str):
        text = text.decode(json.detect_encoding(text), "surrogatepass")
    check_depth(text)
    return (
        json.loads(text, **{"parse_float": read_number} | options) if options else parse_json(text)
    )


def check_depth(text: str) -> None:
    """Raises ``TooDeep`` for JSON that is too deeply nested to be parsed safely.

    Python's parser recurses in C. Python 3.13 allows it 10,000 levels, which overflow a thread's
    stack and end the process without an exception. This function counts the depth without
    recursion.
    """
    # Nearly all texts have too few brackets to exceed the limit.
    if text.count("[") + text.count("{") > MAX_JSON_DEPTH:
        brackets = _NO_BRACKETS.sub("", text)
        if max(accumulate(map(_DEPTH_CHANGE.__getitem__, brackets)), default=0) > MAX_JSON_DEPTH:
            raise TooDeep(f"nested more than {MAX_JSON_DEPTH} levels deep")
