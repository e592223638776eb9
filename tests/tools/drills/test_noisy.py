"""The drill in which some receivers misbehave: who they are, and what the others waited."""

from collections import Counter
from pathlib import Path

import pytest

from notify_drills.plan import DrillPlan, Fault, FaultKind
from notify_drills.report import latencies_of_others, p99
from notify_drills.tally import Arrival
from notify_drills.traffic import MISBEHAVIOURS, traffic
from tests.tools.drills.running import run


def test_a_tenth_of_the_receivers_has_trouble_of_each_kind_and_all_get_both_priorities() -> None:
    plan = DrillPlan(name="noisy-receiver", count=800, every=1.0, rate=50.0, seed=1, run="r")
    items = traffic(plan)
    receivers = {(item.receiver, item.misbehaviour) for item in items}
    assert Counter(misbehaviour for _, misbehaviour in receivers) == {
        **dict.fromkeys(MISBEHAVIOURS, 1),
        **{"": 45, "crowd": 30, "endless": 30},
    }
    steady = {(i.receiver, i.priority) for i in items if i.misbehaviour not in ("crowd", "endless")}
    assert len(steady) == 100
    assert Counter(i.priority for i in items if i.misbehaviour == "crowd") == {
        "normal": 90,
        "urgent": 90,
    }


def test_only_those_for_others_are_timed_from_the_first_publish_to_the_first_arrival() -> None:
    plan = DrillPlan(name="noisy-receiver", count=14, every=1.0, rate=50.0, seed=1, run="r")
    items = traffic(plan)
    ids = [item.id for item in items]
    faults = [Fault(kind=FaultKind.NOISY_RECEIVERS, at=9.0, struck=10.0, until=12.0)]
    begun = dict.fromkeys(ids, 10.0) | {ids[11]: 9.5}
    arrivals = [Arrival(id=id, at=10.5, accepted=True) for id in ids[:13]]
    arrivals += [
        Arrival(id=ids[10], at=10.25, accepted=False),
        Arrival(id=ids[12], at=19.0, accepted=True),
    ]
    latencies = latencies_of_others(items, begun, arrivals, faults)
    assert latencies == {"others, urgent": [0.25, 0.5], "others, normal": [float("inf")]}
    assert [
        p99(latencies["others, urgent"]),
        p99([0.1] * 99 + [9.0]),
        p99([0.1] * 98 + [9.0] * 2),
    ] == [
        0.5,
        0.1,
        9.0,
    ]


@pytest.mark.drill
@pytest.mark.latency
@pytest.mark.broker
@pytest.mark.redis
@pytest.mark.usefixtures("given_servers")
@pytest.mark.promise
def test_receivers_in_trouble_hold_up_no_other(tmp_path: Path) -> None:
    tally = run("noisy-receiver", tmp_path, "--count", "800")["account"]
    assert (tally["sent once"], tally["lost"]) == (800, 0)
    assert tally["others, urgent: p99 s"] < 1
    assert tally["others, normal: p99 s"] < 1
