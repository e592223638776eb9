"""Every drill that the guarantees cite as proof is run by a test that is marked ``promise``."""

import inspect
from pathlib import Path

from notify.drills.plan import DRILLS
from tests.tools.drills import (
    test_drills,
    test_host_loss,
    test_noisy,
    test_outage_replay,
    test_shards,
)

GUARANTEES = Path(__file__).parents[3] / "ops/guides/guarantees.md"


def test_each_cited_drill_is_run_by_a_promise_test():
    table = [line for line in GUARANTEES.read_text().splitlines() if line.startswith("|")]
    cited = {name for name in DRILLS for line in table if f"`{name}`" in line}
    promises = [
        inspect.getsource(test)
        for module in (test_drills, test_host_loss, test_noisy, test_outage_replay, test_shards)
        for _, test in inspect.getmembers(module, inspect.isfunction)
        if {"drill", "promise"} <= {mark.name for mark in getattr(test, "pytestmark", ())}
    ]
    assert cited
    assert [name for name in cited if not any(f'"{name}"' in test for test in promises)] == []
