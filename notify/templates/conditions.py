"""Checks, compiles and evaluates the ``if`` of a workflow's steps and digests."""

from collections.abc import Callable, Collection, Iterator, Mapping
from decimal import Decimal
from functools import wraps
from typing import Any, Final, NamedTuple

from jinja2 import nodes

from notify.core.directory.person import Person
from notify.core.directory.properties import PROPERTY_NAME
from notify.core.directory.tenant import Tenant
from notify.errors import InvalidNotification
from notify.templates.comparisons import COMPARISON_TESTS, compare
from notify.templates.condition_mistakes import MAY_BE_MEANT, find_mistakes
from notify.templates.environment import RenderingError, TemplateEnvironment
from notify.templates.formats import FormatOptions
from notify.templates.jinja2_internals import NodeTransformer
from notify.templates.positions import filtered
from notify.templates.profiles import person_values, tenant_values
from notify.templates.variables import NotGiven
from notify.templates.workflow import DigestRule, Step, Workflow

_FIELDS: Final = {"person": [*vars(person_values(None))], "tenant": [*vars(tenant_values(None))]}


class ConditionError(InvalidNotification):
    """A condition cannot be evaluated. The problem names the condition, and no value."""


class ConditionResult(NamedTuple):
    """A condition in a preview. ``key`` is its place in the file, such as "steps.1"."""

    key: str
    condition: str
    result: bool | None
    error: str | None = None

    @property
    def text(self) -> str:
        return self.error or str(self.result).lower()


class WorkflowConditions:
    """The compiled conditions of one version of a workflow. Thread-safe."""

    def __init__(self, workflow: Workflow | None, declared: Collection[str]) -> None:
        self._rules = workflow.conditional if workflow else {}
        self._files: dict[str | None, str] = {}
        self.variables: set[str] = set()
        """The declared variables that the conditions use."""
        self.step_variables: set[str] = set()
        self.problems: list[str] = []
        if workflow and self._rules:
            self._environment = _ConditionEnvironment()
            for key, rule in self._rules.items():
                found = self._compile(key, rule, declared, bool(workflow.digest))
                self.problems += (f"{key}.if: {problem}" for problem in found)

    def holds(
        self, condition: str, values: Mapping[str, Any], person: Person, tenant: Tenant | None
    ) -> bool:
        """Evaluates a condition with checked variables. Raises ``ConditionError``."""
        values = {"person": person_values(person), "tenant": tenant_values(tenant), **values}
        try:
            return bool(self._environment.render(self._files[condition], values, FormatOptions()))
        except RenderingError as error:
            problem = f"{error.problem}, in the condition {condition}"
            raise ConditionError("template", problem) from None

    def results(
        self, values: Mapping[str, Any], person: Person, tenant: Tenant | None
    ) -> Iterator[ConditionResult]:
        """Evaluates every condition, first those of the digests."""
        for key, rule in self._rules.items():
            condition = rule.condition or ""
            try:
                yield ConditionResult(key, condition, self.holds(condition, values, person, tenant))
            except ConditionError as error:
                yield ConditionResult(key, condition, None, error.problem)

    def errors(self) -> Iterator[str]:
        """Yields the tests that have a fixed result, each with its key.

        Checks refuse them. They do not keep the workflow from loading, so its runs go on.
        """
        return (f"{key}.if: {each}" for key, each in self._mistakes() if each not in MAY_BE_MEANT)

    def warnings(self) -> Iterator[str]:
        """Yields the forms that are probably, but not certainly, mistakes."""
        return (f"{key}.if: {each}" for key, each in self._mistakes() if each in MAY_BE_MEANT)

    def _mistakes(self) -> Iterator[tuple[str, str]]:
        for key, rule in self._rules.items():
            yield from ((key, each) for each in find_mistakes(self._environment, _source(rule)))

    def _compile(
        self, key: str, rule: Step | DigestRule, declared: Collection[str], has_digest: bool
    ) -> Iterator[str]:
        source = _source(rule)
        file = self._files[rule.condition] = f"{key}.txt"
        parsed = self._environment.add(file, source)
        if parsed.problems:
            yield from (problem for _, problem in parsed.problems)
            return
        tree = self._environment.parse(source)
        yield from _name_problems(tree, declared)
        yield from _comparison_problems(tree, declared)
        used = {name for name in parsed.variables if name in declared}
        self.variables |= used
        if isinstance(rule, Step):
            self.step_variables |= used
            if used and has_digest:
                yield (
                    f"cannot test the variable {min(used)!r}, because a digest has many items;"
                    " test it in the digest's condition"
                )


def _source(rule: Step | DigestRule) -> str:
    return f"{{% if {rule.condition} %}}1{{% endif %}}"


def _name_problems(tree: nodes.Template, declared: Collection[str]) -> Iterator[str]:
    """Finds unknown names, which would otherwise fail a run or never be true."""
    for name in dict.fromkeys(each.name for each in tree.find_all(nodes.Name)):
        if name not in declared and name not in _FIELDS:
            yield f"variable {name!r} is not declared; text needs quotes"
    if tree.find(nodes.Call):
        yield "cannot call a function; use a filter on a value"
    lookups: list[nodes.Getattr | nodes.Getitem] = [
        *tree.find_all(nodes.Getattr),
        *tree.find_all(nodes.Getitem),
    ]
    for node in lookups:
        owner, *path = _path(node.node)
        if owner not in _FIELDS or owner in declared:
            continue
        if not isinstance(node, nodes.Getattr):
            if path in ([], ["properties"]):
                yield f"write a property as {owner}.properties.NAME"
        elif not path:
            if node.attr not in _FIELDS[owner]:
                yield f"{owner}.{node.attr} is unknown; {owner} has {', '.join(_FIELDS[owner])}"
        elif path != ["properties"] or not PROPERTY_NAME.fullmatch(node.attr):
            yield f"{'.'.join(_path(node))} is not a possible property"


def _comparison_problems(tree: nodes.Template, declared: Collection[str]) -> Iterator[str]:
    """Finds comparisons and tests that would have the same result for every run."""
    tests = [*tree.find_all(nodes.Test)]
    operands = [
        *(each.expr for each in tree.find_all(nodes.Compare)),
        *(each.expr for each in tree.find_all(nodes.Operand)),
        *(each.node for each in tests),
    ]
    for owner, *path in map(_path, operands):
        if owner in _FIELDS and owner not in declared and path in ([], ["properties"]):
            whole, example = ".".join((owner, *path)), "NAME" if path else _FIELDS[owner][0]
            yield f"{whole} is not a value; test a field, such as {whole}.{example}"
    has_none = any(each.value is None for each in tree.find_all(nodes.Const))
    if has_none or any(each.name == "none" for each in tests):
        yield 'no value is none, not even a missing one; write "is defined" or "is undefined"'


def _path(node: nodes.Node) -> list[str]:
    if isinstance(node, nodes.Getattr):
        return [*_path(node.node), node.attr]
    return [node.name if isinstance(node, nodes.Name) else ""]


class _ConditionEnvironment(TemplateEnvironment):
    value_problem = "an operator or a filter cannot use these values"

    def __init__(self) -> None:
        super().__init__()
        self.optimized = False  # Folding constants takes cubic time in a chain of operators.
        for name in self.filters.keys() - {"default", "length", "sum"}:
            self.filters[name] = _keeping_missing(self.filters[name])
        self.filters.update(_compare=compare, _decimal=Decimal, _list=list)
        self.tests.update(COMPARISON_TESTS)

    def rewrite(self, tree: nodes.Template) -> None:
        _Rewriter().visit(tree)
        super().rewrite(tree)

    def variables_of(self, tree: nodes.Template) -> set[str]:
        """An expression defines no names, and Jinja2's search always folds constants."""
        return {each.name for each in tree.find_all(nodes.Name)}


def _keeping_missing(apply: Callable[..., Any]) -> Callable[..., Any]:
    """Wraps a filter, which could turn a missing value into an empty text that equals others."""

    @wraps(apply)
    def wrapped(*arguments: Any, **keywords: Any) -> Any:
        for each in arguments[:2]:  # Jinja2 passes its context first to some filters
            if isinstance(each, NotGiven):
                return each
        return apply(*arguments, **keywords)

    return wrapped


class _Rewriter(NodeTransformer):
    """Replaces the constructs that could be true or false by accident."""

    def visit_Compare(self, node: nodes.Compare) -> nodes.Node:
        self.generic_visit(node)
        at = {"lineno": node.lineno, "environment": node.environment}
        values = nodes.List([node.expr, *(each.expr for each in node.ops)], **at)
        return filtered(values, "_compare", nodes.Const([each.op for each in node.ops], **at))

    def visit_Const(self, node: nodes.Const) -> nodes.Node:
        """Variables and properties are decimals, and no float equals the decimal 19.99."""
        if not isinstance(node.value, float):
            return node
        node.value = repr(node.value)
        return filtered(node, "_decimal")

    def visit_Filter(self, node: nodes.Filter) -> nodes.Node:
        """These filters return generators, which are true even if they are empty."""
        self.generic_visit(node)
        return filtered(node, "_list") if node.name in ("map", "selectattr") else node
