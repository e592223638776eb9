"""The filters and tests that templates can use, adapted to the marks in untrusted values.

A mark (see ``links``) must survive whatever produces text, and must not affect a comparison.
"""

import html
import re
from collections.abc import Callable, Iterable, Mapping
from functools import reduce, wraps
from typing import Any, Final
from urllib.parse import quote, quote_plus

from jinja2 import (
    Environment,
    StrictUndefined,
    TemplateRuntimeError,
    nodes,
    pass_environment,
    pass_eval_context,
)
from markupsafe import Markup, escape

from notify.templates.formats import FORMAT_FILTERS
from notify.templates.links import mark, unmark
from notify.templates.positions import SANITIZERS
from notify.templates.text_numbers import (
    AlphabeticalText,
    comparable,
    for_ordering,
    to_number,
    to_text,
)
from notify.templates.variables import check_printable

# The source of Jinja2's own filters and tests.
_JINJA: Final = Environment()
# The built-in filters that we allow: none makes markup or links, or lets a value inflate the
# result.
_BUILT_IN: Final = (
    "capitalize default first forceescape join last length lower map selectattr sum title truncate"
    " upper"
)
# Percent-encoding leaves these characters as they are.
_NOT_ENCODED: Final = re.compile(f"([{mark('./')}])")
_NOT_ENCODED_IN_QUERY: Final = re.compile(f"([{mark('.')}])")


@pass_environment
def _sort(
    environment: Environment,
    value: Iterable[Any],
    reverse: bool = False,
    case_sensitive: bool = False,
    attribute: str | int | None = None,
) -> list[Any]:
    def key(item: Any, path: list[str | int]) -> Any:
        given = reduce(environment.getitem, path, item)
        found = unmark(given)
        if isinstance(found, str) and not case_sensitive:
            found = found.lower()
        return AlphabeticalText(found) if isinstance(given, AlphabeticalText) else found

    items = list(value)
    columns = [for_ordering([key(each, path) for each in items]) for path in _paths(attribute)]
    rows = sorted(zip(items, *columns, strict=True), key=lambda row: row[1:], reverse=reverse)
    return [row[0] for row in rows]


def _paths(attribute: str | int | None) -> list[list[str | int]]:
    """Reads Jinja2's notation for the keys to sort by, such as "city,names.0"."""
    if not isinstance(attribute, str):
        return [[] if attribute is None else [attribute]]
    return [
        [int(part) if part.isdigit() else part for part in path.split(".")]
        for path in attribute.split(",")
    ]


def _trim(value: str, chars: str | None = None) -> str:
    trimmed: str = _JINJA.filters["trim"](value, chars and unmark(chars) + mark(chars))
    return trimmed


@pass_eval_context
def _nl2br(context: nodes.EvalContext, value: Any) -> Any:
    """Escapes a text for HTML, and turns its line breaks into ``<br>``. Other files keep them."""
    if not context.autoescape:
        return value
    return Markup("<br>\n").join(escape(check_printable(value)).splitlines())


def _slack(value: Any) -> str:
    """Escapes the three characters that Slack reads as markup."""
    return html.escape(str(check_printable(value)), quote=False)


def _urlencode(value: Any) -> str:
    if isinstance(value, str):
        return _quoted(value, in_query=False)
    if not isinstance(value, Iterable):
        return quote(str(value))
    pairs = value.items() if isinstance(value, dict) else value
    return "&".join(f"{_quoted(k, in_query=True)}={_quoted(v, in_query=True)}" for k, v in pairs)


def _quoted(value: Any, *, in_query: bool) -> str:
    parts = (_NOT_ENCODED_IN_QUERY if in_query else _NOT_ENCODED).split(str(value))
    encode = quote_plus if in_query else quote
    parts[::2] = [encode(unmark(part)) for part in parts[::2]]
    return "".join(parts)


def _item(value: Any, key: Any) -> Any:
    """``value[key]``. Unlike Jinja2's, it finds no attribute, and its errors quote no value."""
    if isinstance(value, dict):
        missing = StrictUndefined("the mapping has no entry for this key")
        return {unmark(name): item for name, item in value.items()}.get(unmark(key), missing)
    if not isinstance(value, list | tuple | str) or type(key) is not int:
        raise TemplateRuntimeError("[ ] needs a list and an integer; write a field as item.name")
    if not -len(value) <= key < len(value):
        return StrictUndefined("the list has no item at this index; the first is 0")
    return value[key]


def _on_unmarked(test: Callable[..., bool]) -> Callable[..., bool]:
    @wraps(test)
    def apply(*arguments: Any, **keywords: Any) -> bool:
        return test(*map(comparable, arguments), **unmark(keywords))

    return apply


FILTERS: Final[Mapping[str, Any]] = {
    **{name: _JINJA.filters[name] for name in _BUILT_IN.split()},
    **FORMAT_FILTERS,
    **SANITIZERS,
    "nl2br": _nl2br,
    "slack_escape": _slack,
    "sort": _sort,
    "to_number": to_number,
    "to_text": to_text,
    "trim": _trim,
    "urlencode": _urlencode,
    "_boolean_as_text": lambda value: str(value).lower() if isinstance(value, bool) else value,
    "_comparable": comparable,
    "_item": _item,
}
"""Those that begin with "_" are added to a file when it is compiled; authors cannot use them."""
TESTS: Final[Mapping[str, Any]] = {
    name: _on_unmarked(test)  # type: ignore[arg-type]
    for name, test in _JINJA.tests.items()
}
