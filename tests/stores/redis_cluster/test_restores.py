"""A shard that has lost its data holds the site until its results are restored."""

from datetime import UTC, datetime

import pytest

from notify.archiver.mover import move_waiting
from notify.archiver.restores import advance_counters
from notify.maintenance.recovery.steps import restore_redis
from notify.operations.ledger_move import prepare_move
from notify.stores.archive.meta import read_meta
from notify.stores.ledger import Duplicate, moving, partitions
from notify.stores.ledger.moving import CLUSTER, HOME
from notify.stores.losses.loss_check import compare_with_archive
from notify.stores.redis.connection import Command
from tests.stores.redis_cluster.shards import for_id, id_in, shard_down

pytestmark = [pytest.mark.redis, pytest.mark.promise, pytest.mark.xdist_group("shards")]


def archive_one(site, stores, partition):
    driver = for_id(site.driver(stores), id_in(stores.ledger, partition))
    driver.arrange("sent", 1, 1)
    move_waiting(stores.stream, stores.database)
    return driver


def is_held(stores):
    return compare_with_archive(stores.ledger, read_meta(stores.database))


def test_an_emptied_partition_is_restored_and_the_others_stay_intact(site, monkeypatch):
    stores = site.stores()
    stores.ledger.mark()
    driver, lost = archive_one(site, stores, 3), stores.ledger.partitions.all[3]
    advance_counters(stores)
    before = datetime.now(UTC)
    keys = lost.marker, lost.key(driver.notification.id)
    stores.ledger.partitions.execute(lost.own(Command("DEL", *keys)))
    archive_one(site, stores, 4)
    assert is_held(stores) and stores.ledger.restore.waiting

    end_recovered = stores.ledger.end_recovered

    def after_a_claim(endings):
        """A worker that has not heard of the hold yet takes a claim, and gives it back."""
        unaware = for_id(site.driver(), driver.notification.id)
        unaware.ledger.release(driver.notification.id, unaware.claimed())
        monkeypatch.undo()
        return end_recovered(endings)

    monkeypatch.setattr(stores.ledger, "end_recovered", after_a_claim)
    restore_redis(stores, lambda _: None)
    assert not (is_held(stores) or stores.ledger.restore.waiting)
    assert driver.claim() == Duplicate()
    markers = stores.ledger.health().markers
    assert [name for name, each in markers.items() if each.intact_since > before] == [lost.prefix]


def test_neither_an_outage_of_a_shard_nor_a_move_is_a_loss(site, monkeypatch):
    for module in (partitions, moving):  # That takes a second for each server.
        monkeypatch.setattr(module, "wait_until_durable", lambda *_, **__: None)
    stores = site.stores()
    stores.ledger.mark()
    archive_one(site, stores, 0)
    advance_counters(stores)
    archive_one(site, stores, 15)
    with shard_down(site.cluster, 0):
        advance_counters(stores)
        assert not is_held(stores)
    stores = site.stores()  # These remember no outage.
    assert not is_held(stores)
    for side in (HOME, CLUSTER):
        prepare_move(stores).move(side)
        assert not is_held(site.stores(clustered=side == CLUSTER))
