"""Where the keys are, in which order a claim asks, and what a shard's trouble does to others."""

import os
import signal
from collections import Counter
from datetime import UTC, datetime, timedelta
from functools import partial
from uuid import uuid4

import pytest
from redis.crc import key_slot

from notify.archiver.mover import move_batch, move_waiting
from notify.archiver.settling import ReceiptArchive
from notify.config import RedisSettings
from notify.core.lifecycle.receipts import DeliveryReceipt, ReceiptState
from notify.core.lifecycle.record import NotificationRecord, State
from notify.errors import LedgerUnavailable, ShardUnavailable
from notify.maintenance.doctor import shards
from notify.maintenance.doctor.checks import Severity
from notify.maintenance.exporter.process import Sampler
from notify.runtime.telemetry.metrics import ArchiverMetrics, ExporterMetrics
from notify.stores.directory.cancellations import cancellation_subject
from notify.stores.ledger import Busy, Claimed, ClaimTerms, Duplicate, Unpublished
from notify.stores.ledger.admissions import IdUse
from notify.stores.ledger.claims import OnHold
from notify.stores.ledger.partitions import TAGS
from notify.stores.redis.cluster import Cluster
from notify_drills.shards import PrivateCluster
from tests.stores.redis_cluster.shards import for_id, id_in, shard_down
from tests.support import looping
from tests.support.monitoring.counting import Broker, shown
from tests.support.monitoring.scrapes import value
from tests.support.providers.peers import Peer, make_certificate, server_side
from tests.support.redis.cluster_nodes import replica_of
from tests.support.redis.ledger_driver import ID
from tests.support.redis.ledger_values import admission, cancellation
from tests.support.waiting import eventually

pytestmark = [pytest.mark.redis, pytest.mark.xdist_group("shards")]

TERMS = ClaimTerms(lease=300, retention=600)


def when_served(call):
    """Repeats a call while its shard counts as unavailable."""

    def attempt():
        try:
            return [call()]
        except ShardUnavailable:
            return None

    return eventually(attempt, "the shard")[0]


def named_losses(metrics):
    return (each.labels["shard"] for each in metrics.shard_loss.collect()[0].samples)


@pytest.mark.parametrize("count", range(1, 9))
def test_shards_with_equal_ranges_get_equal_shares(count):
    shares = Counter(key_slot(tag.encode()) * count // 16384 for tag in TAGS)
    assert len(shares) == count
    assert max(shares.values()) - min(shares.values()) <= 1


@pytest.mark.parametrize(
    ("url", "problem"),
    [
        ("10.0.0.1:6379", "must name some nodes"),
        ("redis://a:1,,b:2", "must name some nodes"),
        ("redis://a:port", "must name some nodes"),
        ("redis+sentinel://a/main", "must name some nodes"),
        ("redis://a:1,b:2/3", "must name no database"),
        ("redis://:pass/word@a", "has an @ after its host"),
    ],
)
def test_a_wrong_url_is_refused_with_its_cause(url, problem):
    with pytest.raises(ValueError, match=problem):
        RedisSettings(cluster_url=url)


def test_a_server_that_is_no_cluster_is_named(redis_url):
    cluster = Cluster(redis_url, 30)
    with pytest.raises(
        ShardUnavailable, match=r"no cluster answers at 127\.0\.0\.1.*enabled is off"
    ):
        cluster.on_primary("key", lambda _: None, may_repeat=lambda: False)
    cluster.close()


def test_a_certificate_that_is_not_trusted_is_named_without_the_password(tmp_path):
    with Peer(lambda _: None, server_side(*make_certificate(tmp_path))) as peer:
        cluster = Cluster(f"rediss://:hunter2@127.0.0.1:{peer.port}", 30)
        with pytest.raises(ShardUnavailable, match="certificate verify failed") as refused:
            cluster.on_primary("key", lambda _: None, may_repeat=lambda: False)
        cluster.close()
    assert "hunter2" not in str(refused.value)


def test_no_connection_outlasts_closing_not_even_one_in_use(redis_cluster):
    name = uuid4().hex
    cluster = Cluster(f"{redis_cluster.url}?client_name={name}", 30)

    def work(server):
        with server.client.client() as held:
            before = held.client_id()
            cluster.close()
            assert held.client_id() == before

    def connected():
        return name in str([redis_cluster.ask(e, "CLIENT", "LIST") for e in redis_cluster.servers])

    cluster.on_primary("key", lambda server: server.client.ping(), may_repeat=lambda: False)
    assert connected()
    cluster.on_primary("key", work, may_repeat=lambda: False)
    eventually(lambda: not connected(), "the end of all connections")


def test_the_ledger_is_on_the_cluster_and_the_rest_at_home(site, loop):
    stores = site.stores()
    stores.ledger.mark()
    drivers = [for_id(site.driver(stores), f"id-{n}") for n in range(200)]
    claims = looping.results(loop, *(each.claim for each in drivers))
    records = (partial(d.record, claim, "sent") for d, claim in zip(drivers, claims, strict=True))
    assert all(looping.results(loop, *records))
    assert {type(each) for each in looping.results(loop, *(d.claim for d in drivers))} == {
        Duplicate
    }
    stores.ledger.cancel(cancellation("id-3"))

    at_home = {key.partition(":")[2] for key in stores.redis.client.keys(f"{site.prefix}:*")}
    logged = {"consent:log", cancellation_subject("id id-3")}
    assert at_home == {"marker", "probe", "cancelled", *logged}
    # The place of an id is a stored format.
    key = f"{site.prefix}:{{p7.16}}:n:id-3"
    assert site.cluster.ask(site.cluster.primary_of(7), "EXISTS", key)
    health = stores.ledger.health()
    assert (health.backlog, [len(each.partitions) for each in health.shards]) == (200, [5, 6, 5])
    assert move_batch(stores.stream, stores.database) == 200


@pytest.mark.promise
def test_a_cancellation_or_opt_out_just_before_the_claim_is_seen(site, monkeypatch):
    """They are stored when the worker is about to ask the shard, so no earlier read finds them."""
    worker, other = site.stores(), site.stores()
    driver, cluster = site.driver(worker), worker.redis.cluster
    envelope, ask = driver.envelope(), cluster.on_primary
    envelope, message = envelope.evolve(first_queued=datetime.now(UTC)), envelope.notification

    def stop_and_ask(*arguments, **options):
        other.ledger.cancel(cancellation(ID))
        other.suppressions.add("sms", message.recipient, reason="opted_out", source="ada")
        assert other.ledger.record(ID) is None
        return ask(*arguments, **options)

    monkeypatch.setattr(cluster, "on_primary", stop_and_ask)
    lookup = worker.suppressions.status_command(message.recipient, message)
    claim = worker.ledger.claim(envelope, "me", TERMS, commands=[lookup])
    assert claim.cancelled
    assert lookup.reply.suppression


@pytest.mark.promise
def test_nothing_is_granted_while_consent_is_lost(site):
    stores = site.stores()
    driver = site.driver(stores)
    claim = partial(stores.ledger.claim, driver.envelope(), terms=TERMS, may_wait=True)
    stores.ledger.restore.remember(7, 0)
    assert [claim("first"), claim("second")] == [OnHold()] * 2
    stores.ledger.restore.end_wait("ada")
    assert not stores.ledger.restore.check()
    assert claim("third") == Claimed(owner="third", generation=1, attempt=1)


def test_a_repeated_request_is_told_from_a_cancelled_one(site):
    stores = site.stores()
    requests = [(admission(id), True) for id in ("kept", "cancelled")]
    assert stores.admissions.reserve(requests) == [IdUse.NEW] * 2
    stores.admissions.settle(requests)
    stores.ledger.cancel(cancellation("cancelled"))
    assert stores.admissions.reserve(requests) == [IdUse.ACCEPTED, IdUse.CANCELLED]


@pytest.mark.promise
def test_while_a_shard_is_down_the_others_work_and_it_is_named(site):
    stores, metrics = site.stores(), ExporterMetrics()
    stores.ledger.mark()
    sampler = Sampler(stores.settings, Broker(), stores.ledger, metrics)
    lost, kept = (for_id(site.driver(stores), id_in(stores.ledger, n)) for n in (0, 15))
    requests = [(admission(id_in(stores.ledger, n, "note")), True) for n in (0, 15)]
    stores.admissions.settle(requests)
    for each in (lost, kept):
        each.arrange("sent", 1, 1)
    sampler.sample()

    with shard_down(site.cluster, 0) as name:
        for _ in range(2):
            with pytest.raises(ShardUnavailable, match=name):
                lost.claim()
        assert kept.claim() == site.driver(site.stores()).ledger.claim(kept.envelope(), "o", TERMS)
        assert site.stores().ledger.check() == []
        stores.ledger.probe()
        assert stores.admissions.reserve(requests) == [IdUse.NEW, IdUse.ACCEPTED]
        assert stores.admissions.available
        assert move_batch(stores.stream, stores.database) == 1
        with pytest.raises(ShardUnavailable):
            move_waiting(stores.stream, stores.database)  # An erasure must not miss a record.

        (finding,) = (
            e for e in shards.check(stores.settings, False) if e.severity > Severity.WARNING
        )
        assert finding.message.startswith(f"shard {name}: ConnectionError")
        sampler.sample()
        assert value(shown(metrics), "notify_ledger_shard_up", shard=name) == 0
        assert value(shown(metrics), "notify_redis_up") == 1

    assert when_served(lost.claim) == Duplicate()
    sampler.sample()
    assert value(shown(metrics), "notify_ledger_shard_up", shard=name) == 1
    assert value(shown(metrics), "notify_ledger_losses_total") == 0
    assert move_batch(stores.stream, stores.database) == 1


def test_opt_outs_in_receipts_do_not_wait_behind_a_shard(site):
    stores, now = site.stores(), datetime.now(UTC)
    archive = ReceiptArchive(stores.records, stores.ledger, stores.suppressions, ArchiverMetrics())
    record = partial(
        NotificationRecord,
        **{"generation": 1, "channel": "sms", "priority": "normal", "recipient": "+49***67"},
        **{"recipient_key": "k" * 32, "created_at": now, "changed_at": now, "provider": "texts"},
    )
    receipt = partial(DeliveryReceipt, channel="sms", provider="texts", at=now)
    unknown = [id_in(stores.ledger, 0, f"n{n}") for n in range(60)]
    stores.records.add(record(id=id, state=State.UNKNOWN) for id in unknown)
    stores.records.add([record(id="last", state=State.SENT, sent_at=now)])
    archive.add([receipt(id=id, state=ReceiptState.DELIVERED, received_at=now) for id in unknown])
    later = now + timedelta(seconds=1)
    archive.add([receipt(id="last", state=ReceiptState.OPTED_OUT, received_at=later)])
    with shard_down(site.cluster, 0):
        while archive.carry_out():
            pass
        assert {each.id for each in stores.records.due_receipts(100)} == set(unknown)
    eventually(lambda: not (archive.carry_out() or stores.records.due_receipts(1)), "the rest")


@pytest.mark.promise
def test_a_shard_that_has_lost_its_data_is_noticed(site):
    stores, metrics = site.stores(), ExporterMetrics()
    stores.ledger.mark()
    sampler = Sampler(stores.settings, Broker(), stores.ledger, metrics)
    sampler.sample()
    lost, other, kept = (for_id(site.driver(stores), id_in(stores.ledger, n)) for n in (0, 1, 15))
    old = [each.envelope().evolve(first_queued=stores.ledger.now()) for each in (lost, other, kept)]
    lost.arrange("sent", 1, 1)
    name = site.cluster.primary_of(0)
    eventually(
        lambda: stores.ledger.now() > old[2].first_queued + timedelta(milliseconds=2), "1 ms"
    )
    site.cluster.ask(name, "FLUSHALL")

    claim = partial(stores.ledger.claim, owner="me", terms=TERMS)
    answer = claim(old[0], redelivered=True)
    assert isinstance(answer, Unpublished)
    assert answer.step.detail == "last: ledger_lost"
    assert isinstance(claim(old[1]), Claimed)
    assert isinstance(claim(old[2], redelivered=True), Claimed)
    sampler.sample()
    assert value(shown(metrics), "notify_ledger_losses_total") == 1
    assert value(shown(metrics), "notify_ledger_deliveries_at_risk") == 1
    assert [*named_losses(metrics)] == [name]
    found = [e.message for e in shards.check(stores.settings, False) if "lost" in e.check.name]
    lost = "a restore has lost keys, and at most 1 later sends were repeats"
    assert found == [f"shard {name}: {lost}; run: notify recover --yes"]
    stores.redis.client.delete(f"{site.prefix}:marker")
    sampler.sample()
    assert [*named_losses(metrics)] == [name, "home"]


@pytest.mark.promise
@pytest.mark.essential
def test_an_id_is_known_during_and_after_the_move_of_its_slot(site):
    stores, idle = site.stores(), site.stores()
    stores.ledger.mark()
    drivers = [for_id(site.driver(stores), id_in(stores.ledger, 2, f"n{n}")) for n in range(20)]
    for each in drivers:
        each.arrange("sent", 1, 1)
    ids = [each.notification.id for each in drivers]
    assert len(idle.ledger.records(ids)) == 20

    def midway():
        for each in drivers:
            with pytest.raises(ShardUnavailable):
                site.driver().ledger.claim(each.envelope(), "me", TERMS)
        assert isinstance(for_id(drivers[0], id_in(stores.ledger, 3)).claim(), Claimed)

    former = site.cluster.primary_of(2)
    site.cluster.move(2, site.cluster.primary_of(15), midway)
    try:
        assert [each.claim() for each in drivers] == [Duplicate()] * 20
        assert len(idle.ledger.records(ids)) == 20
    finally:
        site.cluster.move(2, former)


@pytest.mark.promise
def test_a_claim_counts_only_once_its_own_shards_replica_has_it(site_on, tmp_path):
    with PrivateCluster(tmp_path / "cluster", shards=2) as cluster:
        site = site_on(cluster)
        # Each server waits for a replica that it has had, and home has none.
        stores = site.stores(timeout=6)
        first, second = (for_id(site.driver(stores), id_in(stores.ledger, n)) for n in (0, 15))
        replica = cluster.servers[replica_of(cluster, 0)].pid
        os.kill(replica, signal.SIGSTOP)
        try:
            with pytest.raises(ShardUnavailable, match="did not reach 1 more replicas") as refused:
                first.claim()
            assert refused.value.shard == cluster.primary_of(0)
            assert isinstance(when_served(second.claim), Claimed)
        finally:
            os.kill(replica, signal.SIGCONT)
        assert when_served(partial(first.claim, owner="next")).attempt == 1

        former = cluster.primary_of(0)
        successor = replica_of(cluster, 0)
        cluster.stop(former, kill=True)
        cluster.ask(successor, "CLUSTER", "FAILOVER", "TAKEOVER")
        assert isinstance(when_served(partial(first.claim, owner="other", lease=300)), Busy)


@pytest.mark.promise
def test_a_claim_needs_the_replicas_of_home_too(site):
    """A primary that has been replaced could lack a cancellation."""
    stores = site.stores()
    partitions = stores.ledger.partitions
    partitions.replication(stores.redis).awaited = lambda: 1
    stores.redis.timeout = 0.1
    with pytest.raises(LedgerUnavailable, match=r"^Redis: a claim did not reach"):
        site.driver(stores).claim()
    assert isinstance(site.driver().claim(owner="next"), Claimed)
