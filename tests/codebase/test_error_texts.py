"""No code reads the text of one of Notify's errors, so a rewording never changes behavior."""

import ast
import re

import pytest

from tests.support.source_code import MODULES, PACKAGE, tree

# These translate the errors of a library or a server, which have nothing but their text.
TRANSLATORS = {
    "config.cron",
    "config.toml_files",
    "maintenance.recovery.backup.redis_snapshot",
    "stores.redis.connection",
    "stores.redis.rewriting",
    "formats.tables.workbooks",
}
READING = {
    *("startswith", "endswith", "removeprefix", "removesuffix", "replace", "find", "index"),
    *("partition", "rpartition", "split", "rsplit"),
}
MATCHING = {"search", "match", "fullmatch", "findall", "sub"}


def is_text(node, errors, texts):
    """Whether an expression is the text of one of the ``errors``, or a variable in ``texts``."""
    match node:
        case ast.Name(id=name):
            return name in texts
        case (
            ast.Call(func=ast.Name(id="str" | "repr"), args=[value])
            | ast.JoinedStr(values=[ast.FormattedValue(value=value)])
            | ast.Attribute(value=value, attr="problem")
            | ast.Subscript(value=ast.Attribute(value=value, attr="args"))
        ):
            name = ast.unparse(value)
            return name in errors or name.endswith(("error", "__cause__"))
        case ast.Call(func=ast.Attribute(value=value, attr="lower" | "casefold" | "strip")):
            return is_text(value, errors, texts)
    return False


def operands(node):
    """Returns the expressions that a node compares, searches or splits."""
    match node:
        case ast.Compare():
            return [node.left, *node.comparators]
        case ast.Match():
            return [node.subject]
        case ast.Call(args=[ast.Constant(value="\n")]):  # taking lines depends on no word
            return []
        case ast.Call(func=ast.Attribute(value=value, attr=name)) if name in READING:
            return [value]
        case ast.Call(func=ast.Attribute(attr=name)) if name in MATCHING:
            return node.args
    return []


def reads_an_error(code):
    for function in ast.walk(code):
        if isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef):
            nodes = [*ast.walk(function)]
            errors = {each.name for each in nodes if isinstance(each, ast.ExceptHandler)}
            texts = {
                ast.unparse(each.targets[0])
                for each in nodes
                if isinstance(each, ast.Assign) and is_text(each.value, errors, ())
            }
            if any(is_text(each, errors, texts) for node in nodes for each in operands(node)):
                return True
    return False


def test_only_translators_compare_or_split_the_text_of_an_error():
    """Give the error a field or a class instead."""
    found = {module.removeprefix("notify.") for module in MODULES if reads_an_error(tree(module))}
    assert found == TRANSLATORS


def test_no_code_or_page_takes_a_sentence_of_a_status_apart():
    """Give the value a field, and make the sentence from the fields."""
    sentence = r"(advice\.text|event\.text|headline|outcome|explanation)"
    taking = re.compile(rf"\b{sentence}\.({'|'.join(READING)})\(")
    files = [*MODULES.values(), *PACKAGE.rglob("*.html")]
    assert [each.name for each in files if taking.search(each.read_text(encoding="utf-8"))] == []


@pytest.mark.parametrize(
    ("code", "reads"),
    [
        ("str(error) == 'send_at: is in the past'", True),
        ("'full' in str(self.error).lower()", True),
        ("str(error).partition(':')", True),
        ("f'{error}'.endswith(NAME)", True),
        ("error.problem.startswith('is')", True),
        ("error.args[0].replace('a', 'b')", True),
        ("re.search('line', str(error))", True),
        ("text = str(error); text.split(': ')", True),
        ("try: a()\n except E as caught: str(caught).removeprefix('Redis: ')", True),
        ("log(str(error))", False),
        (r"str(error).partition('\n')", False),
        ("error.field == 'cursor'", False),
    ],
)
def test_reading_is_recognized(code, reads):
    assert reads_an_error(ast.parse(f"def f():\n {code}")) == reads
