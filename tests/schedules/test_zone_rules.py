"""An update of the time zone database, while schedules are stored."""

import copy
import json
import shutil
from datetime import UTC, datetime, timedelta

import pytest
import tzdata

from notify.config import zone_rules
from notify.config.zonenames import zone
from notify.core.notification import Notification
from notify.errors import IdReused
from notify.maintenance.doctor import host
from tests.support.intake.schedule_rig import HOUR, PHONE, id_of, rig
from tests.support.intake.zone_rules import ZONE, install_rules

__all__ = ["install_rules", "rig"]

pytestmark = [pytest.mark.redis, pytest.mark.essential]
DAY = 24 * HOUR


def local(instant):
    return instant.astimezone(zone(ZONE)).replace(tzinfo=None)


def daily(rule, instant):
    at = local(instant)
    timing = {
        "cron": {"cron": f"{at.minute} {at.hour} * * *"},
        "every_days": {"every_days": 1, "time": f"{at:%H:%M}", "start": "2020-01-01"},
    }[rule]
    return {"zone": ZONE, "every": None, "misfire": {"grace": "6h"}} | timing


@pytest.mark.parametrize(("version", "is_used"), [("2020a", False), ("?", False), ("2999a", True)])
def test_the_newer_rules_are_used_and_named(rig, install_rules, version, is_used):
    install_rules("3", version)
    summer = datetime(2024, 7, 1, tzinfo=copy.deepcopy(zone(ZONE)))
    assert summer.utcoffset() == (3 if is_used else -7) * HOUR
    assert zone("Europe/Berlin").key == "Europe/Berlin"
    found = {each.check.name: each.message for each in host.check(rig.schedules.settings)}
    assert (version if is_used else tzdata.IANA_VERSION) in found["time-zones"]


def test_a_running_process_follows_files_that_are_replaced(install_rules, monkeypatch):
    monkeypatch.setattr(zone_rules, "_LOOK_EVERY", 1e-9)
    update, system = install_rules("-7"), install_rules("-8")
    assert datetime.now(zone(ZONE)).utcoffset() == -8 * HOUR
    shutil.copytree(update, system, dirs_exist_ok=True)
    assert datetime.now(zone(ZONE)).utcoffset() == -7 * HOUR


@pytest.mark.parametrize("rule", ["cron", "every_days"])
def test_an_occurrence_that_moves_forward_fires_at_its_local_time(rig, install_rules, rule):
    install_rules("-8")
    planned = rig.put("rent", **daily(rule, datetime.now(UTC) + HOUR))
    assert rig.tick() == []
    install_rules("-7")
    assert rig.tick() + rig.tick() == [id_of("rent", planned - HOUR)]


@pytest.mark.parametrize("rule", ["cron", "every_days"])
@pytest.mark.parametrize("offset", ["-6", "-7:30", "-8", "-10"])
def test_an_occurrence_that_has_fired_does_not_fire_again(rig, install_rules, rule, offset):
    install_rules("-7")
    fired = local(rig.put("rent", since=3 * HOUR, **daily(rule, datetime.now(UTC) - 2 * HOUR)))
    assert len(rig.tick()) == 1
    install_rules(offset)
    for _ in range(2):
        rig.due("rent")
        assert rig.tick() == []
    entry = rig.schedules.get("rent")
    assert (local(entry.next_at), entry.score) == (fired + DAY, entry.next_at.timestamp())


def test_the_upgrade_from_the_systems_older_rules_repeats_nothing(rig, install_rules):
    install_rules("-6")
    rig.put("rent", since=4 * HOUR, **daily("cron", datetime.now(UTC) - 3 * HOUR))
    assert len(rig.tick()) == 1
    meta = json.loads(rig.schedules.get("rent").meta)
    del meta["offset"]
    rig.schedules.redis.hset(f"{rig.schedules.prefix}rent", "meta", json.dumps(meta))
    install_rules("-6", "2020a")
    assert rig.tick() + rig.tick() == []


def test_an_hourly_schedule_leaves_no_gap_and_a_paused_one_stays_paused(rig, install_rules):
    install_rules("-7")
    planned = rig.put("hourly", cron=f"{datetime.now(UTC).minute} * * * *", zone=ZONE)
    rig.put("paused", paused=True, **daily("cron", planned))
    assert len(rig.tick()) == 1
    install_rules("-8")
    rig.tick()
    assert rig.schedules.get("hourly").next_at == planned + HOUR
    assert rig.schedules.get("paused").state == "paused"


@pytest.mark.parametrize("offset", ["-6", "-8"])
@pytest.mark.parametrize("time", ["00:00", "23:30"])
def test_the_first_and_the_last_day_stay(rig, install_rules, offset, time):
    install_rules("-7")
    days = {"start": "2099-03-02", "end": "2099-03-16"}
    rig.put("bins", every=None, every_days=14, time=time, zone=ZONE, **days)
    install_rules(offset)
    now = datetime.now(UTC)
    planned = rig.schedules.get("bins").schedule.between(now, now + timedelta(days=40_000))
    assert [f"{local(each):%F %R}" for each in planned] == [f"{d} {time}" for d in days.values()]


@pytest.mark.parametrize("offset", ["-6", "-8"])
def test_a_send_at_keeps_its_instant_and_its_repeat_is_a_duplicate(rig, install_rules, offset):
    install_rules("-7")
    instant = datetime.now(UTC).replace(microsecond=0) + 30 * DAY
    text = Notification(channel="sms", recipient=PHONE, body="Hello", expires_at=instant + DAY)
    at = local(instant)
    rig.schedules.send_at(text, at, zone=ZONE)
    with pytest.raises(IdReused):
        rig.schedules.send_at(text, at + HOUR, zone=ZONE)
    install_rules(offset)
    rig.tick()
    rig.schedules.send_at(text, at, zone=ZONE)
    assert rig.schedules.get(text.id).score == instant.timestamp()
    with pytest.raises(IdReused):
        rig.schedules.send_at(text, at + 2 * HOUR, zone=ZONE)
