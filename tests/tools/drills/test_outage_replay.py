"""The drill in which somebody replays what died of an outage, and its verdict."""

import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from notify.errors import UsageError
from notify.stores.archive import DeadLetterStore
from notify_drills.plan import DRILLS, DrillPlan
from notify_drills.replay import ReplayReport, expected
from notify_drills.report import DrillResult
from notify_drills.tally import RecordTally, take_tally
from notify_drills.traffic import traffic
from tests.support.archive.dead_letters import dead
from tests.tools.drills.command import invoke_drill
from tests.tools.drills.evidence import GOOD as EVIDENCE

COUNT = 200
PLAN = DrillPlan(name="outage-replay", count=15, every=1.0, rate=200.0, seed=1, run="r")
GOOD = ReplayReport(
    expected=expected(traffic(PLAN)),
    died=expected(traffic(PLAN)),
    found=11,
    killed_after=5,
    sent=11,
    begun=100.0,
    ended=101.0,
)


def test_who_dies_of_what() -> None:
    assert GOOD.expected == {
        "retries_exhausted": 11,
        "refused": 2,
        "expired": 1,
        "unknown_outcome": 1,
    }
    assert DRILLS[PLAN.name].count == 50_000


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"died": {"refused": 15}}, "archived {'refused': 15}"),
        ({"found": 12}, "the dry run found 12, not 11"),
        ({"sent": 10}, "10 were sent again, not 11"),
        ({"killed_after": 0}, "was not killed in the middle"),
        ({"killed_after": 11}, "was not killed in the middle"),
    ],
)
def test_what_is_wrong_is_said(changes: dict[str, Any], message: str) -> None:
    assert GOOD.problems == ()
    (problem,) = replace(GOOD, **changes).problems
    assert message in problem


def test_urgent_ones_are_not_held_up() -> None:
    result = DrillResult(
        records=RecordTally(counts={}, wrong={}),
        plan=PLAN,
        broker="4.3.0",
        tally=take_tally(EVIDENCE),
        evidence=EVIDENCE,
        begun=90.0,
        seconds=60.0,
        repeats=0,
        settled=True,
        ended_by_themselves=[],
        latencies={"urgent before": [0.1], "urgent during": [0.1, 1.9]},
        replay=GOOD,
    )
    assert result.passed
    late = replace(result, latencies={"urgent during": [0.1, 2.5]})
    assert late.problems == ("urgent during: a hundredth took 2.5 s or more",)
    assert replace(result, replay=replace(GOOD, sent=10)).problems


@pytest.mark.drill
@pytest.mark.promise
@pytest.mark.broker
@pytest.mark.redis
@pytest.mark.usefixtures("given_servers")
def test_exactly_the_right_ones_are_sent_again(tmp_path: Path, archive_url: str) -> None:
    options = ["--count", str(COUNT), "--rate", "50", "--archive", archive_url]
    arguments = ["outage-replay", "--data", str(tmp_path), "--json", *options]
    done = invoke_drill(arguments, catch_exceptions=False)
    facts = json.loads(done.stdout)
    tally = facts["account"]
    # How long urgent ones take on a busy machine is no matter of this test.
    assert [each for each in facts["problems"] if "urgent" not in each] == []
    assert tally["sent again"] == COUNT * 3 // 5
    urgent = tally["published"] - COUNT
    assert tally["sent once"] == tally["sent again"] + urgent
    assert tally["archived"] == {"expired": 20, "refused": 40, "unknown_outcome": 20}


def test_an_archive_in_which_something_is_is_refused(tmp_path: Path) -> None:
    url = f"sqlite:///{tmp_path}/somebody.sqlite3"
    store = DeadLetterStore(url)
    store.create()
    store.add([dead("n-1")])
    store.close()
    arguments = ["outage-replay", "--data", str(tmp_path / "data"), "--archive", url]
    with pytest.raises(UsageError, match="archive must be empty"):
        invoke_drill(arguments, catch_exceptions=False)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (("outage-replay", "--seed", "3"), "--seed is not for outage-replay"),
        (("outage-replay", "--outage", "30"), "--outage is not for outage-replay"),
        (("worker-kill", "--archive", "sqlite://"), "--archive is not for worker-kill"),
    ],
)
def test_options_of_other_drills_are_refused(
    arguments: tuple[str, ...], message: str, tmp_path: Path
) -> None:
    done = invoke_drill([*arguments, "--data", str(tmp_path)])
    assert done.exit_code == 2
    assert message in done.output
