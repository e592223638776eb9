"""The Jinja2 sandbox that compiles and renders a template's files.

Template authors are trusted, and are warned of mistakes; values are not trusted. A value always
stays text in HTML and a single value in JSON. The output still has the marks of ``links``.
"""

import traceback
from collections.abc import Container, Iterator, Mapping, MutableMapping
from dataclasses import dataclass, field
from datetime import date
from decimal import Decimal
from types import CodeType
from typing import Any, Final

import jinja2
from jinja2 import meta, nodes, pass_context
from jinja2.exceptions import SecurityError
from jinja2.runtime import Context
from jinja2.sandbox import ImmutableSandboxedEnvironment

from notify.core.text.exact_json import ExactNumber, readable_json
from notify.templates.filters import FILTERS, TESTS
from notify.templates.formats import OPTIONS, FormatOptions
from notify.templates.jinja2_internals import NodeTransformer, is_macro_or_block
from notify.templates.mentions import mark_mentions
from notify.templates.positions import check_positions, filtered, verify_links
from notify.templates.syntax_errors import MissingValue, describe_syntax_error
from notify.templates.text_numbers import add
from notify.templates.variables import NotGiven, check_printable

# A longer result means a mistake in the values, or an attack through them.
_MAX_CHARACTERS: Final = 1_000_000
# Python compiles no more nested parentheses, and Jinja2 takes seconds to get there.
_MAX_DEPTH: Final = 200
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


@dataclass(frozen=True, kw_only=True, slots=True)
class ParsedFile:
    """A file of a template: its problems, variables and included files, each with its line."""

    problems: list[tuple[int, str]]
    variables: Mapping[str, int] = field(default_factory=dict)
    included: Mapping[str, int] = field(default_factory=dict)
    attributes: frozenset[str] = frozenset()
    """The names that may select a field: ``name`` in ``item.name``, or a quoted "name"."""


class RenderingError(ValueError):
    """A file cannot be rendered. ``line`` is 0 if it is not known."""

    def __init__(self, file: str, problem: str, line: int = 0) -> None:
        super().__init__(f"{file}:{line}: {problem}" if line else f"{file}: {problem}")
        self.file = file
        self.problem = problem
        self.line = line


class OutputTooLong(RenderingError):
    """A file has rendered to more characters than any channel takes."""


class TemplateEnvironment(ImmutableSandboxedEnvironment):
    """Renders the files of one template. A value has no way to make the result huge."""

    intercepted_binops = frozenset(("+", "*", "**", "%"))
    value_problem = "cannot be rendered with these values"

    def __init__(self) -> None:
        self._files = _CheckedLoader()
        super().__init__(
            loader=self._files,
            undefined=MissingValue,
            autoescape=lambda name: name is not None and name.endswith(".html"),
            finalize=_finalize,
            trim_blocks=True,
            lstrip_blocks=True,
            auto_reload=False,
        )
        self.globals.clear()
        self.filters = dict(FILTERS)
        self.tests = dict(TESTS)

    def add(self, name: str, text: str) -> ParsedFile:
        """Checks and compiles a file, so that it can be rendered or included by its name."""
        problems: list[tuple[int, str]] = []
        try:
            tree = self.parse(mark_mentions(text) if name.endswith(".json") else text, name, name)
            _check_depth(tree)
            problems.extend(_check_syntax(tree))
            problems.extend(check_positions(tree, name))
            attributes = {node.attr for node in tree.find_all(nodes.Getattr)}
            attributes |= {str(node.value) for node in tree.find_all(nodes.Const)}
            if not name.endswith(".json"):
                _print_boolean_properties(tree)
            self.rewrite(tree)
            variables = self.variables_of(tree)
            self._files.code[name] = self.compile(tree, name, name)
        except jinja2.TemplateSyntaxError as error:
            return ParsedFile(problems=problems or [describe_syntax_error(error, text)])
        except (*_VALUE_ERRORS, MemoryError, SyntaxError):
            return ParsedFile(problems=[(1, "is not a valid template")])
        lines = {node.name: node.lineno for node in reversed([*tree.find_all(nodes.Name)])}
        includes = tree.find_all((nodes.Extends, nodes.Include, nodes.Import, nodes.FromImport))
        return ParsedFile(
            problems=problems,
            variables={variable: lines[variable] for variable in variables},
            attributes=frozenset(attributes),
            # A computed file name is reported as "", which the caller rejects.
            included={
                str(getattr(getattr(node, "template", None), "value", "")): node.lineno
                for node in includes
            },
        )

    def rewrite(self, tree: nodes.Template) -> None:
        """Adapts a checked file before it is compiled."""
        _Rewriter().visit(tree)

    def variables_of(self, tree: nodes.Template) -> set[str]:
        """Returns the names that a file uses without defining them."""
        return meta.find_undeclared_variables(tree)

    def render(self, name: str, values: Mapping[str, Any], options: FormatOptions) -> str:
        """Renders a file. Raises ``RenderingError``, which never quotes a value."""
        parts, size = [], 0
        token = OPTIONS.set(options)
        try:
            for part in self.get_template(name).generate(values):
                parts.append(part)
                size += len(part)
                if size > _MAX_CHARACTERS:
                    problem = f"the result has more than {_MAX_CHARACTERS} characters"
                    raise OutputTooLong(name, problem)
            return verify_links("".join(parts))
        except OutputTooLong:
            raise
        except (jinja2.TemplateError, *_VALUE_ERRORS) as error:
            file, line = innermost_place(error, self._files) or (name, 0)
            message = error.message if isinstance(error, jinja2.TemplateError) else None
            if isinstance(error, RecursionError):
                message = "calls or includes itself too many times"
            raise RenderingError(file, message or self.value_problem, line) from None
        finally:
            OPTIONS.reset(token)

    def is_safe_callable(self, obj: Any) -> bool:
        if not is_macro_or_block(obj):
            raise SecurityError("only macros and blocks can be called; use a filter on a value")
        return True

    def call_binop(self, context: Context, operator: str, left: Any, right: Any) -> Any:
        if operator == "+":
            return add(left, right)
        if operator == "**":
            raise SecurityError("** is not supported")
        if not all(isinstance(each, int | Decimal) for each in (left, right)):
            raise SecurityError(f"{operator} works only on integers and numbers")
        return self.binop_table[operator](left, right)


def innermost_place(error: BaseException, files: Container[str]) -> tuple[str, int] | None:
    """The file and the line that were being rendered when an exception was raised."""
    frames = reversed([*traceback.walk_tb(error.__traceback__)])
    places = ((frame.f_code.co_filename, line) for frame, line in frames)
    return next((place for place in places if place[0] in files), None)


def _print_boolean_properties(tree: nodes.Template) -> None:
    """A property has no declared type, so no check could find that a boolean would be printed."""
    for output in tree.find_all(nodes.Output):
        for number, node in enumerate(output.nodes):
            if any(each.attr == "properties" for each in node.find_all(nodes.Getattr)):
                output.nodes[number] = filtered(node, "_boolean_as_text")


class _Rewriter(NodeTransformer):
    """Makes the operands of comparisons ``comparable``, and restricts ``[ ]`` to items."""

    def visit_Compare(self, node: nodes.Compare) -> nodes.Node:
        self.generic_visit(node)
        node.expr = filtered(node.expr, "_comparable")
        for operand in node.ops:
            operand.expr = filtered(operand.expr, "_comparable")
        return node

    def visit_Getitem(self, node: nodes.Getitem) -> nodes.Node:
        self.generic_visit(node)
        return node if isinstance(node.arg, nodes.Slice) else filtered(node.node, "_item", node.arg)


class _CheckedLoader(jinja2.BaseLoader):
    """A loader that serves only the files that were checked and compiled."""

    def __init__(self) -> None:
        self.code: dict[str, CodeType] = {}

    def __contains__(self, name: object) -> bool:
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
    """Converts the result of a ``{{ }}`` expression for output."""
    if (context.name or "").endswith(".json"):
        # The spaces keep the value from merging with its neighbours.
        return f" {readable_json(_to_json(value))} "
    return check_printable(value)


def _to_json(value: Any) -> Any:
    if value is None or isinstance(value, str | int | float):
        return value
    if isinstance(value, list | tuple):
        return [*map(_to_json, value)]
    if isinstance(value, dict):
        return {name: _to_json(each) for name, each in value.items()}
    if isinstance(value, Decimal):
        if OPTIONS.get().numbers_as_text:  # a provider's template shows the value to a person
            return str(value)
        if value == value.to_integral_value():
            return int(value)
        return float(value) if Decimal(repr(float(value))) == value else ExactNumber(str(value))
    if isinstance(value, NotGiven):
        return None
    return value.isoformat() if isinstance(value, date) else _to_json(vars(value))


def _check_depth(node: nodes.Node, depth: int = 0) -> None:
    if depth > _MAX_DEPTH:
        raise jinja2.TemplateSyntaxError("has too many operators in one expression", node.lineno)
    for child in node.iter_child_nodes():
        _check_depth(child, depth + isinstance(child, nodes.BinExpr))


def _check_syntax(tree: nodes.Template) -> Iterator[tuple[int, str]]:
    """Yields the line and the problem of each filter, test and tag that is not available."""
    for node in tree.find_all((nodes.Filter, nodes.Test)):
        kind, known = ("filter", FILTERS) if isinstance(node, nodes.Filter) else ("test", TESTS)
        public = sorted(name for name in known if not name.startswith("_"))
        if node.name not in public:
            yield node.lineno, f"unknown {kind} {node.name!r}; available: {', '.join(public)}"
    for refused in tree.find_all(nodes.ScopedEvalContextModifier):
        yield refused.lineno, "autoescape is not supported: values are always escaped in HTML"
