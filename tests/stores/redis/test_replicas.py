"""A claim counts when a replica has it, where there is one."""

import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from notify.config import RedisSettings, load_settings
from notify.errors import LedgerUnavailable
from notify.schedules.store import Schedules
from notify.stores.ledger import Claimed, Ledger
from notify.stores.redis.connection import Replication, SharedRedis
from tests.support import provision
from tests.support.deployment import sms
from tests.support.redis.ledger_driver import ID, LedgerDriver
from tests.support.redis.relay import Relay
from tests.support.redis.replicas import Server, Start, primary, replica_of, start
from tests.support.waiting import eventually

__all__ = ["primary", "start"]


pytestmark = pytest.mark.redis


@contextmanager
def driver(primary: Server, replicas: int | None) -> Iterator[LedgerDriver]:
    ledger = Ledger(SharedRedis(primary.url, 1.0), replicas=replicas)
    ledger.mark()
    yield LedgerDriver(ledger=ledger, raw=primary.client, prefix="notify")
    ledger.close()


@pytest.mark.parametrize("replicas", [1, None])
def test_a_claim_is_on_the_replica_when_it_is_granted(
    replicas: int | None, primary: Server, start: Start
) -> None:
    replica = replica_of(primary, start)
    with driver(primary, replicas) as ours:
        for number in range(50):
            ours.notification = ours.notification.evolve(id=f"n{number}")
            assert isinstance(ours.claim(), Claimed)
            assert replica.client.hget(f"notify:n:n{number}", "s") == "sending"


@pytest.mark.parametrize("replicas", [1, None])
@pytest.mark.promise
def test_a_claim_that_no_replica_has_is_given_back(
    replicas: int | None, primary: Server, start: Start
) -> None:
    """Nothing is sent under it, and it is no attempt."""
    replica = replica_of(primary, start)
    with driver(primary, replicas) as ours:
        with replica.frozen(), pytest.raises(LedgerUnavailable, match="1 more replicas"):
            ours.claim()

        def claimed() -> bool:
            """As soon as the replica has caught up."""
            try:
                claim = ours.claim(owner="other")
            except LedgerUnavailable:
                return False
            return claim == Claimed(owner="other", generation=1, attempt=1)

        eventually(claimed, "a claim", 30)
        assert ours.ledger.attempts(ID) == ()


@pytest.mark.parametrize("state", ["sent", "waiting"])
@pytest.mark.promise
def test_an_outcome_that_only_the_lost_primary_had_is_written_again_on_the_next(
    state: str, primary: Server, start: Start
) -> None:
    """Its message would be acknowledged, and the next primary would say "sending" for ever."""
    replica = replica_of(primary, start)
    with driver(primary, 1) as ours:
        eventually(lambda: primary.client.wait(1, 100), "a replica that keeps up", 30)
        claim = ours.claimed()
        replica.client.execute_command("REPLICAOF", "NO", "ONE")
        for _ in range(2):  # the second time the script finds its work done
            with pytest.raises(LedgerUnavailable, match="an outcome did not reach"):
                ours.record(claim, state)
    with driver(replica, 0) as promoted:
        assert promoted.record(claim, state)
        found = promoted.ledger.record(ID)
    assert found is not None and found.state == state


def test_lifting_and_erasing_are_confirmed_only_when_a_replica_has_them(primary: Server) -> None:
    own = RedisSettings(url=primary.url, replicas=1, timeout=1.0)
    settings = load_settings("config", {}).model_copy(update={"redis": own})
    with driver(primary, 1) as ours, closing(provision.suppressions(settings)) as suppressed:
        for change in (suppressed.remove, suppressed.erase):
            with pytest.raises(LedgerUnavailable, match="did not reach the replicas"):
                change("sms", sms().recipient)
        with pytest.raises(LedgerUnavailable, match="did not reach the replicas"):
            ours.ledger.erase(ID)


def test_a_number_of_replicas_is_insisted_on(primary: Server) -> None:
    with driver(primary, 2) as ours:
        assert "Redis: 0 replicas are connected, redis.replicas asks for 2" in ours.ledger.check()
        with pytest.raises(LedgerUnavailable, match="2 more replicas"):
            ours.claim()


def test_while_no_claim_would_count_the_ledger_is_not_usable(primary: Server, start: Start) -> None:
    """A worker that began again after each such claim would hand its messages back for ever."""
    replica = replica_of(primary, start)
    with driver(primary, 1) as ours:
        ours.ledger.probe()
        with replica.frozen(), pytest.raises(LedgerUnavailable, match="1 more replicas"):
            ours.ledger.probe()


def test_without_a_number_one_is_waited_for_while_there_is_any(
    primary: Server, start: Start
) -> None:
    now = 100.0
    shared = SharedRedis(primary.url)
    replication = Replication(shared, None, clock=lambda: now)
    assert replication.awaited() == 0
    replica = replica_of(primary, start)
    assert replication.awaited() == 0
    now += 6
    assert replication.awaited() == 1
    replica.process.kill()
    eventually(lambda: primary.replicas() == 0, "no replica")
    now += 6
    assert replication.awaited() == 0
    shared.close()


@pytest.mark.parametrize("client", ["backup", "new replica"])
def test_writes_do_not_wait_for_a_client_that_is_still_getting_its_snapshot(
    client: str, primary: Server, start: Start, tmp_path: Path
) -> None:
    primary.client.config_set("repl-diskless-sync", "yes", "repl-diskless-sync-delay", 600)
    with ExitStack() as stack:
        if client == "backup":
            command = ["redis-cli", "-p", str(primary.port), "--rdb", str(tmp_path / "backup.rdb")]
            backup = stack.enter_context(subprocess.Popen(command, stderr=subprocess.DEVNULL))
            stack.callback(backup.kill)
        else:
            start("replica", "--replicaof", "127.0.0.1", str(primary.port))
        eventually(lambda: primary.replica_states() == ["wait_bgsave"], "the request to sync", 30)

        with driver(primary, None) as ours:
            assert ours.record(ours.claimed(), "sent")
            assert (ours.ledger.check(), ours.ledger.health().replicas) == ([], 0)
        with driver(primary, 1) as ours:
            assert "0 replicas are connected" in ours.ledger.check()[0]


def test_a_server_that_forgot_the_script_is_told_it_again(primary: Server, start: Start) -> None:
    replica_of(primary, start)
    with driver(primary, 1) as ours:
        primary.client.script_flush()
        assert isinstance(ours.claim(), Claimed)


def test_what_redis_refuses_is_an_error(primary: Server, start: Start) -> None:
    replica_of(primary, start)
    with driver(primary, 1) as ours:
        primary.client.config_set("maxmemory", "1")
        with pytest.raises(LedgerUnavailable):
            ours.claim()


def test_claim_and_wait_are_one_round_trip(primary: Server, start: Start) -> None:
    replica_of(primary, start)
    with (
        Relay(primary.url) as relay,
        closing(Ledger(SharedRedis(relay.url, 5), replicas=1)) as ledger,
    ):
        ours = LedgerDriver(ledger=ledger, raw=primary.client, prefix="notify")
        ours.claim()
        before = relay.trips
        assert isinstance(ours.claim(), Claimed)
        assert relay.trips - before == 1


@pytest.mark.promise
def test_schedules_and_suppressions_are_confirmed_only_when_a_replica_has_them(
    primary: Server, start: Start
) -> None:
    """A primary that is cut off goes on taking writes for a moment, and they are lost with it."""
    replica = replica_of(primary, start)
    own = RedisSettings(url=primary.url, replicas=1, timeout=1.0)
    settings = load_settings("config", {}).model_copy(update={"redis": own})
    text, at = sms(), datetime.now(UTC) + timedelta(hours=1)
    with Schedules(settings) as schedules, closing(provision.suppressions(settings)) as suppressed:
        changes: list[Callable[[], object]] = [
            lambda: schedules.send_at(text, at),
            lambda: schedules.send_at(text, at),  # finds it there, and writes nothing
            lambda: schedules.pause(text.id),
            lambda: schedules.cancel(text.id),
            lambda: suppressed.add("sms", text.recipient, reason="requested", source="operator"),
        ]
        with replica.frozen():
            for change in changes:
                with pytest.raises(LedgerUnavailable, match="did not reach the replicas"):
                    change()

        def scheduled() -> bool:
            with suppress(LedgerUnavailable):
                return schedules.send_at(text, at) == text.id
            return False

        eventually(scheduled, "a confirmed schedule", 30)
        assert replica.client.exists(schedules.prefix + text.id)
