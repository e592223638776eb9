"""The archiver's part: erased people, outages of Redis, and retention."""

from contextlib import closing
from datetime import UTC, datetime, timedelta
from uuid import uuid4

import pytest

from notify import Inbox, Settings
from notify.archiver.inbox import InboxArchive
from notify.archiver.retention import purge
from notify.core.directory.person import person_key
from notify.errors import LedgerUnavailable, StoreUnavailable
from notify.local.servers.ports import choose
from notify.runtime.telemetry.metrics import ArchiverMetrics
from notify.stores import Stores
from tests.support.archive.inbox_items import ids, new_item
from tests.support.deployment import new_archive

pytestmark = pytest.mark.redis
ADA = person_key("ada")
DAY = 86400


def stores_at(redis_url, directory):
    redis = {"url": redis_url, "prefix": uuid4().hex}
    return Stores(Settings(redis=redis, archive={"url": new_archive(directory)}))


@pytest.fixture
def stores(redis_url, tmp_path):
    with stores_at(redis_url, tmp_path) as opened:
        yield opened


@pytest.fixture
def without_redis(tmp_path):
    with stores_at(f"redis://127.0.0.1:{choose(['closed'])['closed']}/0", tmp_path) as opened:
        yield opened


def stored(stores):
    return [each.id for each in stores.inbox.all_items(ADA)]


def test_items_from_before_an_erasure_are_dropped_and_counted(stores):
    metrics = ArchiverMetrics()
    erased_at = stores.people.mark_erased(ADA, by="test").erased_at
    later = new_item("later")._replace(created_at=erased_at + timedelta(seconds=1))
    items = [new_item("earlier", age=60), later, later, new_item("other", "bo", age=60), None]
    assert InboxArchive(stores, metrics).add(items) == 2
    assert stored(stores) == ["later"]
    (family,) = metrics.inbox_items.collect()
    counts = {s.labels["outcome"]: s.value for s in family.samples if s.name.endswith("_total")}
    assert counts == {"stored": 2, "duplicate": 1, "erased": 1, "deleted": 0, "unreadable": 1}


def test_an_erasure_between_the_check_and_the_insert_still_removes_the_item(stores, monkeypatch):
    insert = stores.inbox.add

    def erase_then_insert(items):
        stores.people.mark_erased(ADA, by="test")
        stores.inbox.erase(ADA)
        return insert(items)

    monkeypatch.setattr(stores.inbox, "add", erase_then_insert)
    InboxArchive(stores, ArchiverMetrics()).add([new_item("overtaken", age=60)])
    assert stored(stores) == []


def test_a_deletion_between_the_check_and_the_insert_still_removes_the_item(stores, monkeypatch):
    insert = stores.inbox.add

    def delete_then_insert(items):
        with closing(Inbox(stores.settings)) as inbox:
            assert inbox.delete("ada", ["overtaken"]) == 0
        return insert(items)

    monkeypatch.setattr(stores.inbox, "add", delete_then_insert)
    InboxArchive(stores, ArchiverMetrics()).add([new_item("overtaken"), new_item("other")])
    assert stored(stores) == ["other"]


def test_items_wait_while_redis_cannot_tell_who_was_erased(without_redis):
    with pytest.raises(StoreUnavailable, match="erasures cannot be checked"):
        InboxArchive(without_redis, ArchiverMetrics()).add([new_item("waits")])
    assert stored(without_redis) == []


def test_items_wait_while_redis_is_being_restored(stores):
    stores.ledger.restore.seen = 7
    assert stores.ledger.restore.check()
    with pytest.raises(StoreUnavailable, match="not restored yet"):
        InboxArchive(stores, ArchiverMetrics()).add([new_item("waits")])


def test_without_redis_only_the_items_of_workflows_stay_unread(without_redis):
    without_redis.inbox.add([new_item("plain"), new_item("run:inbox", run="run")])
    with closing(Inbox(without_redis.settings)) as inbox:
        assert inbox.mark_read("ada", ["plain"]) == 1
        with pytest.raises(LedgerUnavailable):
            inbox.mark_read("ada", ["run:inbox"])
        assert ids(inbox.list("ada", unread=True)) == ["run:inbox"]


def test_retention_purges_items_only_where_the_channel_says_how_long_to_keep_them(stores):
    stores.inbox.add([new_item("young", age=29 * DAY), new_item("old", age=31 * DAY)])
    arguments = stores.dead_letters, stores.settings.archive, datetime.now(UTC), lambda: False
    purge(*arguments)
    assert stored(stores) == ["young", "old"]
    purge(*arguments, keep_inbox=30 * DAY)
    assert stored(stores) == ["young"]
