"""The private copy of a batch's rows has recipients, so it must not outlive its use."""

import os
from datetime import UTC, datetime

import pytest

from notify.batches import Options
from notify.schedules.audience import run_audience
from notify.schedules.beat import scheduler
from tests.schedules.commands import ok, read
from tests.schedules.people import table
from tests.support.intake.schedule_rig import PHONE, rig

__all__ = ["rig"]
pytestmark = pytest.mark.redis

PLANNED = datetime(2027, 1, 1, tzinfo=UTC)
BATCH = "schedule-bills-20270101T000000Z"
DAY = 86400


@pytest.fixture(autouse=True)
def _sweep_at_each_tick(monkeypatch):
    monkeypatch.setattr(scheduler, "_SWEEP_SNAPSHOTS_EVERY", 0)


@pytest.fixture
def snapshot(tmp_path):
    return tmp_path / "audiences" / BATCH


@pytest.fixture
def fire(rig, shell, tmp_path):
    """Runs the batch for a moment, calls ``meanwhile``, and stops."""
    rows = table(tmp_path / "people.csv", 500)
    ok(shell, f"schedule add bills sms --body Hello --file {rows} --every 30d")
    schedule = rig.schedules.get("bills").schedule

    def fire(meanwhile=lambda: None):
        def watch(_):
            meanwhile()
            options.stop.set()

        options = Options(window=1, watch=watch)
        return run_audience(rig.schedules.settings, schedule, PLANNED, options)

    return fire


def age(path, days):
    then = path.stat().st_mtime - days * DAY
    os.utime(path, (then, then))


def test_the_beat_deletes_it_a_week_after_its_last_use(rig, fire, snapshot):
    fire()
    age(snapshot, 6)
    rig.tick()
    assert snapshot.exists()
    stopped = fire()
    age(snapshot, 6)
    rig.tick()
    assert snapshot.exists()

    age(snapshot, 2)
    rig.tick()
    assert not snapshot.exists()
    assert fire().cursor > stopped.cursor


def test_a_batch_that_runs_for_longer_keeps_it(rig, fire, snapshot):
    def a_week_passes():
        age(snapshot, 8)
        rig.tick()

    fire(a_week_passes)
    rig.tick()
    assert snapshot.exists()


def test_it_is_deleted_when_a_batch_turns_out_to_be_cancelled(shell, fire, snapshot):
    fire()
    ok(shell, f"cancel --batch {BATCH} --yes")
    assert fire().state == "cancelled"
    assert not snapshot.exists()


def test_a_request_for_personal_data_names_it(shell, fire, snapshot):
    fire()
    assert str(snapshot) in read(shell, f"privacy show {PHONE}")["files"]
