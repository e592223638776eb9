"""A ``send_at`` that no export has is reported after a loss of Redis, and can be repeated."""

import json
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from unittest.mock import patch

import pytest
from sqlalchemy import select

from notify import Notification
from notify.archiver.mover import move_waiting
from notify.archiver.retention import purge
from notify.core.labels import SEQUENCE_LABEL
from notify.core.lifecycle.logged_send_at import SEND_ATS
from notify.errors import IdReused, InvalidInput
from notify.formats.recipients import hash_recipient
from notify.maintenance.recovery.evidence import gather, keep
from notify.maintenance.recovery.lost_send_ats import end_lost_send_ats
from notify.operations.cancelling.by_selector import CancelRequest, cancel
from notify.schedules.files import copy_path
from notify.schedules.storage.send_at_log import MAX_LOG
from notify.stores.archive.schema import CHANGE_LOG
from notify.stores.ledger import Ledger
from notify.stores.losses.snapshots import snapshot_mark
from tests.maintenance.recovery.backed_up_site import schedules, site
from tests.support.archive.databases import on_sqlite
from tests.support.directory.erasing import NUMBER
from tests.support.intake.schedule_rig import HOUR, PHONE, rig

__all__ = ["rig", "schedules", "site"]
pytestmark = pytest.mark.broker
LATER = datetime.now(UTC).replace(microsecond=0) + 24 * HOUR


@pytest.fixture(autouse=True)
def own_state_directory(tmp_path, monkeypatch):
    """With PostgreSQL, the copy of the schedules would otherwise be the user's own."""
    monkeypatch.setenv("STATE_DIRECTORY", str(tmp_path))


def sms(id, **fields):
    return Notification(**{"channel": "sms", "recipient": PHONE, "body": "Hello"} | fields, id=id)


def accepted_earlier(schedules, id, at):
    """Stores a ``send_at`` as a request of five hours ago would have."""
    then = datetime.now(UTC) - 5 * HOUR
    values = {"channel": "sms", "recipient": PHONE, "body": "Hello", "at": at}
    schedules.put_once(schedules.read_once(id, values, None, then), then)
    return then


def logged(site):
    """The archive's rows about waiting ``send_at``s, as text."""
    site.archive()
    columns = CHANGE_LOG.c
    with site.database.reading() as connection:
        query = select(columns.fields).where(columns.subject.startswith(SEND_ATS))
        return [*connection.scalars(query)]


def lose_redis(site, snapshot=None):
    move_waiting(site.stream, site.database)
    site.archive()
    site.restore_redis(snapshot or {})


def recover(site):
    return {name: action for name, action in site.recover().items() if action != "restore_fact"}


def status(site, id):
    return json.loads(site.run("status", id, "--json").out)


def cancel_by(site, schedules, kind, value):
    cancel(site, schedules, CancelRequest(kind=kind, value=value), dry_run=False, search=False)


def purge_archive(site, now=None):
    purge(site.dead_letters, site.settings.archive, now or datetime.now(UTC), lambda: False)


@pytest.mark.promise
@pytest.mark.parametrize("emptied", [False, True])
def test_what_no_export_has_ends_as_lost_or_as_unknown_if_it_was_due(site, rig, emptied):
    schedules = rig.schedules
    schedules.send_at(sms("in-snapshot"), LATER)
    site.archive()
    snapshot = {} if emptied else site.snapshot()
    schedules.send_at(sms("exported"), LATER)
    site.cli("schedule export")
    accepted_earlier(schedules, "queued", datetime.now(UTC) - HOUR / 2)
    assert rig.tick() == ["queued"]
    accepted_earlier(schedules, "due", datetime.now(UTC) - HOUR / 2)
    schedules.send_at(sms("later", labels={"visit": "7", "notify.incident": "i"}), LATER)
    lose_redis(site, snapshot)
    if snapshot:
        site.redis.client.hset(*snapshot_mark(site.prefix, datetime.now(UTC)))

    repairs = recover(site)

    repairs.pop("in-snapshot", None)
    assert repairs == {"exported": "restore_schedule", "later": "end_lost", "due": "end_unknown"}
    assert [status(site, id)["state"] for id in ("later", "due")] == ["failed", "unknown"]
    labels = {"notify.incident": "i", "schedule": "later", "planned": LATER.isoformat()}
    (record,) = site.records.get("later")
    assert (record.labels, record.recipient_key) == (labels, hash_recipient("sms", PHONE))
    assert sorted(json.loads(each)["id"] for each in logged(site)) == ["exported", "in-snapshot"]
    assert not site.redis.client.keys(f"{site.prefix}:{SEND_ATS}*")


@pytest.mark.promise
@on_sqlite
def test_an_old_snapshot_sends_no_step_again_whose_record_may_be_purged(site, rig):
    """Neither has a record. Only for the recent one does that show that no worker has seen it."""
    now, day = datetime.now(UTC), 24 * HOUR
    then = now - 10 * day
    for id, days in (("purged", 8), ("wanted", 6)):
        step = {"labels": {SEQUENCE_LABEL: "trial"}, "misfire": {"grace": "30d"}}
        values = step | {"channel": "sms", "recipient": PHONE, "body": "Hi", "at": now - days * day}
        rig.schedules.put_once(rig.schedules.read_once(id, values, None, then), then)
    site.archive()
    snapshot = site.snapshot()
    assert rig.tick() == ["purged", "wanted"]
    site.cli("schedule export")
    lose_redis(site, snapshot)
    site.redis.client.hset(*snapshot_mark(site.prefix, then))

    site.cli("recover --yes")

    assert rig.tick() == ["wanted"]


@pytest.mark.promise
@on_sqlite
@pytest.mark.parametrize("after_loss", [False, True])
def test_what_was_stopped_is_not_reported_as_lost(site, schedules, after_loss):
    others = {"by-recipient": {"recipient": "+491700000001"}, "erased": {"recipient": NUMBER}}
    labelled = {name: {"labels": {"visit": name}} for name in ("by-label", "lifted")}
    plain = {name: {} for name in ("by-id", "app:1", "removed", "wanted")}
    for id, fields in (others | labelled | plain).items():
        schedules.send_at(sms(id, **fields), LATER)
    site.shop.put("ada", sms=NUMBER)
    schedules.cancel("removed")
    if after_loss:
        lose_redis(site)
        site.archive()
    cancel_by(site, schedules, "id", "by-id")
    cancel_by(site, schedules, "label", "visit=by-label")
    cancel_by(site, schedules, "label", "visit=lifted")
    cancel_by(site, schedules, "application", "app")
    cancel_by(site, schedules, "recipient", hash_recipient("sms", "+491700000001"))
    site.cli("cancel --label visit=lifted --lift --yes")
    site.shop.erase("ada")
    if not after_loss:
        lose_redis(site)

    repairs = recover(site)

    cancelled = ["by-id", "by-label", "app:1", "by-recipient"]
    stopped = dict.fromkeys(cancelled if after_loss else (), "end_stopped")
    assert repairs == {"wanted": "end_lost", "lifted": "end_lost"} | stopped
    assert {status(site, id)["state"] for id in cancelled} == {"cancelled"}
    assert status(site, "lifted")["state"] == "failed"
    assert site.records.get("erased") == site.records.get("removed") == []
    assert hash_recipient("sms", NUMBER) not in str(logged(site))


@on_sqlite
def test_the_log_has_no_content_and_ends_with_the_entry(site, rig):
    schedules = rig.schedules
    for id in ("removed", "by-id"):
        schedules.send_at(sms(id, labels={"visit": "private"}), LATER)
    schedules.send_at(sms("erased", recipient=NUMBER), LATER)
    accepted_earlier(schedules, "fired", datetime.now(UTC) - HOUR / 2)
    schedules.edit("removed", {"at": LATER + HOUR})
    rows = logged(site)
    assert len(rows) == 4
    assert not any(text in str(rows) for text in ("Hello", PHONE[-7:], "private", "visit"))

    site.shop.put("ada", sms=NUMBER)
    site.shop.erase("ada")
    schedules.cancel("removed")
    cancel_by(site, schedules, "id", "by-id")
    assert rig.tick() == ["fired"]

    assert logged(site) == []
    assert SEND_ATS not in str(site.redis.client.zrange(f"{site.prefix}:consent:forgotten", 0, -1))


def test_a_restored_archive_drops_what_has_ended_since_its_backup(site, rig):
    schedules = rig.schedules
    schedules.send_at(sms("removed"), LATER)
    schedules.send_at(sms("erased", recipient=NUMBER), LATER)
    site.shop.put("ada", sms=NUMBER)
    accepted_earlier(schedules, "queued", datetime.now(UTC) - HOUR / 2)
    site.archive()
    dump = site.dump()
    schedules.cancel("removed")
    site.shop.erase("ada")
    assert rig.tick() == ["queued"]
    site.archive()
    site.restore_archive(dump)
    site.archive()

    purge_archive(site)

    assert [json.loads(each)["id"] for each in logged(site)] == ["queued"]
    assert "queued" not in recover(site)
    purge_archive(site, datetime.now(UTC) + timedelta(days=8))
    assert logged(site) == []


@on_sqlite
def test_the_log_stops_growing_without_an_archiver(site, schedules):
    log = f"{site.prefix}:consent:log"
    fill = "for n = 1, ARGV[1] do redis.call('XADD', KEYS[1], '*', 's', '') end"
    site.redis.client.eval(fill, 1, log, MAX_LOG - 1)
    for id in "ab":
        schedules.send_at(sms(id), LATER)
    assert (len(site.changes), schedules.names()) == (MAX_LOG, ["a", "b"])
    site.redis.client.delete(log)


@on_sqlite
def test_an_edit_and_a_second_use_of_an_id_are_reported_as_they_were_last(site, schedules):
    schedules.send_at(sms("again", body="First use"), LATER)
    site.cli("schedule export")
    site.archive()
    snapshot = site.snapshot()
    schedules.cancel("again")
    schedules.send_at(sms("again"), LATER)
    schedules.send_at(sms("edited"), LATER)
    schedules.edit("edited", {"at": LATER + HOUR})
    lose_redis(site, snapshot)

    assert recover(site) == {"again": "end_lost", "edited": "end_lost"}

    assert site.records.get("edited")[0].labels["planned"] == (LATER + HOUR).isoformat()
    for id in ("again", "edited"):
        with pytest.raises(IdReused):
            schedules.send_at(sms(id, body="First use"), LATER)
        schedules.send_at(sms(id), LATER)


@pytest.mark.promise
@on_sqlite
def test_a_repeat_is_as_old_as_the_first_request(site, schedules):
    requests = [sms("wanted"), sms("cancelled", labels={"visit": "7"})]
    for each in (*requests, erased := sms("erased", recipient=NUMBER)):
        schedules.send_at(each, LATER)
    site.shop.put("ada", sms=NUMBER)
    first = schedules.get("wanted").position.watermark
    lose_redis(site)
    assert set(recover(site).values()) == {"end_lost"}
    cancel_by(site, schedules, "label", "visit=7")
    site.shop.erase("ada")

    for other in ((sms("wanted", body="Other"), LATER), (sms("wanted"), LATER + HOUR)):
        with pytest.raises(IdReused):
            schedules.send_at(*other)
    with pytest.raises(IdReused):
        schedules.send_at(erased, LATER)
    for each in requests:
        schedules.send_at(each, LATER)

    assert schedules.get("wanted").position.watermark == first
    assert schedules.names() == ["cancelled", "wanted"]
    move_waiting(site.stream, site.database)
    assert [status(site, each.id)["state"] for each in requests] == ["scheduled", "cancelled"]
    assert site.records.get("cancelled")[-1].state == "cancelled"
    assert recover(site) == {} and status(site, "wanted")["state"] == "scheduled"

    lose_redis(site)
    assert recover(site) == {"wanted": "end_lost"}
    schedules.send_at(sms("wanted"), LATER)
    assert schedules.get("wanted").position.watermark == first


@on_sqlite
@pytest.mark.parametrize("way", ["python", "command"])
def test_a_repeat_is_sent_even_hours_after_its_time(site, rig, way):
    at = datetime.now(UTC).replace(microsecond=0) - 3 * HOUR
    first = accepted_earlier(rig.schedules, "late", at)
    lose_redis(site)
    # The recovery of four hours ago.
    evidence = keep(gather(site, lost_before=None, redis_restored=False))
    then = dict.fromkeys(evidence.intact_since, at - HOUR)
    evidence = replace(evidence, now=at - HOUR, intact_since=then)
    repairs = end_lost_send_ats(evidence, apply=True, examined=lambda _: None, restored=())
    assert [each.action for each in repairs] == ["end_lost"]
    site.cli("recover --yes")

    with pytest.raises(InvalidInput):
        rig.schedules.send_at(sms("never-accepted"), at)
    if way == "python":
        rig.schedules.send_at(sms("late"), at)
    else:
        site.cli(f"send sms {PHONE} --body Hello --id late --at {at.isoformat()}")

    assert rig.tick() == ["late"]
    assert rig.broker.taken[0].created_at == first


@on_sqlite
@pytest.mark.parametrize("command", ["recover --yes", "schedule apply --copy --yes"])
def test_the_copy_of_another_host_brings_back_what_has_ended_as_lost(site, schedules, command):
    schedules.send_at(sms("exported"), LATER)
    site.cli("schedule export")
    path = copy_path(site.settings)
    elsewhere = path.rename(path.with_name("elsewhere"))
    lose_redis(site)
    assert recover(site) == {"exported": "end_lost"}

    elsewhere.rename(path)
    site.cli(command)

    assert recover(site) == {}
    assert status(site, "exported")["state"] == "scheduled"


@on_sqlite
def test_a_lost_request_is_refused_alone_and_not_if_another_repeat_has_stored_it(site, schedules):
    def planned(id, body="Hello"):
        values = {"channel": "sms", "recipient": PHONE, "body": body, "at": LATER}
        return schedules.read_once(id, values, None, now), now

    for id in ("changed", "overtaken", "both"):
        schedules.send_at(sms(id), LATER)
    lose_redis(site)
    assert set(recover(site).values()) == {"end_lost"}
    now, is_lost_request, others = datetime.now(UTC), Ledger.is_lost_request, ["overtaken", "both"]

    def after_another_repeat(ledger, id, *hashes):
        if id in others:
            others.remove(id)
            schedules.put_once(*planned(id))
        return is_lost_request(ledger, id, *hashes)

    requests = planned("changed", "Hi"), planned("overtaken"), planned("both", "Hi"), planned("new")
    with patch.object(Ledger, "is_lost_request", after_another_repeat):
        errors = schedules.put_all_once(requests)

    assert [isinstance(each, IdReused) for each in errors] == [True, False, True, False]
    assert (others, schedules.names()) == ([], ["both", "new", "overtaken"])
    assert schedules.get("both").schedule.body == "Hello"
