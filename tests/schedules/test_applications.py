"""Applications' schedules and people's zones in the beat, the commands and the copy."""

from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime
from threading import get_ident
from zoneinfo import ZoneInfo

import pytest
from redis.connection import AbstractConnection

from notify import People
from notify.errors import NotFound, QueueFull
from notify.intake.fairness import ALLOWANCE
from notify.schedules import applications, files
from notify.schedules.beat import housekeeping
from notify.schedules.beat.dispatch import Dispatcher
from notify.schedules.beat.firing import Firing
from notify.schedules.beat.retiming import Retimer
from notify.schedules.planning import Backlog
from notify.schedules.schedule import Schedule
from notify.schedules.storage.entry import QUARANTINED, Occurrence, new_entry
from notify.schedules.storage.entry_store import CHUNK
from notify.schedules.storage.recipient_index import application_key
from notify.stores.ledger import Cancellation
from tests.support.intake.schedule_rig import HOUR, rig

__all__ = ["rig"]
pytestmark = [pytest.mark.redis, pytest.mark.essential]

API = {"origin": "api", "priority": "bulk"}
DAY = 24 * HOUR
AT_NINE = {"zone": "person", "channel": "person", "recipient": "bo", "cron": "0 9 * * *"}


def crowd(rig, count, since=HOUR):
    """Stores so many hourly schedules of the application ``crowd``."""
    rig.put("crowd.0", since=since, **API)
    first = rig.schedules.get("crowd.0")
    others = (first.schedule.evolve(name=f"crowd.{n}") for n in range(1, count))
    rig.schedules.put(others, first.position.watermark)


def test_an_idle_poll_is_one_round_trip_that_renews_the_lock(rig, monkeypatch):
    rig.scheduler.close()
    monkeypatch.setattr(housekeeping, "_COUNT_EVERY", 3600.0)
    monkeypatch.setattr(housekeeping, "_SWEEP_SLICE", 60.0)
    rig.scheduler = rig.another()
    assert rig.tick() == rig.tick() == []
    redis, lock, sent = rig.schedules.redis, rig.scheduler.lock.name, []
    redis.persist(lock)
    send = AbstractConnection.send_packed_command

    def counted(self, command, *more, **options):
        sent.append(get_ident())
        send(self, command, *more, **options)

    monkeypatch.setattr(AbstractConnection, "send_packed_command", counted)
    rig.tick()
    assert sent.count(get_ident()) == 1
    assert redis.ttl(lock) > 0

    redis.set(lock, "another beat")
    rig.put("due")
    assert (rig.tick(), redis.ttl(lock)) == ([], -1)


def test_other_senders_overtake_a_burst(rig):
    crowd(rig, 2 * CHUNK + 1)
    rig.put("shop.own", **API)

    def store_one(notification):
        if len(rig.broker.taken) == 1:
            rig.put("zoo:later", origin="once", at=datetime.now(UTC))

    rig.broker.answer = store_one
    senders = [each.partition(":")[0] for each in rig.tick()]
    assert (senders.index("shop"), senders.index("zoo")) == (0, CHUNK + 1)
    assert len({each.labels["schedule"] for each in rig.broker.taken}) == 2 * CHUNK + 3


@pytest.mark.parametrize(("tenants", "within"), [(1, 1), (13, CHUNK + 13 * ALLOWANCE)])
def test_a_tenant_overtakes_the_bursts_of_other_tenants(rig, monkeypatch, tenants, within):
    def fire(names, _now):
        order.extend(names)
        rig.schedules.redis.zrem(
            rig.schedules.due_key, "", *(rig.schedules.prefix + n for n in names)
        )

    order, one = [], Schedule(name="zoo.own", **API, **AT_NINE | {"zone": "UTC"})
    burst = [one.evolve(name=f"shop.{n:04}", tenant=f"t{n % tenants}") for n in range(3 * CHUNK)]
    small = one.evolve(name="shop.small", tenant="small")
    rig.schedules.put([*burst, small, one], datetime.now(UTC) - DAY)
    monkeypatch.setattr(Dispatcher, "fire", staticmethod(fire))
    rig.tick()
    assert order[0] == "zoo.own" and order.index("shop.small") <= within
    assert len(order) == len({*order}) == len(burst) + 2


def test_correcting_a_template_ends_the_quarantine_of_applications_schedules(rig, settings):
    def edit_and_lead(variable):
        (folder / "template.toml").write_text(
            f'description = "x"\n[variables.{variable}]\ntype = "line"\nsample = "x"\n'
        )
        (folder / "sms.txt").write_text("Hello {{ " + variable + " }}")
        rig.schedules.redis.delete(rig.scheduler.lock.name)
        return len(rig.tick()), rig.schedules.counts()["quarantined"]

    (folder := settings.templates / "weekly").mkdir(parents=True)
    edit_and_lead("name")
    content = {"body": None, "template": "weekly", "variables": {"name": "Bo"}}
    rig.put("shop.own", **API, **content)
    rig.put("operators", **content)
    assert [*map(edit_and_lead, ("other", "other", "name"))] == [(0, 2), (0, 2), (0, 1)]
    assert rig.schedules.get("shop.own").state == "active"
    assert [each.reason for each in rig.broker.letters] == ["invalid", "invalid"]


def test_due_times_follow_the_zones_that_a_restore_brings_back(rig, settings):
    def zone_after_sweep(waiting):
        schedules.ledger.restore.waiting = waiting
        while retimer.step():
            pass
        return schedules.get("own").schedule.person_zone

    schedules, retimer = rig.schedules, Retimer(rig.schedules)
    schedules.put([Schedule(name="own", **AT_NINE)])
    assert zone_after_sweep(False) == "UTC"
    with closing(People(settings)) as people:
        people.put("bo", zone="Asia/Tokyo")
    assert [*map(zone_after_sweep, (True, False))] == ["UTC", "Asia/Tokyo"]


def test_a_scan_can_pass_over_applications_schedules_that_are_not_due(rig):
    rig.put("shop.due", **API)
    for name, values in (("shop.later", API), ("operators", {})):
        rig.put(name, since=-DAY, **values)
    (page,) = rig.schedules.scan(due_by=datetime.now(UTC))
    assert {each.name for each in page} == {"shop.due", "operators"}


def test_a_new_leader_releases_only_what_was_quarantined_as_unreadable(rig):
    schedules = rig.schedules
    for name in ("retried", "invalid"):
        rig.put(f"shop.{name}", **API)
    invalid = schedules.get("shop.invalid")
    schedules.write([replace(invalid, schedule=invalid.schedule.evolve(body=None))])
    rig.broker.answer = lambda _: QueueFull("full")
    rig.tick()
    for name in ("new", "broken"):
        rig.put(f"shop.{name}", **API)
    schedules.redis.hset(f"{schedules.prefix}shop.broken", "definition", "{")
    # An earlier release changes only the score of an entry that it cannot read.
    scores = {schedules.prefix + name: QUARANTINED for name in schedules.names()}
    schedules.redis.zadd(schedules.due_key, scores)

    schedules.redis.delete(rig.scheduler.lock.name)
    rig.broker.answer = lambda _: None
    rig.tick()
    assert {each.labels["schedule"] for each in rig.broker.taken} == {"shop.new", "shop.retried"}
    assert schedules.counts()["quarantined"] == 2


def test_the_beat_pauses_what_an_interrupted_revocation_has_left(rig):
    rig.put("shop.before", since=3 * HOUR, **API)
    rig.put("shop.after", **API)
    at = datetime.now(UTC) - 2 * HOUR
    times = {"before": at, "revoked_before": at, "kept_until": int((at + DAY).timestamp())}
    rig.schedules.ledger.cancel(Cancellation(kind="application", value="shop", **times))
    rig.tick()
    assert [each.labels["schedule"] for each in rig.broker.taken] == ["shop.after"]
    assert rig.schedules.get("shop.before").state == "paused"


def test_redis_itself_enforces_the_limit(rig):
    crowd(rig, 2)
    first = rig.schedules.get("crowd.0")
    new = [new_entry(first.schedule.evolve(name="crowd.new"), first.position)]
    written = [rig.schedules.write(new, quota=(application_key("crowd"), n)) for n in (2, 3)]
    assert written == [[False], [True]]


def test_apply_leaves_them_alone_and_the_copy_restores_them(rig, shell):
    schedules = rig.schedules
    crowd(rig, CHUNK + 2)
    schedules.put([Schedule(name="shop.own", **API, **AT_NINE, start="2035-03-01")])
    applications.pause_all(schedules, "crowd")
    assert schedules.counts()["paused"] == CHUNK + 2
    assert files.compare(schedules) == ([], [])
    before = {each.name: each for each in schedules.entries()}
    assert "shop.own" in str(shell("schedule list --origin api --state active --prefix shop."))
    shell("schedule export")

    schedules.redis.delete(*schedules.redis.keys(f"{schedules.prefix}*"))
    with pytest.raises(NotFound):
        schedules.remove("crowd.7")
    del before["crowd.7"]
    assert (files.count_lost(schedules), files.count_lost(schedules, 5)) == (len(before), 5)
    assert "and 2 more" in str(shell("schedule apply --copy --yes"))
    assert {each.name: each for each in schedules.entries()} == before
    assert [*applications.list_page(schedules, "shop", 5, None)] == [[before["shop.own"]], None]


@pytest.mark.parametrize("zone", ["Pacific/Auckland", "America/Los_Angeles", None])
@pytest.mark.parametrize("rule", [{}, {"cron": None, "every_days": 1, "time": "09:00"}])
def test_a_new_zone_moves_the_next_occurrence_and_repeats_no_day(rig, settings, zone, rule):
    schedules, days = rig.schedules, {"start": "2035-03-01", "end": "2035-03-02"}
    with closing(People(settings)) as people:
        people.put("bo", zone="Europe/Berlin")
        schedules.put(Schedule(name=name, **AT_NINE | rule, **days) for name in ("own", "paused"))
        schedules.pause("paused")
        entry = schedules.get("own")
        first = datetime(2035, 3, 1, 9, tzinfo=ZoneInfo("Europe/Berlin"))
        done = {first: Occurrence(planned=first, id="first")}
        planned = Backlog(entry.schedule, entry.position, first).plan()
        assert planned.fire == (first,)
        firing = Firing(entry=entry, schedule=entry.schedule, plan=planned, done=done)
        schedules.write([firing.advanced(entry, first)])
        rig.tick()
        people.put("bo", zone=zone)
    assert rig.tick() == []
    entry, second = schedules.get("own"), datetime(2035, 3, 2, 9, tzinfo=ZoneInfo(zone or "UTC"))
    assert (entry.score, entry.schedule.next_after(second)) == (second.timestamp(), None)
    assert schedules.get("paused").state == "paused"


def test_a_stored_schedule_above_the_limits_fires_and_is_restored(rig, shell):
    schedules = rig.schedules
    day = f"{datetime.now(UTC) + 3 * DAY:%a}"
    rig.put("old", cron="*/90 * * * *", quiet=[f"{day} 01:00-02:00"] * 169, misfire={"grace": "2h"})
    assert rig.tick()
    schedules.edit("old", {"body": "Changed"})
    shell("schedule export")
    schedules.redis.delete(*schedules.redis.keys(f"{schedules.prefix}*"))
    shell("schedule apply --copy --yes")
    assert "use every" in shell("schedule show old").out
    assert (
        "use every"
        in shell("schedule add new sms +491701234567 --body Hi --cron '*/90 * * * *'").err
    )
