"""Stores are replaced by others, or are lost one after the other."""

import json
from datetime import UTC, datetime

import pytest

from notify.archiver.changes import adopt_archive, record_checkpoint
from notify.archiver.health import is_archive_restored
from notify.archiver.mover import move_waiting
from notify.archiver.restores import advance_counters
from notify.core.storage.archive_meta import (
    CHECKPOINT,
    COUNTER,
    EARLIER_ARCHIVE,
    IDENTITY,
    LAST_RECORD,
)
from notify.errors import LedgerUnavailable
from notify.formats.recipients import hash_recipient
from notify.maintenance.doctor import restore as doctor
from notify.maintenance.recovery import steps
from notify.maintenance.recovery.evidence import gather
from notify.stores import Stores, provision
from notify.stores.archive.meta import raise_meta, read_meta
from notify.stores.losses.loss_check import compare_with_archive
from notify.stores.losses.snapshots import snapshot_mark
from notify.testing.sandbox import Answer
from tests.maintenance.recovery.backed_up_site import site
from tests.support.archive.databases import on_sqlite
from tests.support.archive.dead_letters import record_sent
from tests.support.deployment import sms
from tests.support.directory.erasing import NUMBER, OTHER, record
from tests.support.rabbitmq.topology import Rabbit
from tests.support.waiting import eventually

__all__ = ["site"]
pytestmark = [pytest.mark.broker, pytest.mark.promise, pytest.mark.one_redis]


def mark(site):
    site.redis.client.hset(*snapshot_mark(site.prefix, datetime.now(UTC)))


def is_held_at_a_start(site):
    with Stores(site.settings) as fresh:
        return compare_with_archive(fresh.ledger, read_meta(site.database))


def advised(site):
    findings = doctor.check(doctor.gather(site.settings))
    return [each.check.name for each in findings if "notify recover --yes" in str(each)]


def suppressed(site):
    listed = site.cli("suppression list --reveal")
    return [each for each in (NUMBER, OTHER) if each in listed]


@pytest.mark.parametrize(
    ("archive_url", "earlier_release", "archiver"),
    [("sqlite", False, True), ("sqlite", True, False), ("postgresql", False, False)],
    indirect=["archive_url"],
)
def test_an_archive_that_comes_back_late_gives_its_oldest_opt_outs(site, earlier_release, archiver):
    empty = site.dump()
    site.cli(f"suppression add sms {NUMBER}")
    site.shop.put("ada", sms="+491701234501", language="de")
    site.archive()
    if earlier_release:
        with site.database.writing() as connection:
            connection.exec_driver_sql("DELETE FROM meta WHERE name = 'identity'")
    dump = site.dump()
    site.restore_archive(empty)
    site.restore_redis({})
    site.cli(f"suppression add sms {OTHER}")
    for name in ("ada", "bo", "cy", "di"):
        site.shop.put(name, sms="+491701234502")
    site.archive()

    site.restore_archive(dump)
    assert advised(site) == ["consent-restored", "archive-restored"]
    if archiver:
        site.archive()
        steps.restore_redis(site, lambda _: None)
        assert suppressed(site) == [NUMBER, OTHER] and not site.ledger.restore.state().waiting
    for _ in ("now", "after the next loss"):
        site.cli("recover --yes")
        ada = site.cli("person show ada --reveal --json")
        assert "+491701234502" in ada and '"de"' in ada
        assert suppressed(site) == [NUMBER, OTHER] and advised(site) == []
        site.restore_redis({})


@on_sqlite
def test_an_empty_archive_in_between_undoes_no_change(site):
    empty = site.dump()
    site.cli(f"suppression add sms {NUMBER}")
    site.archive()
    dump = site.dump()
    site.suppressions.remove("sms", NUMBER, by="eve")
    site.cli(f"suppression add sms {OTHER}")
    site.archive()
    site.restore_archive(empty)
    site.archive()
    assert not site.ledger.restore.state().waiting
    site.restore_archive(dump)
    site.cli("recover --yes")
    assert suppressed(site) == [OTHER] and not site.ledger.restore.state().waiting


def test_a_recovered_archive_has_the_results_for_a_loss_of_redis(site, deployment):
    site.archive()
    dump, worker = site.dump(), deployment.worker()
    deployment.send(sent := sms())
    deployment.until_sent(sent.id)
    worker.stop()
    move_waiting(site.stream, site.database)
    site.archive()
    site.restore_archive(dump)
    assert advised(site) == ["archive-restored"]
    assert site.recover()[sent.id] == "copy_result"
    assert sent.id in site.cli(f"find {sent.id}") and "sent" in site.cli(f"status {sent.id}")

    site.restore_redis({})
    assert advised(site) == ["restore-hold"] and is_held_at_a_start(site)
    site.cli("recover --yes")
    assert site.ledger.record(sent.id).state == "sent" and advised(site) == []


def test_a_recovered_redis_has_the_erasures_for_a_loss_of_the_archive(site):
    site.shop.put("ada", sms=NUMBER)
    site.records.add([record("private", "sms", NUMBER), record("other", "sms", OTHER)])
    site.archive()
    snapshot, dump = site.snapshot(), site.dump()
    site.shop.erase("ada")
    log, (note,) = site.cli("privacy log"), site.erasure_notes.scan()
    site.restore_redis(snapshot)
    mark(site)
    site.recover()
    (rebuilt,) = site.erasure_notes.scan()
    assert {*rebuilt.keys} == {*note.keys} - {hash_recipient("", NUMBER)}
    assert rebuilt.people == note.people

    site.restore_archive(dump)
    site.cli("recover --yes")
    found = site.records.get_many(["private", "other"])
    assert (len(found["private"]), len(found["other"]), site.cli("privacy log")) == (0, 1, log)


@on_sqlite
def test_a_whole_host_ends_as_unknown_in_any_order(site, deployment):
    deployment.sandbox.script(NUMBER, then=Answer(status=500))
    worker = deployment.worker()
    deployment.send(waiting := sms(recipient=NUMBER))
    eventually(lambda: len(site.stream), "an attempt")
    worker.stop()
    move_waiting(site.stream, site.database)
    snapshot, dump = site.snapshot(), site.dump()

    def outcome(*commands):
        for each in commands:
            site.cli(each)
        status = json.loads(site.run("status", waiting.id, "--json").out)
        assert site.records.get_many([waiting.id])[waiting.id][-1].state == status["state"]
        assert "nothing to recover" in site.cli("recover")
        site.restore_redis(snapshot)
        site.restore_archive(dump)
        return status["state"]

    mark(site)
    assert outcome("recover --yes") == "waiting"  # RabbitMQ is still the same.
    with Rabbit(deployment.vhost_url).channel() as channel:
        for queue in provision.wanted(site.settings).queues:
            channel.queue_delete(queue.name)
    mark(site)
    assert outcome("queues declare", "recover --yes") == "unknown"
    deployment.send(sms())  # The new queues are not idle, and the snapshot has no note of them.
    mark(site)
    assert outcome("recover --yes") == "unknown"
    assert outcome("queues declare", "recover --yes") == "failed"
    assert outcome("recover --yes", "recover --redis-restored --yes") == "unknown"
    site.redis.client.delete(f"{site.prefix}:queues:identities")  # as in a backup of 0.5
    assert outcome("recover --redis-restored --yes") == "unknown"
    site.restore_redis({})
    assert outcome("queues declare", "recover --yes") == "unknown"


@on_sqlite
def test_a_counter_that_a_crash_takes_back_never_reaches_the_archive(site, monkeypatch):
    site.records.add([record("first", "sms", NUMBER)])
    advance_counters(site)
    on_disk, stored = site.snapshot(), read_meta(site.database)[COUNTER]
    site.records.add([record("second", "sms", NUMBER)])
    crash = "notify.stores.ledger.partitions.wait_until_durable"
    monkeypatch.setattr(crash, lambda *_, **__: site.restore_redis(on_disk))
    advance_counters(site)
    assert read_meta(site.database)[COUNTER] == stored and not is_held_at_a_start(site)


@on_sqlite
def test_only_its_own_recovery_ends_a_hold(site):
    watch = site.ledger.restore
    site.change_sync.mark_lost()
    watch.end_wait("eve")
    mark(site)  # of a backup that was taken after that
    snapshot = site.snapshot()
    assert watch.state().waiting and watch.check()

    site.records.add([record("sent", "sms", NUMBER)])
    evidence = gather(site, lost_before=None, redis_restored=False)
    repairs = steps.recover(evidence, apply=True, examined=lambda _: None)
    next(repairs)
    site.restore_redis(snapshot)
    with pytest.raises(LedgerUnavailable, match="replaced during the recovery"):
        list(repairs)
    assert watch.check()
    site.cli("recover --yes")
    assert not watch.check()


@on_sqlite
def test_the_advice_for_a_batch_of_a_restored_host_works(site, deployment, tmp_path):
    (rows := tmp_path / "rows.csv").write_text(f"recipient,body\n{NUMBER},Hi\n{OTHER},Hi\n")
    site.cli(f"send --channel sms --file {rows} --name news")
    mark(site)
    repairs = json.loads(site.run("recover", "--lost-before=now", "--yes", "--json").out)["repairs"]
    (advice,) = (each["detail"] for each in repairs if each["action"] == "check_batch")
    listed = site.run(*advice.partition(": notify ")[2].split())
    assert (len(listed.out.splitlines()), deployment.ready(priority="bulk")) == (3, 2)


@on_sqlite
def test_a_batch_is_not_published_from_its_start_during_a_hold(site, deployment, tmp_path):
    (tmp_path / "rows.csv").write_text(f"channel,recipient,body\nsms,{NUMBER},Hello\n")
    site.cli(f"send --file {tmp_path}/rows.csv --name rows")
    site.cli("batch resume rows --from-start")
    mark(site)
    refused = site.run("batch", "resume", "rows", "--from-start")
    assert refused.code == 2 and "older than a loss of Redis" in refused.err


@pytest.mark.parametrize("earlier_release", [False, True])
def test_one_recovery_is_enough_for_an_archive_without_people(site, earlier_release):
    if earlier_release:
        raise_meta(site.database, {LAST_RECORD: 3, CHECKPOINT: 3})
    dump = site.dump()
    raise_meta(site.database, {LAST_RECORD: 5})
    record_checkpoint(site.change_sync, site.database)
    site.archive()
    identity = read_meta(site.database)[IDENTITY]
    assert (identity == EARLIER_ARCHIVE) == earlier_release

    site.restore_archive(dump)
    site.cli("recover --yes")
    site.archive()
    assert not is_held_at_a_start(site) and advised(site) == []
    # A backup is refused if this has changed.
    assert (read_meta(site.database)[IDENTITY] == identity) == earlier_release


@pytest.mark.parametrize(
    "meet",
    [lambda site: site.archive(), lambda site: adopt_archive(site.change_sync, site.database)],
    ids=["archiver", "command"],
)
def test_a_failed_first_transaction_does_not_look_like_another_archive(site, monkeypatch, meet):
    adopt = site.change_sync.adopt_archive

    def lose_the_reply(archived):
        adopt(archived)
        raise LedgerUnavailable("the reply was lost")

    with monkeypatch.context() as patched:
        patched.setattr(site.change_sync, "adopt_archive", lose_the_reply)
        with pytest.raises(LedgerUnavailable):
            meet(site)

    record_sent(site.ledger, sms("first"))
    move_waiting(site.stream, site.database)
    advance_counters(site)
    assert read_meta(site.database)[COUNTER]
    site.archive()
    assert not is_archive_restored(site)
    assert not is_held_at_a_start(site)
