"""Every drill that proves a guarantee is run by a test that is marked ``promise``."""

import ast
from pathlib import Path

from notify_drills.plan import DRILLS
from tests.support.manual import guarantees
from tests.tools.drills.running import drill

PROOFS = {
    "When a send call returns": ["broker-restart"],
    "No confirmed notification": ["mixed"],
    "Once the faults have ended": ["mixed", "redis-restart"],
    "A notification that is known": ["worker-kill", "redis-restart"],
    "If Notify cannot know": ["gateway-outage"],
    "A person who has opted out": ["people"],
    "On [three hosts]": ["host-loss"],
    "A failover of a Redis": ["people-failover"],
    "On [a cluster]": ["shard-loss"],
    "A provider outage": ["provider-outage"],
    "Refusals of other": ["noisy-sender"],
    "A failing or [slow]": ["noisy-receiver"],
    "A [schedule]": ["beat-kill"],
    "A [broadcast]": ["broadcast"],
    "An [event]": ["broadcast"],
    "A replay": ["outage-replay"],
    "A receipt": ["receipts"],
    "Each status change": ["receipts"],
    "A [run]": ["people"],
    "A [sequence]": ["disaster"],
    "Each item": ["people"],
}
"""The first words of a guarantee, with its drills.

Every drill also checks that a notification has one record. The simulation checks the guarantees of
occurrences and sequences, and ``codebase/test_essential.py`` names a test for each guarantee.
"""


def is_promise_drill(function):
    decorators = {ast.unparse(each) for each in function.decorator_list}
    marks = {each.removeprefix("pytest.mark.") for each in decorators}
    if "drill" in decorators:
        marks |= {mark.name for mark in drill(type("Marked", (), {})).pytestmark}
    return {"drill", "promise"} <= marks


def test_each_proof_is_of_one_guarantee():
    stated = guarantees()
    assert [start for start in PROOFS if sum(each.startswith(start) for each in stated) != 1] == []


def test_each_cited_drill_is_run_by_a_promise_test():
    cited = {name for names in PROOFS.values() for name in names}
    promises = [
        "\n".join(source.split("\n")[node.decorator_list[0].lineno - 1 : node.end_lineno])
        for source in map(Path.read_text, Path(__file__).parent.glob("test_*.py"))
        for node in ast.parse(source).body
        if isinstance(node, ast.FunctionDef) and is_promise_drill(node)
    ]
    assert cited <= DRILLS.keys()
    assert [name for name in cited if not any(f'"{name}"' in test for test in promises)] == []
