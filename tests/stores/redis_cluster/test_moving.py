"""A ledger moves whole, and no claim is granted on a side that may lack an id."""

from contextlib import suppress
from datetime import UTC, datetime, timedelta
from itertools import count

import pytest

from notify.archiver.mover import move_waiting
from notify.core.workflows.broadcasts import FanOutProgress
from notify.errors import LedgerUnavailable, ShardUnavailable
from notify.operations import ledger_move
from notify.operations.ledger_move import prepare_move
from notify.stores.ledger import Claimed, Duplicate, moving, partitions
from notify.stores.ledger.compaction import Archived
from notify.stores.ledger.moving import CLUSTER, HOME, MOVING, LedgerMove
from notify.stores.ledger.runs import FixedStep, RunState
from tests.stores.redis_cluster.shards import for_id, id_in, shard_down
from tests.support.redis.ledger_driver import RETENTION
from tests.support.redis.ledger_values import admission

pytestmark = [
    pytest.mark.redis,
    pytest.mark.promise,
    pytest.mark.xdist_group("shards"),
]

STATES = ["sending", "waiting", "waiting!", "dead", "unknown!", "sent"]
COMPACTED = [f"old:n:{n}" for n in range(150)]
IDS = [*(f"id-{n}" for n in range(len(STATES))), *COMPACTED]


class Killed(BaseException):
    pass


@pytest.fixture(autouse=True)
def _without_waiting_for_disks(monkeypatch):
    """That takes a second for each server. ``test_deployment.py`` does wait."""
    monkeypatch.setattr(moving, "wait_until_durable", lambda *_, **__: None)


def fill(site):
    stores = site.stores(clustered=False)
    stores.ledger.mark()
    driver = site.driver(stores)
    for id, state in zip(IDS, STATES + ["sent"] * len(COMPACTED), strict=True):
        for_id(driver, id).arrange(state, 1, 1)
    until = datetime.now(UTC) + timedelta(seconds=RETENTION)
    archived = [Archived(id=id, generation=1, until=until) for id in COMPACTED]
    assert stores.ledger.compaction.compact(archived) == len(COMPACTED)
    stores.admissions.settle([(admission("noted"), True)])
    stores.redis.client.set(f"{site.prefix}:a:early", "accepted|d1||1790000000.000|sms|urgent")
    stores.redis.client.hset(f"{site.prefix}:a:sms:texts", "mode", "disabled")
    step = FixedStep(number=0, messages={"run:sms": ["sms", "Zoë"]}, started_at=0)
    stores.runs.fix("run", RunState(), step=step, keep=600)
    stores.fan_outs.advance("news", FanOutProgress(published=7), keep=600)
    return stores


def contents(stores):
    ledger = stores.ledger
    return (
        ledger.records(IDS),
        [ledger.admission(id) for id in ("noted", "early")],
        stores.runs.get("run"),
        stores.fan_outs.get("news"),
        ledger.health().intact_since,
        ledger.compaction.last_expiry(),
    )


def claims(site, id, *, clustered):
    """Returns the answer to a claim by a new process, or None if it is refused."""
    with suppress(LedgerUnavailable):
        return for_id(site.driver(clustered=clustered), id).claim()
    return None


def test_it_moves_whole_to_the_cluster_and_back(site):
    at_home, on_cluster = fill(site), site.stores()
    before = contents(at_home)
    with pytest.raises(LedgerUnavailable, match="not on the cluster"):
        on_cluster.ledger.check()

    prepare_move(on_cluster).move(CLUSTER)
    assert contents(on_cluster) == before
    assert len(on_cluster.records.get(COMPACTED[0])) == 1
    left = {key.partition(":")[2] for key in at_home.redis.client.keys(f"{site.prefix}:*")}
    assert left - {"probe"} == {"marker", "a:sms:texts"}
    for refused in (
        site.driver(at_home).claim,
        at_home.ledger.check,
        at_home.ledger.probe,
        lambda: at_home.ledger.record(IDS[0]),
        lambda: at_home.ledger.erase(IDS[0]),
    ):
        with pytest.raises(LedgerUnavailable, match=r"set redis\.cluster_url"):
            refused()
    later = for_id(site.driver(on_cluster), "later")
    later.arrange("sent", 1, 1)

    prepare_move(on_cluster).move(HOME)
    assert contents(at_home) == before
    assert claims(site, "later", clustered=False) == Duplicate()
    assert 0 < at_home.redis.client.ttl(f"{site.prefix}:n:later") <= RETENTION + 1
    with pytest.raises(LedgerUnavailable, match="not on the cluster"):
        later.claim()
    assert not any(
        site.cluster.ask(node, "KEYS", f"{site.prefix}:*:n:*") for node in site.cluster.servers
    )


@pytest.mark.parametrize("turn_back", [False, True])
def test_a_move_that_is_killed_anywhere_sends_nothing_again(site, turn_back, monkeypatch):
    before, stores = contents(fill(site)), site.stores()
    renew = LedgerMove._renew
    # Otherwise the number of steps would grow with the keys that other tests have left.
    monkeypatch.setattr(partitions, "_KEYS_PER_SCAN", 10**7)

    def killed_at(step, to):
        calls = count()

        def renew_or_die(self):
            renew(self)
            if next(calls) == step:
                raise Killed

        with monkeypatch.context() as patch, suppress(Killed):
            patch.setattr(LedgerMove, "_renew", renew_or_die)
            prepare_move(stores).move(to)
            return False
        return True

    for origin, to in ((HOME, CLUSTER), (CLUSTER, HOME)):
        steps, seen = count(0, 2), set()
        while killed_at(next(steps), to):
            location = prepare_move(stores).location()
            seen.add(location)
            for side in (HOME, CLUSTER):
                answer = claims(site, IDS[5], clustered=side == CLUSTER)
                assert answer == (Duplicate() if side == location else None)
            if turn_back:
                prepare_move(stores).move(origin)
        assert MOVING in seen
        assert contents(site.stores(clustered=to == CLUSTER)) == before


def test_a_worker_that_has_used_the_cluster_cannot_claim_once_a_move_has_begun(site):
    stores = site.stores()
    driver = site.driver(stores)
    driver.arrange("sent", 1, 1)
    stores.redis.client.set(f"{site.prefix}:marker", "moving|cluster")
    with pytest.raises(LedgerUnavailable, match="being moved"):
        for_id(driver, "new").claim()


def test_nothing_is_forgotten_if_both_sides_have_been_used(site):
    """Home has lost its keys, and a worker with an old configuration has begun a ledger there."""
    on_cluster, at_home = site.driver(), site.driver(clustered=False)
    for_id(on_cluster, "first").arrange("sent", 1, 1)
    for_id(on_cluster, "both").arrange("dead", 1, 1)
    at_home.raw.delete(f"{site.prefix}:marker")
    for id in ("both", "second"):
        for_id(at_home, id).arrange("sent", 1, 1)
    assert claims(site, "third", clustered=True) is None

    prepare_move(site.stores()).move(CLUSTER)
    answers = [claims(site, id, clustered=True) for id in ("first", "both", "second", "third")]
    assert answers == [*[Duplicate()] * 3, Claimed(owner="me", generation=1, attempt=1)]


def test_the_cluster_is_kept_if_home_is_lost_during_a_move_back(site):
    stores = site.stores()
    site.driver(stores).arrange("sent", 1, 1)

    def die(_):
        stores.redis.client.delete(*stores.redis.client.keys(f"{site.prefix}:*"))
        raise Killed

    with pytest.raises(Killed):
        prepare_move(stores, die).move(HOME)
    prepare_move(stores).move(HOME)
    assert site.driver(clustered=False).claim() == Duplicate()


def test_a_move_that_lacks_a_shard_leaves_the_others_in_use(site):
    stores = site.stores()
    stores.ledger.mark()
    with shard_down(site.cluster, 0) as name:
        with pytest.raises(ShardUnavailable, match=name):
            prepare_move(stores).move(HOME)
        assert isinstance(claims(site, id_in(stores.ledger, 15), clustered=True), Claimed)


def test_a_moving_slot_stops_it(site):
    stores = site.stores()
    site.driver(stores).arrange("sent", 1, 1)
    stores.ledger.mark()

    def midway():
        with pytest.raises(LedgerUnavailable):
            prepare_move(stores).move(HOME)

    former = site.cluster.primary_of(2)
    site.cluster.move(2, site.cluster.primary_of(15), midway)
    site.cluster.move(2, former)
    prepare_move(stores).move(HOME)
    assert site.driver(clustered=False).claim() == Duplicate()


def test_the_lock_is_renewed_while_records_are_archived(site, monkeypatch):
    """A large backlog takes longer than the lock lasts."""
    client, lock = fill(site).redis.client, f"{site.prefix}:move"
    left = []

    def archive_slowly(stream, archive, on_batch):
        def after_batch():
            client.expire(lock, 20)
            on_batch()
            left.append(client.pttl(lock))

        move_waiting(stream, archive, after_batch)

    monkeypatch.setattr(ledger_move, "move_waiting", archive_slowly)
    monkeypatch.setattr(moving, "_LOCK_SECONDS", 600)
    prepare_move(site.stores()).move(CLUSTER)
    assert min(left) > 20_000
