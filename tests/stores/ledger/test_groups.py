"""Steps that share a round trip run as one script, and give what they would give one by one."""

import random
from contextlib import closing
from dataclasses import replace
from functools import partial
from uuid import uuid4

import pytest

from notify.config import LimitSettings
from notify.errors import LedgerUnavailable
from notify.stores.ledger import Claimed, Ledger
from notify.stores.ledger.claims import Busy
from notify.stores.ledger.stream import RecordStream
from notify.stores.limits import Granted, Limits, ProviderRef
from notify.stores.redis.connection import SharedRedis
from tests.support import looping
from tests.support.redis.ledger_driver import ID, LedgerDriver, for_id
from tests.support.redis.ledger_values import cancellation
from tests.support.redis.replicas import primary, start  # noqa: F401

pytestmark = pytest.mark.redis

ACCOUNT = ProviderRef(channel="sms", provider="texts")
STATES = ["absent", "sending", "expired", "sent", "waiting", "waiting!", "dead", "unknown!"]


@pytest.fixture
def shared(redis_url):
    with closing(SharedRedis(redis_url, 30)) as opened:
        yield opened


def new_driver(shared):
    prefix = f"t{uuid4().hex[:8]}"
    ledger = Ledger(shared, prefix=prefix, max_backlog=1000)
    ledger.mark()
    return LedgerDriver(ledger=ledger, raw=shared.client, prefix=prefix)


def in_turn(*calls):
    return [call() for call in calls]


def history(seed, shared, run):
    """Claims ids in every state, some of them twice, and records what is granted."""
    chance, driver = random.Random(seed), new_driver(shared)
    drivers = [for_id(driver, f"id-{n}") for n in range(12)]
    # A group of new ids only is answered with fewer questions.
    for each in drivers if seed % 2 else ():
        each.arrange(chance.choice(STATES), 1, 1)
    driver.ledger.cancel(cancellation("id-3"))
    claimants = chance.choices(drivers, k=30)
    claims = run(
        *(
            partial(each.claim, 1, chance.choice([1, 2]), f"o{n}", body=chance.choice("aaab"))
            for n, each in enumerate(claimants)
        )
    )
    granted = [pair for pair in zip(claimants, claims, strict=True) if isinstance(pair[1], Claimed)]
    outcomes = ["sent", "sent", "waiting", "dead"]
    recorded = run(*(partial(d.record, c, chance.choice(outcomes)) for d, c in granted * 2))
    records = driver.ledger.records([each.notification.id for each in drivers])
    return (
        ["busy" if isinstance(each, Busy) else each for each in claims],
        recorded,
        {id: (e.state, e.attempt, e.step, e.content_hash) for id, e in records.items()},
        [(each.id, each.state) for each in RecordStream(shared, prefix=driver.prefix)],
    )


@pytest.mark.promise
@pytest.mark.parametrize("seed", range(8))
def test_a_group_of_steps_ends_as_the_same_steps_in_turn_do(seed, loop, shared):
    together = history(seed, shared, partial(looping.results, loop))
    assert together == history(seed, shared, in_turn)
    assert any(together[1])


@pytest.mark.parametrize("priority", ["urgent", "normal", "bulk"])
@pytest.mark.parametrize(
    "limits",
    [
        {"rate": "50/s", "burst": 3},
        {"rate": "2/s", "daily": 9},
        {"concurrency": 7},
        {"rate": "1000/s", "concurrency": 20, "daily": 45},
    ],
)
def test_a_group_of_reservations_gets_what_they_get_in_turn(limits, priority, loop, shared):
    def reserve_all(run):
        prefix, settings = f"t{uuid4().hex[:8]}", LimitSettings.model_validate(limits)
        own = Limits(shared, prefix=prefix, clock=lambda: 2e9, chance=lambda: 0.5)
        shared.client.hset(f"{prefix}:stop-4", "reason", "requested")
        shared.client.expire(f"{prefix}:stop-4", 60)
        reserve = partial(own.reserve, ACCOUNT, settings, priority=priority, lease=60)
        calls = [partial(reserve, cost=1 + n % 3, unless=f"{prefix}:stop-{n}") for n in range(40)]
        answers = [replace(e, token="") if isinstance(e, Granted) else e for e in run(*calls)]
        pace = shared.client.hgetall(f"{prefix}:a:sms:texts:pace")
        return answers, pace, own.states("sms", ["texts"])

    together = reserve_all(partial(looping.results, loop))
    assert together == reserve_all(in_turn)
    assert {isinstance(each, Granted) for each in together[0]} == {True, False}


@pytest.mark.one_redis
def test_a_broken_record_fails_only_its_own_claim(loop, shared):
    driver = new_driver(shared)
    shared.client.rpush(driver.key, "not a record")
    before, broken, after = looping.start(loop, *(for_id(driver, e).claim for e in ("a", ID, "b")))
    assert isinstance(broken.exception(60), LedgerUnavailable)
    assert [type(each.result(60)) for each in (before, after)] == [Claimed, Claimed]


@pytest.mark.one_redis
def test_many_claims_are_few_scripts_also_after_redis_has_forgotten_them(loop, primary):  # noqa: F811
    with closing(SharedRedis(primary.url, 30)) as shared:
        driver = new_driver(shared)
        primary.client.config_resetstat()
        claims = looping.results(loop, *(for_id(driver, f"n{n}").claim for n in range(250)))
    assert {type(each) for each in claims} == {Claimed}
    calls = primary.client.info("commandstats")
    assert calls["cmdstat_evalsha"]["calls"] + calls["cmdstat_eval"]["calls"] <= 8
