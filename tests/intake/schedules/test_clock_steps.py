"""The beat counts how often the machine's clock was set."""

from types import SimpleNamespace

from notify.schedules import beat
from notify.telemetry.metrics import BeatMetrics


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
