"""The beat counts how often the machine's clock was set, and does not follow it ahead."""

from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from notify.runtime.telemetry.metrics import BeatMetrics
from notify.schedules.beat import scheduler as beat
from notify.schedules.beat.clock import TrustedClock
from tests.support.intake.schedule_rig import HOUR, rig

__all__ = ["rig"]


def test_each_jump_of_the_clock_is_counted_once(monkeypatch):
    now = SimpleNamespace(wall=1000.0, steady=0.0)
    clocks = SimpleNamespace(time=lambda: now.wall, monotonic=lambda: now.steady)
    monkeypatch.setattr(beat, "time", clocks)
    metrics = BeatMetrics()
    scheduler = SimpleNamespace(_metrics=metrics, _skewed=False, _clock_offset=1000.0)
    counted = []
    for jump in (0, 0.5, 30, 0, -30):
        now.wall, now.steady = now.wall + 5 + jump, now.steady + 5
        beat.Scheduler._compare_clocks(scheduler, now.wall)
        counted.append(metrics.registry.get_sample_value("notify_beat_clock_steps_total"))
    assert counted == [0, 0, 1, 1, 2]


@pytest.mark.parametrize(
    "readings",
    [
        # The seconds passed, the errors of the host's and of Redis's clock, and the result.
        [(0, 5, 0, 0), (1, -500, 0, 0), (2, 0, 0, 0)],
        [(0, 7200, 0, 7200), (5000, 7200, 0, 7200), (5001, 0, 0, 0)],
        [(0, 0, 0, 0), (1, 7200, 7200, 7200), (900, 7200, 7200, 7200), (901, 7200, 7200, 0)],
        [(0, 0, 0, 0), (1, 7200, 7200, 7200), (2, 0, 0, 0)],
    ],
    ids=["corrected", "ahead of Redis", "both jump", "both jump back"],
)
def test_how_much_of_the_hosts_time_is_ignored(readings):
    clock = TrustedClock()
    for at, host, redis, ignored in readings:
        assert clock.ahead(wall=at + host, redis=at + redis, steady=at) == ignored


@pytest.mark.redis
def test_a_beat_that_is_a_day_ahead_neither_fires_nor_expires_the_future(rig, monkeypatch):
    now = datetime.now(UTC)
    for name, hours in (("due", 0), ("soon", 1), ("tomorrow", 24)):
        rig.put(name, origin="once", at=now + hours * HOUR)
    ahead = SimpleNamespace(now=lambda zone: datetime.now(zone) + 24 * HOUR)
    monkeypatch.setattr(beat, "datetime", ahead)
    assert rig.tick() == ["due"]
    assert [each.next_at for each in rig.schedules.entries()] == [now + HOUR, now + 24 * HOUR]
