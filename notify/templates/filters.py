"""The filters and tests that templates can use, adapted to the marks in untrusted values.

A mark (see ``links``) must survive whatever produces text, and must not affect a comparison.
"""

import re
from collections.abc import Callable, Iterable, Mapping
from functools import wraps
from typing import Any, Final

from jinja2 import Environment, StrictUndefined, TemplateRuntimeError, pass_environment
from jinja2.filters import FILTERS as JINJA_FILTERS
from jinja2.filters import do_trim, do_urlencode, ignore_case, make_multi_attrgetter
from jinja2.tests import TESTS as JINJA_TESTS
from jinja2.utils import url_quote

from notify.templates.formats import FORMAT_FILTERS
from notify.templates.links import mark, unmark
from notify.templates.positions import GUARDS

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
    def comparable(key: Any) -> Any:
        return unmark(key) if case_sensitive else ignore_case(unmark(key))

    key = make_multi_attrgetter(environment, attribute, postprocess=comparable)
    return sorted(value, key=key, reverse=reverse)


def _trim(value: str, chars: str | None = None) -> str:
    return do_trim(value, chars and unmark(chars) + mark(chars))


def _urlencode(value: Any) -> str:
    if isinstance(value, str):
        return _quoted(value, in_query=False)
    if not isinstance(value, Iterable):
        return do_urlencode(value)
    pairs = value.items() if isinstance(value, dict) else value
    return "&".join(f"{_quoted(k, in_query=True)}={_quoted(v, in_query=True)}" for k, v in pairs)


def _quoted(value: Any, *, in_query: bool) -> str:
    parts = (_NOT_ENCODED_IN_QUERY if in_query else _NOT_ENCODED).split(str(value))
    parts[::2] = [url_quote(unmark(part), for_qs=in_query) for part in parts[::2]]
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
        return test(*unmark(arguments), **unmark(keywords))

    return apply


FILTERS: Final[Mapping[str, Any]] = {
    **{name: JINJA_FILTERS[name] for name in _BUILT_IN.split()},
    **FORMAT_FILTERS,
    **GUARDS,
    "sort": _sort,
    "trim": _trim,
    "urlencode": _urlencode,
    "_item": _item,
    "_unmark": unmark,
}
"""Those that begin with "_" are added to a file when it is compiled; authors cannot use them."""
TESTS: Final[Mapping[str, Any]] = {
    name: _on_unmarked(test)  # type: ignore[arg-type]
    for name, test in JINJA_TESTS.items()
}
