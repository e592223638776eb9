"""Commands that share a round trip with a step of the ledger, and not its fate."""

from collections.abc import Iterator
from contextlib import closing
from typing import Any
from uuid import uuid4

import pytest
import redis

from notify.errors import LedgerUnavailable
from notify.stores.ledger import Busy, Claimed, ClaimTerms, Ledger
from notify.stores.redis.connection import Command, Script, SharedRedis
from tests.support.redis.ledger_driver import DEAD, ID, RETENTION, LedgerDriver, attempt_record
from tests.support.redis.relay import Relay

pytestmark = [pytest.mark.redis, pytest.mark.essential]

DOUBLE = Script("redis.call('INCR', KEYS[1]) return ARGV[1] * 2")
READ = Script("return redis.call('GET', KEYS[1])")


@pytest.fixture
def key() -> str:
    return f"t{uuid4().hex[:8]}"


@pytest.fixture
def shared(redis_url: str) -> Iterator[SharedRedis]:
    with closing(SharedRedis(redis_url, 2.0)) as opened:
        yield opened


def add_one(key: str) -> Command[int]:
    return Command("INCR", key, parse=int)


def refused(key: str, raw: redis.Redis, **options: Any) -> Command[Any]:
    raw.rpush(f"{key}:list", "x")
    return Command("INCR", f"{key}:list", **options)


def test_every_command_has_its_own_reply(shared: SharedRedis, key: str) -> None:
    first, second = add_one(key), Command[str]("ECHO", "é")
    doubled = DOUBLE.command([key], [21], lambda answer: answer + 1)
    shared.execute(first, second, doubled)
    assert (first.reply, second.reply, doubled.reply) == (1, "é", 43)
    shared.execute()


def test_numbers_are_sent_as_they_are_written(shared: SharedRedis) -> None:
    echoes = [Command[str]("ECHO", number) for number in (1, 1.5, 0.1, 1e22)]
    shared.execute(*echoes)
    assert [each.reply for each in echoes] == ["1", "1.5", "0.1", "1e+22"]


def test_a_script_that_was_forgotten_is_loaded_again_and_nothing_else_is_repeated(
    shared: SharedRedis, key: str, raw: redis.Redis, restartable_redis: object
) -> None:
    shared.run(DOUBLE, [key], [1])
    raw.script_flush()
    counted, doubled = add_one(key), DOUBLE.command([key], [21], int)
    shared.execute(counted, doubled)
    assert (counted.reply, doubled.reply) == (2, 42)
    assert raw.get(key) == "3"


def test_what_reads_is_read_after_a_script_that_had_to_be_loaded_again(
    shared: SharedRedis, key: str, raw: redis.Redis, restartable_redis: object
) -> None:
    raw.script_flush()
    assert shared.run(READ, [key]) is None
    before: Command[Any] = READ.command([key], read_only=True)
    known: Command[int] = READ.command([key], (), int, read_only=True)
    plain = Command("GET", key, parse=int, read_only=True)
    shared.execute(before, DOUBLE.command([key], [1]), known, plain, add_one(key))
    assert (before.reply, known.reply, plain.reply) == (None, 2, 2)
    assert raw.get(key) == "2"


def test_a_refusal_is_an_error_that_quotes_nothing(
    shared: SharedRedis, key: str, raw: redis.Redis
) -> None:
    raw.set(key, 1)
    with pytest.raises(LedgerUnavailable, match=r"^Redis: WRONGTYPE$"):
        shared.execute(add_one(key), Command("LPUSH", key, "+491701234567"))
    assert raw.get(key) == "2"


def test_what_is_optional_may_be_refused(shared: SharedRedis, key: str, raw: redis.Redis) -> None:
    optional, counted = refused(key, raw, optional=True), add_one(key)
    shared.execute(optional, counted)
    assert counted.reply == 1
    assert not hasattr(optional, "reply")


@pytest.fixture
def relay(redis_url: str) -> Iterator[Relay]:
    with Relay(redis_url) as relaying:
        yield relaying


@pytest.fixture
def relayed(driver: LedgerDriver, relay: Relay) -> Iterator[LedgerDriver]:
    """The same driver, with a ledger whose round trips are counted, and which has a connection."""
    ledger = Ledger(SharedRedis(relay.url, 5.0), prefix=driver.prefix)
    ledger.probe()
    yield LedgerDriver(ledger=ledger, raw=driver.raw, prefix=driver.prefix)
    ledger.close()


def settle_dead(driver: LedgerDriver, claim: Claimed, *commands: Command[Any]) -> bool:
    record = attempt_record(claim)
    return driver.ledger.record_next_step(
        ID, claim, attempt=record, step=DEAD, retention=RETENTION, commands=commands
    )


def claim(driver: LedgerDriver, *commands: Command[int]) -> object:
    return driver.ledger.claim(
        driver.envelope(), "me", ClaimTerms(lease=30, retention=600), commands=commands
    )


def test_a_claim_and_its_commands_are_one_round_trip(relayed: LedgerDriver, relay: Relay) -> None:
    claim(relayed)
    before, command = relay.trips, add_one(f"{relayed.prefix}:count")
    assert isinstance(claim(relayed, command), Claimed)
    assert (command.reply, relay.trips - before) == (1, 1)


def test_a_claim_is_none_where_another_command_was_refused(
    driver: LedgerDriver, raw: redis.Redis
) -> None:
    """Redis has carried it out, as it may have any claim without an answer."""
    with pytest.raises(LedgerUnavailable):
        claim(driver, refused(driver.prefix, raw))
    assert driver.raw.hget(driver.key, "s") == "sending"


def test_a_result_and_the_attempts_for_the_archive_are_one_round_trip(
    relayed: LedgerDriver, relay: Relay
) -> None:
    claimed = relayed.claimed()
    assert settle_dead(relayed, claimed)
    assert len(relayed.ledger.attempts(ID)) == 1
    before, attempts = relay.trips, relayed.ledger.attempts_command(ID)
    assert settle_dead(relayed, claimed, attempts)
    assert relay.trips - before == 1
    assert [each["reason"] for each in attempts.reply] == ["provider_error"]


def test_a_result_stands_where_an_optional_command_was_refused(
    driver: LedgerDriver, raw: redis.Redis
) -> None:
    counted = add_one(f"{driver.prefix}:count")
    optional = refused(driver.prefix, raw, optional=True)
    assert settle_dead(driver, driver.claimed(), optional, counted)
    assert counted.reply == 1
    record = driver.ledger.record(ID)
    assert record is not None
    assert record.state == "dead"


def test_the_next_provider_has_it_with_what_is_told_of_the_first(
    relayed: LedgerDriver, relay: Relay
) -> None:
    claimed = relayed.claimed()
    relayed.fail_over(claimed, "first")
    before, command = relay.trips, add_one(f"{relayed.prefix}:count")
    assert relayed.ledger.fail_over(
        ID,
        claimed,
        failed=attempt_record(claimed),
        provider="second",
        terms=ClaimTerms(lease=30, retention=RETENTION),
        commands=[command],
    )
    assert (command.reply, relay.trips - before) == (1, 1)
    assert relayed.raw.hget(relayed.key, "p") == "second"


def test_many_replays_are_one_round_trip(relayed: LedgerDriver, relay: Relay) -> None:
    settle_dead(relayed, relayed.claimed())
    relayed.replay(2)
    relayed.ledger.summaries([ID])
    before = relay.trips
    assert relayed.replay(2) == "ok"
    # No more than goes in one piece: Redis answers the first one at once.
    assert relayed.ledger.summaries([ID] * 50)[0][ID].generation == 2
    assert relay.trips - before == 2


def test_a_claim_that_was_written_and_raised_is_given_back_later(driver: LedgerDriver) -> None:
    with pytest.raises(LedgerUnavailable):
        claim(driver, refused(driver.prefix, driver.raw))
    assert isinstance(driver.claim(owner="next"), Busy)
    driver.ledger.release_unanswered()
    assert driver.claimed(owner="next").attempt == 1


def test_a_worker_that_stops_gives_it_back(driver: LedgerDriver) -> None:
    with pytest.raises(LedgerUnavailable):
        claim(driver, refused(driver.prefix, driver.raw))
    driver.ledger.sign_off()
    assert driver.claimed(owner="next").attempt == 1


def test_it_is_not_given_back_once_its_owner_has_repeated_it(driver: LedgerDriver) -> None:
    with pytest.raises(LedgerUnavailable):
        claim(driver, refused(driver.prefix, driver.raw))
    assert isinstance(claim(driver), Claimed)
    driver.ledger.release_unanswered()
    assert isinstance(driver.claim(owner="next"), Busy)
