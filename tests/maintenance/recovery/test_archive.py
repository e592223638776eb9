"""An archive that was restored from a dump gets Redis's newer erasures and removals."""

from datetime import UTC, datetime

import pytest

from notify.archiver.withdrawals import Withdrawals
from notify.core.directory.endpoints import StoredEndpoint
from notify.core.directory.person import person_key
from notify.core.directory.tenant import Tenant
from notify.core.workflows.inbox import InboxItem, NewItem
from notify.formats.recipients import hash_recipient
from notify.maintenance.recovery.archive import advance_change_counter
from notify.operations.people.inbox import PersonInbox
from notify.stores.archive import PrivacyStore, RecordFilter
from tests.maintenance.recovery.backed_up_site import site
from tests.support.archive.databases import on_sqlite
from tests.support.archive.dead_letters import dead
from tests.support.directory.erasing import NUMBER, OTHER, record
from tests.support.directory.store_contents import everything
from tests.support.redis.ledger_values import cancellation

__all__ = ["site"]
pytestmark = pytest.mark.broker
either_order = pytest.mark.parametrize(
    ("archive_url", "archiver_first"),
    [("sqlite", False), ("sqlite", True), ("postgresql", False)],
    indirect=["archive_url"],
)


def add_item(site, person, id, run=None):
    now = datetime.now(UTC)
    site.inbox.add([NewItem(person_key(person), now, InboxItem(id=id, at=now, body=id, run=run))])


def items(site, person):
    return [each.id for each in site.inbox.all_items(person_key(person))]


def add_records(site, *ids):
    site.records.add(record(id, "sms", NUMBER) for id in ids)


def changes(site, cursor):
    page = site.records.find(RecordFilter(changed_after=cursor))
    return [each.id for each in page.records], page.next


def suppress(site):
    site.suppressions.add("sms", OTHER, reason="opted_out", source="operator", by="eve")


@pytest.mark.promise
@either_order
def test_an_erasure_is_repeated_and_spares_what_came_after_it(site, archiver_first):
    site.shop.put("lovelace", sms=NUMBER)
    site.topics.change([("news", "lovelace", True)], by="shop")
    site.dead_letters.add([dead("private-letter")])
    add_records(site, "private-record")
    add_item(site, "lovelace", "private-item")
    site.archive()
    dump = site.dump()
    site.shop.erase("lovelace")
    log = site.cli("privacy log")
    site.restore_archive(dump)
    add_records(site, "later")
    add_item(site, "lovelace", "later")
    if archiver_first:
        site.archive()
        PrivacyStore(site.database).salt()

    assert "erase_again" in site.recover().values()

    assert [each for each in ("private-", "lovelace", NUMBER) if each in everything(site)] == []
    assert changes(site, "0")[0] == items(site, "lovelace") == ["later"]
    assert site.cli("privacy log") == log
    assert "was erased" in site.cli(f"privacy erased {NUMBER}")


@either_order
def test_removals_are_repeated_and_outlast_a_later_loss_of_redis(site, archiver_first):
    values = {"events": (), "profile": "slack", "url_key": "k", "sealed": "s", "id": "e"}
    for tenant in ("kept", "deleted"):
        site.tenants.put(Tenant(id=tenant), by="eve")
        endpoint = StoredEndpoint(tenant=tenant, created_at=datetime.now(UTC), **values)
        site.endpoints.write(None, endpoint, by="eve")
    site.topics.change([("news", "ada", True), ("news", "bo", True)], by="eve")
    suppress(site)
    site.ledger.cancel(cancellation("n-1"))
    for id, run in (("kept", None), ("deleted", None), ("run:inbox", "run")):
        add_item(site, "ada", id, run)
    site.archive()
    dump = site.dump()
    site.tenants.delete("deleted", by="eve")
    site.endpoints.write(site.endpoints.get("kept", "e"), None, by="eve")
    site.topics.change([("news", "ada", False)], by="eve")
    site.suppressions.remove("sms", OTHER, by="eve")
    site.ledger.lift(cancellation("n-1"))
    PersonInbox(site, person_key("ada")).delete(["deleted"])
    site.inbox_deletions.begin("run", keep=600)
    assert site.recover() == {}
    withdrawals = Withdrawals(site)
    while withdrawals.step():
        site.archive()
    assert site.recover() == {}
    site.restore_archive(dump)
    if archiver_first:
        site.archive()

    site.recover()

    site.restore_redis({})
    site.archive()
    assert items(site, "ada") == ["kept"]
    assert [len(site.topics.topics_of(person_key(each))) for each in ("ada", "bo")] == [0, 1]
    assert site.endpoints.of_tenant("kept") == site.endpoints.of_tenant("deleted") == []
    assert not site.tenants.delete("deleted", by="eve")
    assert site.suppressions.get_by_key("sms", hash_recipient("sms", OTHER)) is None
    assert site.ledger.cancellations() == {}


@on_sqlite
@pytest.mark.promise
@pytest.mark.parametrize("redis", ["empty", "older", "newer without the key"])
def test_a_redis_that_lacks_an_opt_out_does_not_remove_it(site, redis):
    suppress(site)
    site.suppressions.remove("sms", OTHER, by="eve")
    site.archive()
    snapshots = {"empty": {}, "older": site.snapshot()}
    suppress(site)
    site.archive()
    dump = site.dump()
    site.shop.put("bo", sms=NUMBER)
    site.archive()
    newer = {key: value for key, value in site.snapshot().items() if ":b:sms:" not in key}
    site.restore_redis(snapshots.get(redis, newer))
    site.restore_archive(dump)
    site.recover()
    site.cli("consent restore")
    assert site.suppressions.get_by_key("sms", hash_recipient("sms", OTHER))


def test_a_cursor_skips_nothing_although_the_archiver_has_used_its_numbers_again(site):
    add_records(site, "dumped")
    site.archive()
    dump = site.dump()
    add_records(site, "lost-1", "lost-2")
    site.archive()
    _, cursor = changes(site, "0")
    site.restore_archive(dump)
    add_records(site, "a", "b", "c")
    site.archive()

    def interrupt(count):
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        next(advance_change_counter(site, apply=True, examined=interrupt))
    assert site.recover() == {"changed_after": "advance_counter"}
    add_records(site, "d")
    assert changes(site, cursor)[0] == ["a", "b", "c", "d"]


@on_sqlite
def test_a_cursor_outlasts_two_restores_of_both_stores_from_one_backup(site):
    dump, snapshot = site.dump(), site.snapshot()
    for id in ("first", "second"):
        add_records(site, "lost-1", "lost-2")
        _, cursor = changes(site, "0")
        site.restore_archive(dump)
        site.restore_redis(snapshot)
        at = datetime.now(UTC)
        add_records(site, id)
        site.archive()
        assert [*advance_change_counter(site, apply=True, examined=int, restored_at=at)]
        assert changes(site, cursor)[0] == [id]
