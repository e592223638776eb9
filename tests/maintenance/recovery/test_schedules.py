"""A schedule that a backup brings back fires only if it has neither fired nor been stopped."""

import json
from datetime import UTC, datetime, timedelta

import pytest

from notify.archiver.mover import move_waiting
from notify.batches import Batch
from notify.batches.store import BatchStore
from notify.maintenance.recovery.schedules import due_schedules
from notify.operations.cancelling.by_selector import CancelRequest, cancel
from notify.schedules.files import copy_path, count_lost
from notify.schedules.schedule import batch_name
from tests.maintenance.recovery.backed_up_site import schedules, site
from tests.support.archive.databases import on_sqlite
from tests.support.archive.records import sent
from tests.support.directory.erasing import EMAIL, NUMBER
from tests.support.intake.schedule_rig import HOUR, rig

__all__ = ["rig", "schedules", "site"]
pytestmark = pytest.mark.broker
STOPPED = ["by-id", "by-label", "cancelled", "erased", "removed"]


def send_at(rig, id, **values):
    rig.put(id, origin="once", at=datetime.now(UTC) - timedelta(seconds=1), **values)


def fire(rig):
    """The names of the schedules that a tick publishes."""
    for entry in rig.schedules.entries():
        if entry.state == "active":
            rig.due(entry.name)
    return sorted(id.split(":")[1] if ":" in id else id for id in rig.tick())


def stop_some_and_lose_redis(site, rig, emptied, copy):
    send_at(rig, "by-id")
    send_at(rig, "by-label", labels={"trial": "7"})
    send_at(rig, "lifted", labels={"trial": "8"})
    rig.put("removed")
    rig.put("cancelled")
    rig.put("erased", recipient=NUMBER)
    rig.put("copied", channel="email", recipient="bo@example.com", subject="Hi", cc=[EMAIL])
    site.shop.put("ada", sms=NUMBER, email=EMAIL)
    site.cli(f"schedule export {copy}")
    site.archive()
    snapshot = {} if emptied else site.snapshot()
    for kind, value in (
        ("id", "by-id"),
        ("label", "trial=7"),
        ("schedule", "cancelled"),
        ("label", "trial=8"),
    ):
        request = CancelRequest(kind=kind, value=value)
        cancel(site, rig.schedules, request, dry_run=False, search=False)
    site.cli("cancel --label trial=8 --lift --yes")
    site.cli("schedule remove removed --yes")
    site.shop.erase("ada")
    move_waiting(site.stream, site.database)
    site.archive()
    assert site.recover() == {}
    site.restore_redis(snapshot)
    if emptied and copy:
        site.cli(f"schedule apply --copy {copy} --yes")


@pytest.mark.promise
@pytest.mark.parametrize(
    ("archive_url", "emptied"),
    [("sqlite", False), ("sqlite", True), ("postgresql", False)],
    indirect=["archive_url"],
)
def test_the_beat_waits_for_the_restore_and_fires_nothing_that_was_stopped(
    site, rig, emptied, tmp_path
):
    stop_some_and_lose_redis(site, rig, emptied, tmp_path / "copy")
    assert fire(rig) == []
    assert "not restored yet" in site.run("schedule", "fire", "removed", "--yes").err
    site.cli(f"send sms {NUMBER} --body Hi --id new --at {datetime.now(UTC).isoformat()}")
    assert fire(rig) == ["new"]
    site.archive()
    assert fire(rig) == ["copied", "lifted"]
    assert not any(each.cc for each in rig.broker.taken)


@on_sqlite
@pytest.mark.parametrize(
    ("is_whole_host", "reason"), [(False, "expired"), (True, "unknown_outcome")]
)
def test_a_missed_occurrence_is_unknown_if_no_store_covers_its_time(
    site, rig, is_whole_host, reason
):
    rig.put("daily", since=3 * HOUR, cron=f"{datetime.now(UTC) - 2 * HOUR:%M %H} * * *")
    site.archive()
    snapshot = site.snapshot()
    site.shop.put("ada", sms=NUMBER)
    site.archive()
    site.restore_redis(snapshot)
    lost = f" --redis-restored --lost-before {datetime.now(UTC).isoformat()}"
    site.cli(f"recover --yes{lost * is_whole_host}")
    assert fire(rig) == []
    assert [each.reason for each in rig.broker.letters] == [reason]


@on_sqlite
@pytest.mark.parametrize("emptied", [False, True])
def test_recover_drops_what_was_stopped_and_the_export_goes_on(site, rig, emptied, tmp_path):
    stop_some_and_lose_redis(site, rig, emptied, tmp_path / "copy")
    assert sorted(each.subject for each in due_schedules(site)) == ["copied", "lifted"]
    dropped = {name for name, action in site.recover().items() if action == "drop_stopped"}
    assert dropped == {*STOPPED, "copied"}
    assert fire(rig) == ["copied", "lifted"]
    site.cli(f"schedule export {tmp_path}/copy")


@pytest.mark.promise
def test_what_has_fired_does_not_fire_again(site, rig):
    send_at(rig, "fired")
    rig.put("hourly")
    snapshot = site.snapshot()
    assert fire(rig) == ["fired", "hourly"]
    site.records.add(
        sent(e.id, created_at=e.created_at, changed_at=e.created_at) for e in rig.broker.taken
    )
    site.restore_redis(snapshot)
    send_at(rig, "reused")
    site.records.add([sent("reused", created_at=datetime.now(UTC) - 2 * HOUR)])
    planned = rig.put("many", recipient=None, python="shop:customers")
    source = {"schedule": "many", "planned": planned.isoformat()}
    BatchStore(site.database).add(Batch(name=batch_name("many", planned), source=source))

    assert site.recover() == {
        "fired": "drop_finished",
        "hourly": "advance_schedule",
        "many": "advance_schedule",
    }

    assert rig.schedules.get("many").position.running == (planned,)
    rig.schedules.remove("many")
    assert fire(rig) == ["reused"]


@on_sqlite
def test_a_schedule_that_was_added_again_replaces_the_removed_one(site, rig):
    rig.put("again", since=2 * HOUR, body="old")
    snapshot = site.snapshot()
    rig.schedules.remove("again")
    rig.put("again", body="new")
    site.cli("schedule export")
    site.archive()
    site.restore_redis(snapshot)
    site.cli("schedule apply --copy --yes")
    assert "again" not in site.recover()
    rig.tick()
    assert [each.body for each in rig.broker.taken] == ["new"]


@on_sqlite
def test_a_copy_brings_back_a_removed_schedule_only_on_request(site, rig):
    rig.put("mistake")
    site.cli("schedule export")
    rig.schedules.remove("mistake")
    assert "mistake: is left out: it was removed" in site.cli("schedule apply --copy --yes")
    assert rig.schedules.names() == []
    site.cli("schedule apply --copy --with-removed --yes")
    assert fire(rig) == ["mistake"]


@on_sqlite
def test_a_lifting_after_the_snapshot_schedules_it_again(site, rig):
    send_at(rig, "lifted", labels={"trial": "8"})
    cancel(
        site,
        rig.schedules,
        CancelRequest(kind="label", value="trial=8"),
        dry_run=False,
        search=False,
    )
    snapshot = site.snapshot()
    site.cli("cancel --label trial=8 --lift --yes")
    site.archive()
    site.restore_redis(snapshot)
    assert site.recover()["lifted"] == "restore_fact"
    assert (fire(rig), site.ledger.record("lifted")) == (["lifted"], None)


@on_sqlite
def test_a_copy_brings_back_an_edit_and_never_undoes_a_later_one(site, rig):
    rig.put("edited", body="first")
    snapshot = site.snapshot()
    site.cli("schedule edit edited --body second")
    site.cli("schedule export")
    site.restore_redis(snapshot)
    for body in ("second", "third"):
        site.cli("schedule apply --copy --yes")
        assert rig.schedules.get("edited").schedule.body == body
        site.cli("schedule edit edited --body third")


@pytest.mark.promise
@on_sqlite
def test_recover_brings_back_the_copy_without_what_was_stopped(site, rig):
    stop_some_and_lose_redis(site, rig, emptied=True, copy="")
    planned = json.loads(site.run("recover", "--json").out)["repairs"]
    due = sorted(each["subject"] for each in planned if each["action"] == "will_send")
    assert due == ["copied", "lifted"]
    restored = [name for name, action in site.recover().items() if action == "restore_schedule"]
    assert restored == ["cancelled", *due] and rig.schedules.get("cancelled").state == "paused"
    assert rig.schedules.get("by-label").state == "cancelled"
    assert fire(rig) == ["copied", "lifted"]
    assert not any(each.cc for each in rig.broker.taken)
    site.cli("schedule export")


@pytest.mark.promise
@on_sqlite
@pytest.mark.parametrize("emptied", [False, True])
def test_recover_brings_back_the_copy_without_what_has_fired(site, rig, emptied):
    rig.put("edited", since=timedelta(0), cron="0 9 29 2 *", body="first")
    snapshot = {} if emptied else site.snapshot()
    site.cli("schedule edit edited --body second")
    send_at(rig, "fired")
    rig.put("hourly")
    site.cli("schedule export")
    assert fire(rig) == ["fired", "hourly"]
    site.records.add(
        sent(e.id, created_at=e.created_at, changed_at=e.created_at) for e in rig.broker.taken
    )
    site.restore_redis(snapshot)

    assert site.recover() == {"edited": "restore_schedule", "hourly": "restore_schedule"}

    assert sorted(rig.schedules.names()) == ["edited", "hourly"]
    assert rig.schedules.get("edited").schedule.body == "second"
    assert (fire(rig), count_lost(rig.schedules)) == ([], 0)


@on_sqlite
def test_recover_leaves_the_copy_alone_on_a_healthy_site(site, rig):
    send_at(rig, "fired")
    site.cli("schedule export")
    assert fire(rig) == ["fired"]
    assert (site.recover(), rig.schedules.names()) == ({}, [])
    assert "copy" not in site.cli("recover")


@on_sqlite
@pytest.mark.parametrize(
    ("fault", "words"),
    [
        ("missing", "No copy of the schedules was found"),
        ("a folder", "it cannot be read"),
        ("cut off", "line 2"),
        ("empty", "it is empty"),
        ("no stamp", "its first line is damaged"),
        ("old", "erasures of that age are forgotten"),
    ],
)
def test_recover_says_why_it_applied_no_copy_and_ends_the_hold(site, rig, fault, words):
    rig.put("hourly")
    site.shop.put("ada", sms=NUMBER)
    site.archive()
    site.cli("schedule export")
    path = copy_path(site.settings)
    head, line = path.read_text().splitlines()
    path.unlink()
    if fault == "a folder":
        path.mkdir()
    elif fault == "cut off":
        path.write_text(f"{head}\n{line[:40]}")
    elif fault == "empty":
        path.touch()
    elif fault == "no stamp":
        path.write_text(f"xx{head}\n{line}\n")
    elif fault == "old":
        head = json.dumps(json.loads(head) | {"at": "2020-01-01T00:00:00+00:00"})
        path.write_text(f"{head}\n{line}\n")
    site.restore_redis({})
    site.ledger.restore.hold()
    assert bool(count_lost(rig.schedules)) == (fault in ("cut off", "no stamp", "old"))

    assert words in site.cli("recover --yes")
    assert (rig.schedules.names(), site.ledger.restore.state().waiting) == ([], False)


@on_sqlite
def test_a_damaged_line_costs_only_its_own_schedule(site, rig):
    for name in "abc":
        rig.put(name)
    site.cli("schedule export")
    path = copy_path(site.settings)
    path.write_bytes(path.read_bytes()[:-30])
    site.restore_redis({})
    assert count_lost(rig.schedules) == 3
    assert "--force" in site.run("schedule", "export").err
    assert sorted(site.recover().values()) == ["check_copy", *["restore_schedule"] * 2]


@on_sqlite
def test_what_an_old_copy_brings_back_is_unknown_if_its_record_would_be_purged(site, rig):
    now, day = datetime.now(UTC), 24 * HOUR
    for name, days in (("purged", 9), ("recent", 2)):
        rig.put(name, since=11 * day, origin="once", at=now - days * day)
    site.cli("schedule export")
    path = copy_path(site.settings)
    head, rest = path.read_text().split("\n", 1)
    head = json.dumps(json.loads(head) | {"at": (now - 10 * day).isoformat()})
    path.write_text(f"{head}\n{rest}")
    site.restore_redis({})
    site.recover()
    assert fire(rig) == []
    reasons = {each.id: each.reason for each in rig.broker.letters}
    assert reasons == {"purged": "unknown_outcome", "recent": "expired"}
