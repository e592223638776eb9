"""The comparisons of a workflow's conditions, which are stricter than those of a template's files.

A missing value equals nothing, and has no order. Texts that spell numbers are ordered as numbers.
Any other comparison of text with a number is an error, because it would never match, and nobody
would notice.
"""

import operator
from collections.abc import Callable, Mapping, Sequence
from datetime import date, datetime
from decimal import Decimal
from itertools import pairwise
from typing import Any, Final

from jinja2 import TemplateRuntimeError

from notify.templates.links import unmark
from notify.templates.text_numbers import for_ordering, resembles_number, would_be_misordered
from notify.templates.variables import NotGiven

_Comparison = Callable[[Any, Any], bool]
_CONVERT: Final = "unless to_number converts it"
_TYPE_NAMES: Final = (
    (bool, ""),  # a property may be false for some people, and text for others
    (str, "text"),
    (int | float | Decimal, "a number"),
    (datetime, "a time"),
    (date, "a date"),
    (list | tuple, "a list"),
)


def compare(values: Sequence[Any], operators: Sequence[str]) -> bool:
    """Evaluates a chain such as ``1 < a <= 3``. The operators have the names of Jinja2's parser."""
    pairs = zip(operators, pairwise(values), strict=True)
    return all(_OPERATORS[name](*pair) for name, pair in pairs)


def _type_name(value: Any) -> str:
    return next((name for kind, name in _TYPE_NAMES if isinstance(value, kind)), "")


def _is_quoted_boolean(value: Any, other: Any) -> bool:
    if not (isinstance(other, bool) and isinstance(value, str)):
        return False
    return value.lower() in ("true", "false", *(("1", "yes") if other else ("0", "no")))


def _checked(comparison: _Comparison) -> _Comparison:
    def apply(left: Any, right: Any) -> bool:
        if isinstance(left, NotGiven) or isinstance(right, NotGiven):
            return False
        first, second = _type_name(left), _type_name(right)
        if first and second and first != second:
            remedy = f" {_CONVERT}" if resembles_number(left) and resembles_number(right) else ""
            raise TemplateRuntimeError(f"{first} cannot be compared with {second}{remedy}")
        if _is_quoted_boolean(left, right) or _is_quoted_boolean(right, left):
            raise TemplateRuntimeError("a boolean cannot be compared with its name as text")
        return comparison(unmark(left), unmark(right))

    return apply


def _ordering(comparison: _Comparison) -> _Comparison:
    checked = _checked(comparison)

    def apply(left: Any, right: Any) -> bool:
        pair = for_ordering([left, right])
        if all(isinstance(each, str) for each in pair) and would_be_misordered(comparison, *pair):
            raise TemplateRuntimeError(
                f"a number with separators or a unit has no reliable order {_CONVERT}"
            )
        return checked(*pair)

    return apply


_equals: Final = _checked(operator.eq)


def _is_in(value: Any, container: Any) -> bool:
    if isinstance(container, str):
        return _checked(operator.contains)(container, value)
    alike = [each for each in container if _type_name(each) == _type_name(value)]
    return any(_equals(value, each) for each in alike or container)


_OPERATORS: Final[Mapping[str, _Comparison]] = {
    "eq": _equals,
    "ne": lambda left, right: not _equals(left, right),
    "lt": _ordering(operator.lt),
    "lteq": _ordering(operator.le),
    "gt": _ordering(operator.gt),
    "gteq": _ordering(operator.ge),
    "in": _is_in,
    "notin": lambda value, container: not _is_in(value, container),
}
_TEST_NAMES: Final = {
    "eq": "== eq equalto",
    "ne": "!= ne",
    "lt": "< lt lessthan",
    "lteq": "<= le",
    "gt": "> gt greaterthan",
    "gteq": ">= ge",
    "in": "in",
}
COMPARISON_TESTS: Final = {
    test: _OPERATORS[name] for name, tests in _TEST_NAMES.items() for test in tests.split()
}
"""The same comparisons for ``is`` and ``selectattr``."""
