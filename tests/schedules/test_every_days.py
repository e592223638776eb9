"""``every_days``: every N days at a local time, across clock changes."""

import json
from datetime import UTC, date, datetime, time, timedelta
from itertools import islice

import pytest
from pydantic import ValidationError

from notify.config.zone_rules import load_zone
from notify.schedules.recurrence import Recurrence
from tests.schedules.commands import ok, read
from tests.schedules.reference import changes, zones
from tests.support.intake.schedule_rig import id_of, rig  # noqa: F401

FORTNIGHTLY = {"every_days": 14, "time": "09:00", "start": "2027-03-01", "zone": "Europe/Berlin"}
OPTIONS = "--every-days 14 --time 09:00 --start 2127-03-03 --zone Europe/Berlin"
ADD = f"schedule add bins sms +491701234567 --body Bins {OPTIONS}"
LONG_AGO = datetime(2000, 1, 1, tzinfo=UTC)
FAR_AHEAD = datetime(3000, 1, 1, tzinfo=UTC)


def local_times(recurrence, count):
    planned = islice(recurrence.between(LONG_AGO, FAR_AHEAD), count)
    return [f"{each.astimezone(recurrence.tz):%m-%d %H:%M%z}" for each in planned]


@pytest.mark.parametrize(
    ("changed", "expected"),
    [
        ({}, ["03-01 09:00+0100", "03-15 09:00+0100", "03-29 09:00+0200"]),
        ({"start": "2027-10-18"}, ["10-18 09:00+0200", "11-01 09:00+0100", "11-15 09:00+0100"]),
        # The clock skips 02:30 on 28 March, and shows it twice on 31 October.
        (
            {"start": "2027-03-14", "time": "2:30"},
            ["03-14 02:30+0100", "03-28 03:00+0200", "04-11 02:30+0200"],
        ),
        (
            {"start": "2027-10-17", "time": time(2, 30)},
            ["10-17 02:30+0200", "10-31 02:30+0200", "11-14 02:30+0100"],
        ),
        ({"time": "00:00"}, ["03-01 00:00+0100", "03-15 00:00+0100", "03-29 00:00+0200"]),
        ({"start": "2027-03-01T09:00", "end": "2027-03-14"}, ["03-01 09:00+0100"]),
        ({"start": "2027-03-01T09:01", "end": "2027-03-15"}, ["03-15 09:00+0100"]),
        (
            {"exclude": ["2027-03-15"], "end": "2027-04-01"},
            ["03-01 09:00+0100", "03-29 09:00+0200"],
        ),
    ],
)
def test_the_local_time_stays(changed, expected):
    assert local_times(Recurrence(**FORTNIGHTLY | changed), 3) == expected


def test_every_still_counts_elapsed_time_and_points_to_every_days():
    elapsed = Recurrence(every="14d", start="2027-03-01T09:00", zone="Europe/Berlin")
    assert local_times(elapsed, 3)[2] == "03-29 10:00+0200"
    assert "every_days" in " ".join(elapsed.remarks())
    assert [*Recurrence(every="14d", zone="Asia/Tokyo").remarks()] == []


@pytest.mark.heavy
@pytest.mark.parametrize("at", ["00:00", "02:30", "23:45"])
def test_it_agrees_with_cron_around_the_clock_changes_of_every_zone(at):
    hour, minute = map(int, at.split(":"))
    for zone in zones():
        for change in changes(zone)[:2]:
            start = change.astimezone(load_zone(zone)).date() - timedelta(days=4)
            until = change + timedelta(days=5)
            daily = Recurrence(cron=f"{minute} {hour} * * *", start=start, zone=zone)
            expected = [*daily.between(LONG_AGO, until)][::2]
            rule = Recurrence(every_days=2, time=at, start=start, zone=zone)
            assert [*rule.between(LONG_AGO, until)] == expected, zone
            assert [*rule.backwards(expected[-1], change - timedelta(days=9))] == expected[-2::-1]


@pytest.mark.parametrize(
    ("changed", "expected"),
    [
        ({"time": None}, "time: must be given with every_days"),
        ({"start": None}, "start: must be given with every_days"),
        ({"zone": None, "start": "2027-03-01T00:00Z"}, "zone: must be given with every_days"),
        ({"every_days": None, "every": "14d"}, "time: applies only to every_days"),
        ({"cron": "0 9 * * *"}, "exactly one of them"),
        ({"every_days": 0}, "greater than or equal to 1"),
        ({"every_days": 367}, "less than or equal to 366"),
        ({"every_days": True}, "every_days"),
        *(({"time": bad}, "time of day") for bad in ("24:00", "9", "9am", "09:00:30", "09:00Z", 9)),
    ],
)
def test_an_incomplete_or_invalid_rule_is_refused(changed, expected):
    with pytest.raises(ValidationError, match=expected):
        Recurrence(**FORTNIGHTLY | changed)


@pytest.mark.redis
def test_the_commands_add_preview_and_edit_it(shell, schedules):
    def upcoming(what):
        return [row["next"][:16].replace("T", " ") for row in read(shell, f"{what} -n 3")]

    mondays = ["2127-03-03 09:00", "2127-03-17 09:00", "2127-03-31 09:00"]
    assert upcoming(f"schedule preview {OPTIONS}") == mondays
    assert "every 14 days at 09:00, in Europe/Berlin" in ok(shell, ADD).out
    assert upcoming("schedule preview bins") == mondays

    ok(shell, "schedule edit bins --zone America/New_York")
    assert upcoming("schedule preview bins") == mondays
    ok(shell, "schedule edit bins --every-days 7")
    assert upcoming("schedule preview bins")[1] == "2127-03-10 09:00"
    ok(shell, "schedule edit bins --cron '0 8 * * *'")
    assert schedules.get("bins").schedule.time is None
    ok(shell, "schedule edit bins --every-days 14 --time 9:00")
    assert upcoming("schedule preview bins") == mondays


@pytest.mark.redis
def test_a_file_and_python_define_the_same_schedule(shell, schedules, tmp_path):
    (tmp_path / "config/schedules/a.toml").write_text(
        '[bins]\nevery_days = 14\ntime = 09:00:00\nstart = 2027-03-01\nzone = "Europe/Berlin"\n'
        'channel = "sms"\nrecipient = "+491701234567"\nbody = "Bins"\n'
    )
    assert shell("schedule apply --yes").code == 0
    content = {"channel": "sms", "recipient": "+491701234567", "body": "Bins"}
    added = schedules.add("python", FORTNIGHTLY | content | {"start": date(2027, 3, 1)})
    assert schedules.get("bins").schedule.times() == added.times()
    assert added.describe().startswith("every 14 days at 09:00, in Europe/Berlin, from 2027-03-01")


@pytest.mark.redis
def test_a_beat_fires_it_once_and_plans_the_next(rig):  # noqa: F811
    planned = datetime.now(UTC).replace(second=0, microsecond=0) - timedelta(minutes=5)
    rule = {"time": f"{planned:%H:%M}", "start": planned.date() - timedelta(days=28), "zone": "UTC"}
    rig.put("bins", every=None, every_days=14, **rule)
    assert rig.tick() == [id_of("bins", planned)]
    assert rig.tick() == []
    assert rig.schedules.get("bins").next_at == planned + timedelta(days=14)


@pytest.mark.redis
def test_the_stored_form_has_no_rule_that_an_earlier_beat_could_follow(shell, schedules):
    """Earlier beats need one of cron, every and at, and quarantine a schedule without."""
    ok(shell, ADD)
    ok(shell, "schedule add old sms +491701234567 --body Bins --every 14d")
    new, old = (
        json.loads(json.loads(schedules.get(name).definition)["kwargs"]["schedule"])
        for name in ("bins", "old")
    )
    assert new.keys().isdisjoint(("cron", "every", "at"))
    assert old.keys().isdisjoint(("every_days", "time", "language"))
