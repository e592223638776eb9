"""The Jinja2 sandbox for a template's files, and the rules for where a value may appear.

Template authors are trusted, and are warned of mistakes; values are not trusted. A value always
stays text in HTML and a single value in JSON, and becomes a link only if its variable is declared
as one.
"""

import json
import re
import traceback
from collections.abc import Iterator, Mapping, MutableMapping
from dataclasses import dataclass, field
from datetime import date
from decimal import Decimal
from html.parser import HTMLParser
from types import CodeType
from typing import Any, Final

import jinja2
from jinja2 import meta, nodes, pass_context
from jinja2.exceptions import SecurityError
from jinja2.runtime import BlockReference, Context, Macro
from jinja2.sandbox import ImmutableSandboxedEnvironment

from notify.templates.formats import FORMAT_FILTERS, OPTIONS, FormatOptions
from notify.templates.variables import CheckedUrl, NotGiven

# The built-in filters that we allow: none makes markup or links, or lets a value inflate the
# result.
_FILTERS: Final = (
    "capitalize default first forceescape join last length lower map selectattr sort sum title trim"
    " truncate upper urlencode"
)

# A longer result means a mistake in the values, or an attack through them.
_MAX_CHARACTERS: Final = 1_000_000
# Operators and filters raise these for values of the wrong type.
_VALUE_ERRORS: Final = (
    ArithmeticError,
    AssertionError,
    AttributeError,
    LookupError,
    RecursionError,
    TypeError,
    ValueError,
)

# The marker for a value while a file is checked. It contains a space, so that it falls apart in an
# unquoted attribute.
_MARK: Final = "\ue000{} \ue001"
_MARKS: Final = re.compile("\ue000([0-9]+) \ue001")
_IN_TAGS: Final = re.compile("<[/!?]?\ue000([0-9]+)")
_LINKS: Final = {("a", "href"), ("area", "href"), ("img", "src")}
# A link whose host and path come from the template, so that values can only be in its query.
_QUERY: Final = re.compile(r"https?://[A-Za-z0-9.:-]+(?:/[^?#\ue000]*)?\?")
_ATTRIBUTES: Final = (
    "abbr, align, alt, aria-label, class, datetime, dir, height, lang, title, valign, width"
)
_MISPLACED: Final = (
    f"a value may appear between tags, and in quotes in {_ATTRIBUTES}; a link takes one"
    " variable of type url, or has values in its query, each given to |urlencode"
)
_MISPLACED_IN_JSON: Final = re.compile(r'"(?:[^"\\]|\\.)*"|\ue000[0-9]+ \ue001\s*:')


@dataclass(frozen=True, kw_only=True, slots=True)
class ParsedFile:
    """A file of a template: its problems, variables and included files, each with its line."""

    problems: list[tuple[int, str]]
    variables: Mapping[str, int] = field(default_factory=dict)
    included: Mapping[str, int] = field(default_factory=dict)


class TemplateEnvironment(ImmutableSandboxedEnvironment):
    """Renders the files of one template. A value has no way to make the result huge."""

    intercepted_binops = frozenset(("*", "**", "%"))

    def __init__(self) -> None:
        self._files = _CheckedLoader()
        super().__init__(
            loader=self._files,
            undefined=jinja2.StrictUndefined,
            autoescape=lambda name: name is not None and name.endswith(".html"),
            finalize=_finalize,
            trim_blocks=True,
            lstrip_blocks=True,
            auto_reload=False,
        )
        self.globals.clear()
        custom = {**FORMAT_FILTERS, "link": _check_link}
        self.filters = {name: self.filters[name] for name in _FILTERS.split()} | custom

    def add(self, name: str, text: str) -> ParsedFile:
        """Check and compile a file, so that it can be rendered or included by its name."""
        problems: list[tuple[int, str]] = []
        try:
            tree = self.parse(text, name, name)
            problems.extend(_check_file(tree, name, self))
            variables = meta.find_undeclared_variables(tree)
            self._files.code[name] = self.compile(tree, name, name)
        except jinja2.TemplateSyntaxError as error:
            return ParsedFile(
                problems=problems or [(error.lineno, error.message or "is no template")]
            )
        except (*_VALUE_ERRORS, MemoryError, SyntaxError):
            return ParsedFile(problems=[(1, "cannot be read")])
        lines = {node.name: node.lineno for node in reversed([*tree.find_all(nodes.Name)])}
        includes = tree.find_all((nodes.Extends, nodes.Include, nodes.Import, nodes.FromImport))
        return ParsedFile(
            problems=problems,
            variables={variable: lines[variable] for variable in variables},
            # A computed file name is reported as "", which the caller rejects.
            included={
                str(getattr(getattr(node, "template", None), "value", "")): node.lineno
                for node in includes
            },
        )

    def render(self, name: str, values: Mapping[str, Any], options: FormatOptions) -> str:
        """Render a file. Raises ``ValueError`` with line and reason, but never with a value."""
        parts, size = [], 0
        token = OPTIONS.set(options)
        try:
            for part in self.get_template(name).generate(values):
                parts.append(part)
                size += len(part)
                if size > _MAX_CHARACTERS:
                    raise jinja2.TemplateRuntimeError(f"more than {_MAX_CHARACTERS} characters")
        except (jinja2.TemplateError, *_VALUE_ERRORS) as error:
            frames = traceback.extract_tb(error.__traceback__)
            lines = [f"{at.filename}:{at.lineno}" for at in frames if at.filename in self._files]
            message = error.message if isinstance(error, jinja2.TemplateError) else None
            reason = message or "cannot be rendered with these values"
            raise ValueError(f"{lines[-1] if lines else name}: {reason}") from None
        finally:
            OPTIONS.reset(token)
        return "".join(parts)

    def is_safe_callable(self, obj: Any) -> bool:
        if not isinstance(obj, BlockReference | Macro):
            raise SecurityError("only macros and blocks can be called; values have filters")
        return True

    def call_binop(self, context: Context, operator: str, left: Any, right: Any) -> Any:
        if operator != "*" or not all(isinstance(each, int | Decimal) for each in (left, right)):
            raise SecurityError("only numbers are multiplied, and there is neither ** nor %")
        return left * right


class _CheckedLoader(jinja2.BaseLoader):
    """A loader that serves only the files that were checked and compiled."""

    def __init__(self) -> None:
        self.code: dict[str, CodeType] = {}

    def __contains__(self, name: str) -> bool:
        return name in self.code

    def load(
        self,
        environment: jinja2.Environment,
        name: str,
        globals: MutableMapping[str, Any] | None = None,
    ) -> jinja2.Template:
        if name not in self.code:
            raise jinja2.TemplateNotFound(name)
        return jinja2.Template.from_code(environment, self.code[name], globals or {})


@pass_context
def _finalize(context: Context, value: Any) -> Any:
    """Convert the result of a ``{{ }}`` expression for output."""
    if (context.name or "").endswith(".json"):
        # The spaces keep the value from merging with its neighbours.
        return f" {json.dumps(value, default=_to_json, ensure_ascii=False)} "
    shown = isinstance(value, str | int | Decimal | date | jinja2.Undefined)
    if not shown or isinstance(value, bool):
        raise jinja2.TemplateRuntimeError("a list or a boolean has no text: use for, if or join")
    return value


def _to_json(value: Any) -> Any:
    if isinstance(value, Decimal):
        return int(value) if value == value.to_integral_value() else float(value)
    if isinstance(value, NotGiven):
        return None
    return value.isoformat() if isinstance(value, date) else vars(value)


def _check_link(value: Any) -> Any:
    """The filter that ``_guard_html`` puts on each value that is the whole target of a link."""
    if not isinstance(value, CheckedUrl):
        raise jinja2.TemplateRuntimeError("a link takes a variable of type url")
    return value


def _check_file(
    tree: nodes.Template, name: str, environment: TemplateEnvironment
) -> Iterator[tuple[int, str]]:
    """Yield the problems of a file with their lines. In HTML, also add guards to the tree."""
    for node in tree.find_all((nodes.Filter, nodes.Test)):
        known = environment.filters if isinstance(node, nodes.Filter) else environment.tests
        if node.name not in known:
            yield node.lineno, f"there is no {node.name!r}; there are {', '.join(sorted(known))}"
    for refused in tree.find_all((nodes.ScopedEvalContextModifier, nodes.Getitem)):
        # Turning autoescape off would make a value markup, and an error in [ ] would quote a value.
        yield refused.lineno, "autoescape and [ ] are not part of the language here"
    if not name.endswith((".html", ".json")):
        return
    # Rebuild the file's text with a marker for each value, block and included file.
    text = ""
    marked: list[nodes.Node] = []
    for shown in tree.find_all((nodes.Output, nodes.Block, nodes.Include)):
        for part in shown.nodes if isinstance(shown, nodes.Output) else [shown]:
            if isinstance(part, nodes.TemplateData):
                text += part.data.replace("\ue000", "")
            else:
                text += _MARK.format(len(marked))
                marked.append(part)
    if name.endswith(".json"):
        for match in _MISPLACED_IN_JSON.finditer(text):
            for number in _MARKS.findall(match[0]):
                problem = "a value stands in quotes, or is the name of a field: write it alone"
                yield marked[int(number)].lineno, f'{problem}, or {{{{ "text " ~ value }}}}'
        return
    yield from _guard_html(tree, text, marked)


def _guard_html(
    tree: nodes.Template, text: str, marked: list[nodes.Node]
) -> Iterator[tuple[int, str]]:
    """Report the values in unsafe positions, and wrap those in attributes in a guarding filter."""
    positions = _HtmlPositions(marked)
    positions.feed(text)
    positions.close()
    # "<" before a value would make a tag of it.
    in_tags = {int(number) for number in _IN_TAGS.findall(text)}
    unguarded = set(range(len(marked))) - positions.guards.keys()
    for number in in_tags | unguarded:
        yield marked[number].lineno, _MISPLACED
    by_node = {id(marked[number]): guard for number, guard in positions.guards.items() if guard}
    for output in tree.find_all(nodes.Output):
        for index, part in enumerate(output.nodes):
            if guard := by_node.get(id(part)):
                at = {"lineno": part.lineno, "environment": part.environment}
                output.nodes[index] = nodes.Filter(part, guard, [], [], None, None, **at)


class _HtmlPositions(HTMLParser):
    """Finds the markers in safe positions of the HTML, each with the filter that it needs."""

    def __init__(self, marked: list[nodes.Node]) -> None:
        super().__init__()
        self.marked = marked
        self.guards: dict[int, str] = {}
        self.raw = False

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.raw = tag in ("script", "style")
        for name, value in attrs:
            inside = {int(mark): self.marked[int(mark)] for mark in _MARKS.findall(value or "")}
            encoded = all(
                isinstance(node, nodes.Filter) and node.name == "urlencode"
                for node in inside.values()
            )
            if (tag, name) in _LINKS and _MARKS.fullmatch(value or ""):
                guard = "link"
            elif name in _ATTRIBUTES.split(", ") or (
                (tag, name) in _LINKS and _QUERY.match(value or "") and encoded
            ):
                # A macro's output is not escaped otherwise, and could close the quotes.
                guard = "forceescape"
            else:
                continue
            self.guards |= {n: guard for n, node in inside.items() if isinstance(node, nodes.Expr)}

    def handle_endtag(self, tag: str) -> None:
        self.raw = False

    def handle_data(self, data: str) -> None:
        if not self.raw:
            self.guards |= {int(mark): "" for mark in _MARKS.findall(data)}
