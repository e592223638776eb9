"""Finds conditions that are valid, but whose form shows that they mean something else.

Most of them, such as ``plan == 'pro' or 'team'``, have the same result for every run.
"""

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import pairwise
from typing import Any, Final

from jinja2 import Environment, TemplateRuntimeError, nodes

from notify.templates.comparisons import COMPARISON_TESTS, compare
from notify.templates.text_numbers import number_of, resembles_number

_COMMA: Final = (
    "a comma makes a list, which is always true; write a number as 1000 or 99.90, choices as"
    " in ['pro', 'team'], and join comparisons with \"and\" or \"or\""
)
_ORDERINGS: Final = frozenset(("lt", "lteq", "gt", "gteq"))
_ORDERING_TESTS: Final = COMPARISON_TESTS.keys() - {"==", "eq", "equalto", "!=", "ne", "in"}
_CONVERSIONS: Final = ("to_text", "to_number")
_WORDS_WITH_COMMAS: Final = re.compile(r"[\w-]+(?:, ?[\w-]+)+")
QUOTED_NUMBER: Final = (
    "a number in quotes is ordered as a number, so '80331' < '9' is false; remove the quotes, or"
    " order alphabetically, as in zip|to_text < '9'"
)
_TWO_TEXTS: Final = "two texts in a row are joined into one; separate choices, as in ['a', 'b']"
_PART_OF_TEXT: Final = "in with a text also matches any part of it; write a list, as in ['pro']"
_ONE_CHOICE: Final = "a text with a comma is one choice; quote each, as in ['pro', 'team']"
MAY_BE_MEANT: Final = frozenset((QUOTED_NUMBER, _TWO_TEXTS, _PART_OF_TEXT, _ONE_CHOICE))
"""The findings that are only warnings. With every other one, a test has a fixed result."""
_Junction = nodes.And | nodes.Or


def find_mistakes(environment: Environment, source: str) -> list[str]:
    """Returns each mistake in a valid ``{% if %}`` tag, with its remedy."""
    (tag,) = environment.parse(source).find_all(nodes.If)
    found = [*_fixed_truth(tag.test, is_whole=True)]
    for part in _parts_used_as_truth(tag.test, is_truth=True):
        found += _fixed_truth(part, is_whole=False)
    for comparison in tag.find_all(nodes.Compare):
        found += _comparison_mistakes(comparison)
    for junction in _outermost_junctions(tag):
        if MAY_BE_MEANT.issuperset(found):
            found += _junction_mistakes(junction)
    tokens = (kind for _, kind, _ in environment.lex(source) if kind != "whitespace")
    if ("string", "string") in pairwise(tokens):
        found.append(_TWO_TEXTS)
    found += (QUOTED_NUMBER for _ in lines_ordering_quoted_numbers(tag))
    return [*dict.fromkeys(found)]


def lines_ordering_quoted_numbers(tree: nodes.Node) -> Iterator[int]:
    """Finds comparisons like ``zip < '9'``, in which no filter says which order is meant."""
    converted = {
        each.target.name
        for each in tree.find_all(nodes.Assign)
        if isinstance(each.target, nodes.Name) and _last_filter(each.node) in _CONVERSIONS
    }
    for pair in _ordered_pairs(tree):
        names = {each.name for each in pair if isinstance(each, nodes.Name)}
        if not (names & converted or any(_last_filter(each) in _CONVERSIONS for each in pair)):
            for each in pair:
                is_text = isinstance(each, nodes.Const) and isinstance(each.value, str)
                if is_text and number_of(_constant(each)) is not None:
                    yield each.lineno


def _ordered_pairs(tree: nodes.Node) -> Iterator[Sequence[nodes.Node]]:
    for node in tree.find_all(nodes.Compare):
        pairs = zip(pairwise(_operands(node)), node.ops, strict=True)
        yield from (pair for pair, operand in pairs if operand.op in _ORDERINGS)
    for test in tree.find_all(nodes.Test):
        if test.name in _ORDERING_TESTS:
            yield [test.node, *test.args]
    for call in tree.find_all(nodes.Filter):
        is_test = call.name == "selectattr" and len(call.args) > 2
        if is_test and str(_constant(call.args[1])) in _ORDERING_TESTS:
            yield call.args[2:]


def _last_filter(node: nodes.Node) -> str:
    return node.name if isinstance(node, nodes.Filter) else ""


def _parts_used_as_truth(node: nodes.Node, *, is_truth: bool) -> Iterator[nodes.Node]:
    """In ``(plan or 'free') == 'pro'``, that is ``plan``. The text is used as a value."""
    for number, child in enumerate(node.iter_child_nodes()):
        is_first = number == 0 and isinstance(node, _Junction | nodes.Not | nodes.CondExpr)
        is_tested = is_first or (is_truth and isinstance(node, _Junction))
        if is_tested:
            yield child
        yield from _parts_used_as_truth(child, is_truth=is_tested)


def _fixed_truth(node: nodes.Node, *, is_whole: bool) -> Iterator[str]:
    if isinstance(node, nodes.Tuple) and node.items:
        yield _COMMA
    elif isinstance(node, nodes.List | nodes.Dict) and node.items:
        yield "a list is always true; group with ( ), or test a value with in [ ]"
    elif isinstance(node, nodes.Concat) and any(map(_constant, node.nodes)):
        yield "~ joins texts, which is always true; compare with == or in"
    elif isinstance(node, _Junction | nodes.Not) or _has_names(node) or _is_boolean(node):
        return
    elif isinstance(node, nodes.Compare | nodes.Test):
        yield "a comparison of constants always has the same result; write names without quotes"
    else:
        value = _constant(node)
        if not is_whole:
            remedy = "compare it too, or list the choices, as in plan in ['pro', 'team']"
        elif isinstance(value, str):
            remedy = "remove the inner quotation marks"
        else:
            remedy = "write a comparison, or true or false"
        result = "the same" if value is None else _word(bool(value))
        yield f"a constant on its own is always {result}; {remedy}"


def _comparison_mistakes(node: nodes.Compare) -> Iterator[str]:
    for (left, right), operand in zip(pairwise(_operands(node)), node.ops, strict=True):
        is_list = isinstance(right, nodes.List | nodes.Tuple)
        if left == right and _has_names(left):
            yield "comparing a value with itself always has the same result; correct one side"
        elif operand.op in ("in", "notin"):
            if isinstance(_constant(right), str):
                yield _PART_OF_TEXT
                return
            if is_list and _has_joined_choices(_constant(right) or []):
                yield _ONE_CHOICE
        elif is_list and isinstance(left, nodes.Getattr):
            yield "this value is never a list; write choices as in ['pro', 'team']"
            return
    if len(results := {each for (each,) in _possible_results([node])}) == 1:
        yield (
            f"a comparison is always {_word(*results)}; check its limits and its list, and the"
            " case of a text after lower or upper"
        )


def _has_joined_choices(choices: Sequence[Any]) -> bool:
    """Beside other choices, a text in mixed case is probably a name, such as 'Washington, DC'."""
    texts = [each for each in choices if isinstance(each, str) and not resembles_number(each)]
    if len(choices) == 1:
        return any("," in each for each in texts)
    return any(_WORDS_WITH_COMMAS.fullmatch(e) and (e.islower() or e.isupper()) for e in texts)


def _junction_mistakes(node: _Junction) -> Iterator[str]:
    is_or, parts = isinstance(node, nodes.Or), [*_joined(node, type(node))]
    used, other, join = ("or", "and", any) if is_or else ("and", "or", all)
    by_subject = defaultdict(list)
    for part in parts:
        if isinstance(part, nodes.Compare):
            by_subject[repr(_subject(part))].append(part)
        elif _is_boolean(part) and _constant(part) is is_or:
            yield f'"{used} {_word(is_or)}" is always {_word(is_or)}; remove it, or the rest'
    results = [{*map(join, _possible_results(each))} for each in by_subject.values()]
    if {is_or} in results or any(nodes.Not(each) in parts for each in parts):
        yield (
            f'these tests of one value, joined by "{used}", are always {_word(is_or)};'
            f' join them by "{other}", or correct one'
        )


def _possible_results(comparisons: Sequence[nodes.Compare]) -> list[list[bool]]:
    """Evaluates comparisons of one expression with constants, for each value that can matter.

    Returns nothing if they have another form.
    """
    if not comparisons or (subject := _subject(comparisons[0])) is None:
        return []
    chains = [([*map(_constant, _operands(e))], [each.op for each in e.ops]) for e in comparisons]

    def results(value: Any) -> Iterator[bool]:
        for operands, operators in chains:
            yield compare([value if each is None else each for each in operands], operators)

    try:
        return [[*results(each)] for each in _representative_values(subject, comparisons)]
    except (TemplateRuntimeError, TypeError, ArithmeticError):
        return []


def _representative_values(subject: nodes.Node, comparisons: Sequence[nodes.Compare]) -> list[Any]:
    """Returns each constant, and a value from each range that the constants leave."""
    given = [_constant(e) for node in comparisons for e in _operands(node) if e != subject]
    constants = [e for each in given for e in (each if isinstance(each, list) else [each])]
    last_filter = _last_filter(subject)
    is_ordered = any(each.op in _ORDERINGS for node in comparisons for each in node.ops)
    if not is_ordered and all(isinstance(each, str | bool) for each in constants):
        convert = {"lower": str.lower, "upper": str.upper}.get(last_filter)
        return [*(map(convert, constants) if convert else constants), f"other than {constants}"]
    numbers = [number for each in (0, *constants) if (number := number_of(each)) is not None]
    if len(numbers) <= len(constants) or last_filter == "to_text":
        return []
    numbers = sorted(set(numbers))
    numbers += [numbers[0] - 1, numbers[-1] + 1, *((a + b) / 2 for a, b in pairwise(numbers))]
    return [each for each in numbers if each >= 0 or last_filter != "length"]


def _subject(node: nodes.Node) -> nodes.Node | None:
    """Returns the only operand of a comparison that is no constant, unless ``in`` searches it."""
    if not isinstance(node, nodes.Compare):
        return None
    found = [each for each in _operands(node) if _constant(each) is None]
    searched = [each.expr for each in node.ops if each.op in ("in", "notin")]
    return found[0] if len(found) == 1 and found[0] not in searched else None


def _outermost_junctions(node: nodes.Node) -> Iterator[_Junction]:
    for child in node.iter_child_nodes():
        if isinstance(child, _Junction) and type(child) is not type(node):
            yield child
        yield from _outermost_junctions(child)


def _joined(node: nodes.Node, kind: type[_Junction]) -> Iterator[nodes.Node]:
    for child in node.iter_child_nodes():
        yield from _joined(child, kind) if isinstance(child, kind) else [child]


def _operands(node: nodes.Compare) -> list[nodes.Expr]:
    return [node.expr, *(each.expr for each in node.ops)]


def _constant(node: nodes.Node) -> Any:
    """Returns the value of a constant expression, and otherwise None."""
    with suppress(nodes.Impossible):
        if isinstance(node, nodes.Expr) and not _has_names(node):
            return _exact(node.as_const())
    return None


def _exact(value: Any) -> Any:
    """Converts floats to decimals, as a condition does."""
    if isinstance(value, list | tuple):
        return [*map(_exact, value)]
    return number_of(value) if isinstance(value, float) else value


def _has_names(node: nodes.Node) -> bool:
    return isinstance(node, nodes.Name) or node.find(nodes.Name) is not None


def _is_boolean(node: nodes.Node) -> bool:
    return isinstance(node, nodes.Const) and isinstance(node.value, bool)


def _word(value: bool) -> str:
    return str(value).lower()
