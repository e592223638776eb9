"""Redis goes back to a snapshot, alone or with RabbitMQ; and ``recover`` where nothing is lost."""

import sqlite3
from contextlib import closing
from datetime import UTC, datetime
from unittest.mock import patch

import pytest
from sqlalchemy import select

from notify import Notification
from notify.archiver.changes import record_checkpoint
from notify.config.platform import sqlite_file
from notify.core.kinds import Kind
from notify.core.message import Envelope
from notify.local.servers.ports import choose
from notify.stores.archive.meta import read_meta
from notify.stores.archive.records.usage import has_uncounted
from notify.stores.archive.schema import ACTIONS, METADATA
from tests.maintenance.recovery.losing_site import running_site, site
from tests.support.deployment import sms
from tests.support.waiting import eventually
from tests.support.workflows.digests import send_item, until_all_listed, write_digest
from tests.support.workflows.kind_rows import ROWS
from tests.support.workflows.people_site import Someone
from tests.support.workflows.waiting_places import make_due

__all__ = ["running_site", "site"]
pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.promise]

REQUESTS = (Kind.PLAIN, Kind.RUN, Kind.BROADCAST, Kind.EVENT)


def sent(site, state="sent", kinds=REQUESTS):
    families = [ROWS[kind](site, state) for kind in kinds]
    for each in families:
        each.send()
    return families


def everything(site):
    keys = site.losses.contents()
    eventually(lambda: not has_uncounted(read_meta(site.stores.database)), "the usage's sums", 60)
    with site.stores.database.reading() as connection:
        tables = (each for each in METADATA.sorted_tables if each is not ACTIONS)
        rows = {each.name: connection.execute(select(each)).all() for each in tables}
    return keys, rows, [*map(site.deployment.depth, site.losses.queues)]


def test_a_healthy_site_with_a_backlog_is_not_changed(site):
    site.start_worker()
    waiting = sent(site, "waiting", ROWS)
    for each in (*waiting, *sent(site, "failed"), *sent(site)):
        each.settle()
    site.losses.stop_workers()
    queued = sent(site)
    assert site.losses.recreate() == ""
    before = everything(site)
    done = site.deployment.cli("recover", "--yes")
    assert (done.returncode, done.stdout) == (0, "The stores agree; there is nothing to recover.\n")
    assert everything(site) == before
    site.start_worker()
    for each in queued:
        each.settle()
    waiting[-1].cancel_by_id()  # the callback, which a later recovery would publish again


@pytest.mark.parametrize(
    ("variable", "url", "name"),
    [
        ("NOTIFY_REDIS_URL", "redis://127.0.0.1:{}", "Redis"),
        ("NOTIFY_MANAGEMENT_URL", "http://127.0.0.1:{}", "management"),
        ("NOTIFY_ARCHIVE_URL", "postgresql://notify@127.0.0.1:{}/notify", "archive"),
    ],
)
def test_an_unreachable_store_is_named_and_nothing_changes(site, variable, url, name):
    sent(site)
    before = everything(site)
    with patch.dict(site.deployment.environ, {variable: url.format(choose(["a"])["a"])}):
        done = site.deployment.cli("recover", "--lost-before=now", "--redis-restored", "--yes")
    assert (done.returncode, done.stdout) == (4, "") and name in done.stderr
    assert everything(site) == before


@pytest.mark.parametrize(("time", "cause"), [("2999-01-01", "future"), ("soon", "must be like")])
def test_a_wrong_time_is_refused(site, time, cause):
    done = site.deployment.cli("recover", "--lost-before", time, "--yes")
    assert done.returncode == 2 and cause in done.stderr


def test_a_new_delay_queue_is_no_loss(deploy):
    deployment = deploy()
    deployment.environ["NOTIFY_BROKER_RETRY_DELAYS"] = "1,2,4,8"
    assert deployment.cli("queues", "declare").stderr == ""
    assert deployment.depth("notify.delay.normal.8s") == 0
    assert "nothing to recover" in deployment.cli("recover").stdout


@pytest.mark.parametrize("empty", [False, True])
def test_what_was_sent_since_the_snapshot_is_not_sent_again(site, empty):
    earlier = sent(site)
    snapshot = site.losses.snapshot()
    later, (failed,) = sent(site), sent(site, "failed", [Kind.PLAIN])
    site.start_worker()
    for each in (*earlier, *later, failed):
        each.settle()
    site.losses.restore({} if empty else snapshot)

    for options in ((), ("--yes",)):
        found = site.losses.recover(*options)
        ids = [id for each in (*earlier, *later, failed) for id in (each.id, each.leaf)]
        assert {found[id] for id in ids} == {"restore_result"}
    assert site.losses.recover("--yes") == {}
    failed.recover()
    site.start_worker()
    for each in (*earlier, *later, failed):
        each.send()
        assert each.response["duplicate"]
    plain = {"channel": "email", "recipient": later[0].recipient, "subject": "A", "body": "B"}
    site.client.send(Notification(id=later[0].id, **plain))
    failed.command("dead", "replay", failed.id, "--yes")
    site.until_archived(failed.id, "sent")
    site.losses.drain("person", "email", "webhook")
    for each in (*earlier, *later, failed):
        assert (each.arrivals(), each.status(each.id)["needs_attention"]) == (1, False)
    assert not site.stores.dead_letters.get(later[0].id)


@pytest.mark.one_redis
def test_what_a_restored_host_shows_as_waiting_is_unknown_and_no_repeat_sends_it(site):
    site.start_worker()
    for each in (waiting := sent(site, "waiting")):
        each.settle()
        each.respond("sent")
    site.losses.stop_workers()
    queued = sent(site)
    snapshot = site.losses.snapshot()
    site.losses.recreate(*site.losses.queues)
    site.losses.restore(snapshot)
    ids = *(each.leaf for each in waiting), *(each.id for each in queued)
    expected = dict.fromkeys(ids, "end_unknown") | {"changed_after": "advance_counter"}
    lost = [e.record.id for _, page in site.ledger.unsent() for e in page if e.record.is_lost]
    assert site.losses.recover("--yes") == expected | dict.fromkeys(lost, "end_unknown")
    assert "revocations" in site.losses.report["notes"][-1]

    site.start_worker()
    for each in (*waiting, *queued):
        each.send()
        assert each.response["state"] == ("unknown" if each.id in ids else "routed")
    for each in queued:
        assert each.letter(each.id).letter.reason == "unknown_outcome"
    for each in (*waiting, *queued):
        assert (each.arrivals(), each.status(each.id)["needs_attention"]) == (0, True)


def test_an_item_that_its_restored_digest_lacks_is_lost_and_can_join_again(site):
    who, workflow = site.someone(), write_digest(site, 'wait = "2h"')
    site.start_worker()
    site.until_archived(first := send_item(site, who, workflow, 1), "routed")
    digest = site.stores.digests.membership(first).digest.id
    site.until_archived(digest, "waiting")
    snapshot = site.losses.snapshot()
    site.until_archived(send_item(site, who, workflow, 2, id=who.run), "routed")
    site.losses.restore(snapshot)
    assert site.losses.recover("--redis-restored", "--yes") == {who.run: "end_lost"}

    site.start_worker()
    site.until_state(send_item(site, who, workflow, 2, id=who.run), "routed")
    make_due(site, digest)
    site.deployment.cli("retry", "--yes")
    until_all_listed(site, who, [1, 2])


def test_a_restored_digest_that_was_sent_takes_no_item_and_is_dropped(site):
    who, workflow = site.someone(), write_digest(site, 'wait = "8s"')
    site.start_worker()
    first = send_item(site, who, workflow, 1)
    eventually(lambda: site.stores.digests.membership(first), "its digest")
    site.losses.stop_workers()  # The digest stays open, however long the snapshot waits.
    digest, snapshot = site.stores.digests.membership(first).digest.id, site.losses.snapshot()
    assert not site.stores.digests.get(digest).closed_at
    site.start_worker()
    site.until_archived(f"{digest}:email", "sent")
    site.losses.restore(snapshot, marked=False)
    eventually(lambda: site.stores.digests.get(digest).closed_at, "the archiver's restore")
    eventually(lambda: not site.ledger.restore.state().waiting, "the end of the hold")

    site.start_worker()
    second = send_item(site, who, workflow, 2)
    joined = eventually(lambda: site.stores.digests.membership(second), "its digest")
    make_due(site, joined.digest.id)
    until_all_listed(site, who, [1, 2])
    assert joined.digest.id != digest


@pytest.mark.one_redis
def test_an_urgent_notification_from_before_a_loss_waits_for_its_cancellation(site):
    older, newer = (sms(recipient=Someone().sms, priority="urgent") for _ in range(2))
    assert site.deployment.cli("cancel", older.id, "--yes").returncode == 0
    (keys,) = site.losses.snapshot().values()
    site.start_worker("urgent")
    site.archiver.stop()
    site.stores.redis.client.delete(*keys)
    try:
        site.deployment.publish_raw(Envelope(notification=older, first_queued=older.created_at))
        site.client.send(newer.evolve(created_at=datetime.now(UTC)))
        site.deployment.until_sent(newer.id)
    finally:
        site.archiver = site.deployment.archiver()
    eventually(lambda: not site.ledger.restore.state().waiting, "the restore")
    site.deployment.cli("retry", "--yes")
    site.until_archived(older.id, "cancelled")
    assert not site.accepted(older.recipient)


def test_the_options_for_a_whole_host_are_refused_while_workers_run(site):
    site.deployment.worker()
    done = site.deployment.cli("recover", "--lost-before=now", "--redis-restored", "--yes")
    assert done.returncode == 2 and "workers are running" in done.stderr


def test_what_a_recovery_has_said_outlasts_a_later_loss_of_redis(site):
    site.deployment.worker("person")
    plain, run = made = sent(site, kinds=[Kind.PLAIN, Kind.RUN])
    site.until_archived(run.id, "routed")
    site.ledger.mark_loss(site.ledger.partitions.all)
    site.losses.lose_and_recover()
    site.losses.restore({})
    site.losses.recover("--yes")
    for each in made:
        each.send()
    assert [each.response["state"] for each in made] == ["unknown", "routed"]
    site.start_worker()
    assert (plain.letter(plain.id).letter.reason, plain.arrivals()) == ("unknown_outcome", 0)


def test_a_restored_archive_learns_what_was_retried_or_replayed_since(site):
    site.start_worker()
    failed, _ = made = [*sent(site, "failed", [Kind.PLAIN]), *sent(site, "waiting", [Kind.PLAIN])]
    for each in made:
        each.settle()
        each.recover()
    path = sqlite_file(site.settings.archive.url)
    with closing(sqlite3.connect(path)) as live, closing(sqlite3.connect(":memory:")) as dump:
        live.backup(dump)
        failed.command("dead", "replay", failed.id, "--yes")
        failed.command("retry", "--yes")
        for each in made:
            site.until_archived(each.id, "sent")
        for each in (later := sent(site)):
            each.settle()
        site.losses.snapshot()  # waits for the archiver
        site.archiver.stop()
        record_checkpoint(site.stores.change_sync, site.stores.database)
        dump.backup(live)
    found = site.losses.recover("--yes")
    site.archiver = site.deployment.archiver()
    for each in made:
        site.forget(each.id)
        assert (found[each.id], each.status(each.id)["state"]) == ("copy_result", "sent")
    assert failed.letter(failed.id).state == "replayed"
    site.deployment.cli("dead", "replay", failed.id, "--yes")
    assert site.ledger.record(failed.id) is None

    site.losses.restore({})
    site.losses.recover("--yes")
    site.start_worker()
    assert site.shop.call("GET", "notifications").status_code == 200
    for each in later:
        each.send()
        assert each.response["duplicate"] and not each.status(each.id)["needs_attention"]
    site.losses.drain("person", "email", "webhook")
    assert [each.arrivals() for each in later] == [1] * len(later)
