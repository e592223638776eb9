"""What a drill will do, decided before it begins."""

from collections import Counter
from itertools import islice

import pytest

from notify.config import load_settings
from notify_drills.plan import DRILLS, RATE, DrillPlan, FaultKind
from notify_drills.traffic import LONGEST_DELAY, delays, traffic


def plan(name: str = "mixed", **changes: object) -> DrillPlan:
    values = {"count": 6000, "every": DRILLS[name].every, "rate": 100.0, "seed": 7, "run": "r"}
    return DrillPlan(name=name, **values | changes)  # type: ignore[arg-type]


def test_a_seed_repeats_the_faults_and_another_does_not() -> None:
    first, again, other = (list(islice(plan(seed=s).recurring(), 20)) for s in (7, 7, 8))
    assert first == again
    assert first != other


@pytest.mark.parametrize("name", [name for name in DRILLS if DRILLS[name].recurring])
def test_repeated_faults_come_at_the_rate_that_was_asked_for(name: str) -> None:
    planned = list(islice(plan(name, every=5.0).recurring(), 40))
    assert {each.kind for each in planned} == set(DRILLS[name].recurring)
    assert all(abs(each.after - 5.0 * n) <= 1.0 for n, each in enumerate(planned, start=1))
    assert all(0 <= each.draw < 1 for each in planned)


def test_a_broker_is_restarted_in_order_before_it_is_killed() -> None:
    """So that its queues are on the disk by then."""
    for name in ("broker-restart", "people", "broadcast", "mixed"):
        wanted = [*plan(name).once(), *islice(plan(name).recurring(), 10)]
        kinds = [each.kind for each in wanted]
        assert kinds.index(FaultKind.BROKER_RESTART) < kinds.index(FaultKind.BROKER_KILL)


def test_mixed_has_everything_and_while_publishing() -> None:
    once = list(plan().once())
    assert Counter(each.kind for each in once) == {
        FaultKind.BROKER_RESTART: 1,
        FaultKind.BROKER_KILL: 1,
        FaultKind.REDIS_KILL: 1,
        FaultKind.API_KILL: 1,
    }
    assert all(0 < each.after < 60 for each in once)
    assert {each.kind for each in islice(plan().recurring(), 8)} == {
        FaultKind.WORKER_KILL,
        FaultKind.ARCHIVER_KILL,
    }


@pytest.mark.parametrize(
    ("count", "outage", "rate", "begins"),
    [(1500, 30.0, 30.0, 10.0), (6000, 30.0, 30.0, 40.0), (5000, 600.0, 5.0, 200.0)],
)
def test_the_first_provider_is_away_in_the_middle_of_publishing(
    count: int, outage: float, rate: float, begins: float
) -> None:
    asked = DRILLS["provider-outage"].rate(count, outage)
    assert asked == pytest.approx(rate)
    made = plan("provider-outage", count=count, outage=outage, rate=asked)
    (only,) = made.once()
    assert only.after == pytest.approx(begins)
    assert (only.kind, only.lasts) == (FaultKind.PROVIDER_OUTAGE, outage)
    assert list(made.recurring()) == []
    assert only.after + only.lasts < made.span


def test_the_outage_slows_no_other_drill() -> None:
    own_rate = ("provider-outage", "outage-replay", "host-loss", "people", "people-failover")
    own_rate += ("broadcast", "receipts", "shard-loss", "noisy-receiver")
    others = [d for n, d in DRILLS.items() if n not in own_rate]
    assert {drill.rate(100, 600.0) for drill in others} == {RATE}


def test_a_second_provider_is_there_where_providers_fail_and_nowhere_else() -> None:
    assert {name for name in DRILLS if DRILLS[name].spare} == {"gateway-outage", "provider-outage"}


def test_only_what_restarts_servers_needs_its_own() -> None:
    needing = {name for name in DRILLS if plan(name).restarts_servers}
    assert needing == {
        "disaster",
        "shard-loss",
        "broker-restart",
        "redis-restart",
        "people",
        "people-failover",
        "broadcast",
        "mixed",
    }


def test_the_traffic_uses_all_queues_and_has_the_asked_for_fates() -> None:
    items = traffic(plan())
    assert [item.id for item in items[:2]] == ["drill-r:0", "drill-r:1"]
    queues = Counter((item.channel, item.priority) for item in items)
    assert (len(queues), set(queues.values())) == (9, {666, 667})
    fates = Counter(item.fate for item in items)
    assert fates["refused"] == pytest.approx(300, rel=0.25)
    assert fates["fails first"] == pytest.approx(180, rel=0.25)
    assert len({item.address for item in items}) == 6000
    assert items == traffic(plan())


def test_each_item_is_a_valid_notification() -> None:
    for item in traffic(plan(count=12)):
        made = item.notification("http://127.0.0.1:1")
        assert (made.id, made.channel, made.priority) == (item.id, item.channel, item.priority)
        assert made.recipient.endswith(item.address)


def test_answers_take_a_while_and_not_too_long() -> None:
    some = list(islice(delays(1), 1000))
    assert 0 < min(some) < max(some) <= LONGEST_DELAY
    assert min(c.send.deadline for c in load_settings("config").channels.values()) > LONGEST_DELAY
