"""Which restarts and failovers of Redis count, and what a redelivered message then gets."""

import time
from contextlib import ExitStack, closing, contextmanager
from datetime import UTC, datetime, timedelta
from uuid import uuid4

import pytest
import redis

from notify.config import RedisSettings
from notify.core.message import Envelope
from notify.core.outcomes import Accepted
from notify.errors import LedgerUnavailable
from notify.stores.ledger import (
    Busy,
    Claimed,
    ClaimTerms,
    Ledger,
    NewGeneration,
    NextStep,
    Unpublished,
)
from notify.stores.ledger.second_tries import SecondTry
from notify.stores.redis import cluster
from notify.stores.redis.connection import Command
from notify_drills.shards import PrivateCluster
from tests.support.deployment import sms
from tests.support.redis.ledger_driver import DEAD, DELAY, RETENTION
from tests.support.redis.power_failures import last_fsync
from tests.support.redis.replicas import primary, replica_of, start
from tests.support.waiting import eventually

__all__ = ["primary", "start"]

pytestmark = [pytest.mark.redis, pytest.mark.promise]

TERMS = ClaimTerms(lease=60, retention=RETENTION)
LOST = NextStep(do="dead", reason="unknown_outcome", detail="last: ledger_lost")


class Site:
    """Each worker is a ledger with notes. One that is no longer used has died."""

    def __init__(self, url, stack):
        self.url, self.prefix, self._stack = url, f"t{uuid4().hex[:8]}", stack

    def ledger(self, **options):
        settings = RedisSettings(url=self.url, prefix=self.prefix, timeout=10, **options)
        ledger = Ledger(cluster.connect(settings), prefix=self.prefix, replicas=settings.replicas)
        self._stack.enter_context(closing(ledger))
        return ledger, settings

    def worker(self, **options):
        ledger, settings = self.ledger(**options)
        ledger.mark()
        ledger.worker_notes.begin(settings)
        ledger.worker_notes.renew()
        return ledger


@pytest.fixture
def site(redis_url):
    with ExitStack() as stack:
        yield Site(redis_url, stack)


@pytest.fixture
def power_failure(redis_url, restartable_redis):
    """What is written in this context is lost."""

    @contextmanager
    def failing():
        cut = last_fsync(redis_url)
        yield
        restartable_redis.stop_redis(kill=True)
        cut()
        restartable_redis.start_redis()

    return failing


def queued(**fields):
    time.sleep(0.002)  # Redis compares milliseconds.
    return Envelope(notification=sms(**fields), first_queued=datetime.now(UTC))


def claim(worker, envelope, *, redelivered=False, terms=TERMS):
    return worker.claim(envelope, uuid4().hex, terms, redelivered=redelivered, provider="first")


def redeliver(worker, envelope, **options):
    return claim(worker, envelope, redelivered=True, **options)


def ask(worker, partition, *command):
    command = partition.own(Command(*command))
    worker.partitions.execute(command)
    return command.reply


def stop_waiting(worker):
    """Lets the time end for which workers are awaited."""
    for each in worker.partitions.all:
        ask(worker, each, "HSET", each.workers, "deadline", 0)


def is_unknown(answer, envelope):
    return answer == Unpublished(
        generation=envelope.generation, attempt=envelope.attempt, step=LOST
    )


def fail(worker, envelope, step):
    id = envelope.notification.id
    assert worker.record_next_step(
        id, claim(worker, envelope), attempt=None, step=step, retention=RETENTION
    )
    worker.mark_published(id, envelope.generation, envelope.attempt)


def first_attempt(worker):
    return queued()


def released(worker):
    envelope = queued()
    worker.release(envelope.notification.id, claim(worker, envelope))
    return envelope


def retry(worker):
    fail(worker, envelope := queued(), DELAY)
    return envelope.evolve(attempt=2)


def replay(worker):
    fail(worker, envelope := queued(), DEAD)
    return reopen(worker, envelope)


def reopen(worker, envelope):
    again = envelope.evolve(generation=2, attempt=1, first_queued=datetime.now(UTC))
    digest = envelope.notification.content_hash
    new = NewGeneration(envelope=again, retention=RETENTION, archived=0, content_hash=digest)
    assert worker.replay([new])[0].answer == "ok"
    return again


def second_try(worker):
    envelope = queued()
    again = envelope.evolve(generation=2, undelivered_by="first")
    assert worker.record_sent(
        envelope.notification.id,
        claim(worker, envelope),
        content_hash=envelope.notification.content_hash,
        acceptance=Accepted(provider="first", provider_id="abc-1"),
        retention=RETENTION,
        second_try=SecondTry(again, datetime.now(UTC) + timedelta(seconds=600), 600),
    )
    return again


def every_kind(worker):
    return [each(worker) for each in (first_attempt, released, retry, replay, second_try)]


def assert_claimed(answers, messages):
    assert [type(each) for each in answers] == [Claimed] * len(messages)
    assert [(e.generation, e.attempt) for e in answers] == [
        (e.generation, e.attempt) for e in messages
    ]


@pytest.mark.essential
def test_no_lost_claim_is_granted_again_after_a_power_failure(site, power_failure):
    dead = site.worker()
    early, late, untouched = every_kind(dead), every_kind(dead), every_kind(dead)
    intact_since = dead.health().intact_since
    with power_failure():
        assert_claimed([claim(dead, each) for each in early + late], early + late)
    worker = site.worker()
    assert all(isinstance(redeliver(worker, each), Busy) for each in early)
    # An application may repeat its request meanwhile.
    assert all(isinstance(claim(worker, each), Busy) for each in early)
    assert_claimed([claim(worker, each) for each in untouched], untouched)
    stop_waiting(worker)
    assert all(is_unknown(redeliver(worker, each), each) for each in early + late)
    assert worker.health().intact_since == intact_since


def test_what_follows_a_restart_that_counts_is_not_in_doubt(site, power_failure):
    dead = site.worker()
    lost, backlog = queued(), queued()
    with power_failure():
        claim(dead, lost)
    worker = site.worker()
    stop_waiting(worker)
    assert is_unknown(redeliver(worker, lost), lost)
    fail(worker, backlog, DELAY)
    later = [*every_kind(worker), backlog.evolve(attempt=2), reopen(worker, lost)]
    assert_claimed([redeliver(worker, each) for each in later], later)

    # The dead worker's note does not make the next restart count too.
    message = queued()
    worker.worker_notes.end()
    with power_failure():
        pass
    assert isinstance(redeliver(site.worker(), message), Claimed)


def test_a_resend_stays_with_the_provider_that_can_recognize_it(site, power_failure):
    dead, envelope = site.worker(), queued()
    fail(dead, envelope, NextStep(do="delay", seconds=5, provider="first"))
    with power_failure():
        claim(dead, again := envelope.evolve(attempt=2))
    worker, terms = site.worker(), ClaimTerms(lease=60, retention=RETENTION, resend_unknown=True)
    assert isinstance(redeliver(worker, again, terms=terms), Busy)
    stop_waiting(worker)
    step = redeliver(worker, again, terms=terms).step
    assert (step.do, step.provider) == ("delay", "first")


def test_a_restart_after_a_clean_stop_does_not_count(site, restartable_redis):
    stopped = site.worker()
    messages = every_kind(stopped)
    stopped.worker_notes.end()
    restartable_redis.restart_redis()
    worker = site.worker()
    assert_claimed([redeliver(worker, each) for each in messages], messages)


def test_a_restart_that_every_worker_outlives_does_not_count(site, power_failure):
    first, slow = site.worker(), site.worker()
    messages = every_kind(slow)
    with power_failure():
        pass
    first.worker_notes.renew()
    assert all(isinstance(redeliver(first, each), Busy) for each in messages)
    time.sleep(0.2)
    claim(slow, queued())  # What it sees on the new server shows no loss.
    slow.worker_notes.renew()
    stop_waiting(first)
    assert_claimed([redeliver(first, each) for each in messages], messages)


def test_a_survivor_reports_its_lost_claims_although_others_made_up_the_count(site, power_failure):
    survivor = site.worker()
    messages = every_kind(survivor)
    with power_failure():
        assert_claimed([claim(survivor, each) for each in messages], messages)
    worker = site.worker()
    for each in [worker] * 10 + [survivor]:
        claim(each, queued())
    survivor.worker_notes.renew()
    assert all(is_unknown(redeliver(worker, each), each) for each in messages)


def test_a_loss_that_the_marker_shows_covers_every_kind_of_claim(site, power_failure):
    """That needs no notes, so a worker of an earlier release can be the witness."""
    witness, _ = site.ledger()
    witness.mark()
    messages = every_kind(witness)
    with power_failure():
        assert_claimed([claim(witness, each) for each in messages], messages)
    assert all(is_unknown(redeliver(witness, each), each) for each in messages)


@pytest.mark.parametrize(("policy", "expected"), [("always", Claimed), ("everysec", Busy)])
def test_a_crash_with_appendfsync_always_does_not_count(site, restartable_redis, policy, expected):
    ledger, _ = site.ledger()
    ask(ledger, ledger.partitions.home, "CONFIG", "SET", "appendfsync", policy)
    try:
        site.worker()
        prefetched = queued()
    finally:
        restartable_redis.restart_redis(kill=True)
    assert isinstance(redeliver(site.worker(), prefetched), expected)


def test_the_note_of_a_worker_that_died_long_before_does_not_count(site, restartable_redis):
    dead = site.worker()
    home, prefetched = dead.partitions.home, queued()
    (name,) = (each for each in ask(dead, home, "HKEYS", home.workers) if each.startswith("w:"))
    at, rest = ask(dead, home, "HGET", home.workers, name).split("|", 1)
    ask(dead, home, "HSET", home.workers, name, f"{int(at) - 61_000}|{rest}")
    site.worker().worker_notes.end()
    restartable_redis.restart_redis()
    assert isinstance(redeliver(site.worker(), prefetched), Claimed)


def test_a_worker_claims_nothing_without_a_durable_note(site):
    worker, settings = site.ledger()
    worker.mark()
    worker.worker_notes.begin(settings)
    home, envelope = worker.partitions.home, queued()
    ask(worker, home, "CONFIG", "SET", "appendonly", "no")
    try:
        for _ in range(2):
            with pytest.raises(LedgerUnavailable, match="appendonly is off"):
                claim(worker, envelope)
    finally:
        ask(worker, home, "CONFIG", "SET", "appendonly", "yes")
        last_fsync(site.url)
    assert isinstance(claim(worker, envelope), Claimed)


@pytest.mark.parametrize("is_hidden", [False, True], ids=["visible", "hidden"])
def test_a_server_that_never_calls_fsync_does_not_stop_the_workers(site, monkeypatch, is_hidden):
    """Such a server never confirms WAITAOF. That is scripted, because it needs Redis 7.2."""
    execute = redis.Redis.execute_command

    def without_fsync(client, *command, **options):
        if is_hidden and command[0] == "CONFIG GET":
            raise redis.ResponseError("unknown command 'CONFIG'")
        return [0, 0] if command[0] == "WAITAOF" else execute(client, *command, **options)

    with redis.Redis.from_url(site.url) as server:
        policy = server.config_get("appendfsync")["appendfsync"]
        server.config_set("appendfsync", "no")
        monkeypatch.setattr(redis.Redis, "execute_command", without_fsync)
        monkeypatch.setattr("notify.stores.redis.durability._TIMEOUT", 0.1)
        try:
            assert isinstance(claim(site.worker(), queued()), Claimed)
        finally:
            server.config_set("appendfsync", policy)


def test_an_ordinary_claim_costs_no_further_command(primary):
    def commands_of(worker):
        claim(worker, queued())
        primary.client.config_resetstat()
        claim(worker, queued())
        return {name: each["calls"] for name, each in primary.client.info("commandstats").items()}

    with ExitStack() as stack:
        site = Site(primary.url, stack)
        counted = commands_of(site.ledger(replicas=0)[0])
        assert commands_of(site.worker(replicas=0)) == counted
        assert not {"cmdstat_info", "cmdstat_hgetall"} & counted.keys()


@pytest.mark.parametrize("replicas", [0, None])
def test_a_failover_to_a_replica_that_lagged_counts(primary, start, replicas):
    replica = replica_of(primary, start)
    with ExitStack() as stack:
        site = Site(primary.url, stack)
        dead = site.worker(replicas=replicas)
        messages = every_kind(dead)
        offset = primary.client.info("replication")["master_repl_offset"]
        eventually(lambda: replica.client.info()["slave_repl_offset"] >= offset, "a full replica")
        replica.client.replicaof("no", "one")

        def is_claimed(envelope):
            """By default, a worker stops waiting for a replica that has dropped out."""
            try:
                return isinstance(claim(dead, envelope), Claimed)
            except LedgerUnavailable:
                return False

        for each in messages:
            eventually(lambda each=each: is_claimed(each), "a claim without the replica")
        primary.process.kill()
        site.url = replica.url
        worker, _ = site.ledger()
        assert isinstance(redeliver(worker, messages[0]), Busy)
        stop_waiting(worker)
        assert all(is_unknown(redeliver(worker, each), each) for each in messages)


def test_a_failover_to_a_replica_that_confirmed_the_claims_does_not_count(primary, start):
    replica = replica_of(primary, start)
    eventually(lambda: replica.client.info()["uptime_in_seconds"] > 2, "a replica of some age")
    with ExitStack() as stack:
        site = Site(primary.url, stack)
        dead = site.worker(replicas=1)
        prefetched, begun = every_kind(dead), queued()
        claim(dead, begun)
        primary.process.kill()
        replica.client.replicaof("no", "one")
        site.url = replica.url
        worker, _ = site.ledger()
        assert_claimed([redeliver(worker, each) for each in prefetched], prefetched)
        assert isinstance(redeliver(worker, begun), Busy)


def test_a_primary_that_returns_in_place_of_its_replica_counts(site, restartable_redis, start):
    port = site.url.rpartition(":")[2].partition("/")[0]
    ledger, _ = site.ledger()
    client = ledger.partitions.on_server(ledger.partitions.home, lambda server: server.client)
    password = client.connection_pool.connection_kwargs.get("password") or ""
    replica = start("replica", "--replicaof", "127.0.0.1", port, "--masterauth", password)
    eventually(lambda: replica.client.info()["master_link_status"] == "up", "a link", 30)
    site.worker(replicas=1)
    message = queued()
    replica.process.kill()
    restartable_redis.restart_redis(kill=True)
    assert isinstance(redeliver(site.worker(), message), Busy)


def test_on_a_cluster_only_the_partitions_of_the_restarted_shard_are_in_doubt(site, tmp_path):
    with PrivateCluster(tmp_path / "cluster", replicated=False) as shards:
        dead, node = site.worker(cluster_url=shards.url), shards.primary_of(0)
        messages = [each for _ in range(12) for each in every_kind(dead)]
        places = [dead.partitions.of(each.notification.id).number for each in messages]
        lost = [m for m, n in zip(messages, places, strict=True) if shards.primary_of(n) == node]
        others = [each for each in messages if each not in lost]
        cut = last_fsync(shards.url.rpartition("@")[0] + f"@{node}")
        assert_claimed([claim(dead, each) for each in lost], lost)
        shards.stop(node, kill=True)
        cut()
        shards.start(node)
        shards.wait_until_whole()
        worker = site.worker(cluster_url=shards.url)
        assert_claimed([redeliver(worker, each) for each in others], others)
        assert isinstance(redeliver(worker, lost[0]), Busy)
        stop_waiting(worker)
        assert all(is_unknown(redeliver(worker, each), each) for each in lost)


def test_a_shards_failover_counts_unless_its_replica_had_to_confirm(site, tmp_path):
    with PrivateCluster(tmp_path / "cluster", node_timeout=2) as shards, ExitStack() as stack:
        node, replica = shards.nodes_of(0)
        eventually(lambda: shards.ask(replica, "INFO")["uptime_in_seconds"] > 2, "its age")
        sites = {Claimed: site, Busy: Site(site.url, stack)}
        messages = {}
        for expected, each in sites.items():
            dead = each.worker(cluster_url=shards.url, replicas=int(expected is Claimed))
            candidates = iter(queued, None)
            messages[expected] = next(
                e for e in candidates if not dead.partitions.of(e.notification.id).number
            )
        shards.stop(node, kill=True)
        shards.wait_for_failover(0, node)
        for expected, each in sites.items():
            worker, _ = each.ledger(cluster_url=shards.url)

            def answer(worker=worker, message=messages[expected]):
                try:
                    return redeliver(worker, message)
                except LedgerUnavailable:
                    return None

            assert isinstance(eventually(answer, "the shard takes claims"), expected)
