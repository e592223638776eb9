"""Every drill that the guarantees cite as proof is run by a test that is marked ``promise``."""

import ast
from pathlib import Path

from notify.drills.plan import DRILLS
from tests.tools.drills.running import drill

GUARANTEES = Path(__file__).parents[3] / "ops/guides/guarantees.md"


def is_promise_drill(function):
    decorators = {ast.unparse(each) for each in function.decorator_list}
    marks = {each.removeprefix("pytest.mark.") for each in decorators}
    if "drill" in decorators:
        marks |= {mark.name for mark in drill(type("Marked", (), {})).pytestmark}
    return {"drill", "promise"} <= marks


def test_each_cited_drill_is_run_by_a_promise_test():
    table = [line for line in GUARANTEES.read_text().splitlines() if line.startswith("|")]
    cited = {name for name in DRILLS for line in table if f"`{name}`" in line}
    promises = [
        "\n".join(source.split("\n")[node.decorator_list[0].lineno - 1 : node.end_lineno])
        for source in map(Path.read_text, Path(__file__).parent.glob("test_*.py"))
        for node in ast.parse(source).body
        if isinstance(node, ast.FunctionDef) and is_promise_drill(node)
    ]
    assert cited
    assert [name for name in cited if not any(f'"{name}"' in test for test in promises)] == []
