"""A large urgent replay keeps the urgent queues short, and still ends if they are stuck."""

import pytest

from notify.batches.replay_pace import UrgentPace


@pytest.mark.parametrize(
    ("depth_at", "waits"),
    [
        pytest.param(lambda now: 0, [0, 0], id="empty"),
        pytest.param(lambda now: max(0, 25 - int(now)), [25, 0], id="one a second"),
        pytest.param(lambda now: max(0, 25 - int(now / 6)), [150, 0], id="ten a minute"),
        pytest.param(lambda now: 25, [10, 10], id="no worker"),
        pytest.param(lambda now: 25 + int(now), [10, 10], id="growing"),
    ],
)
def test_a_window_waits_while_the_queues_shrink(depth_at, waits):
    now, waited = 0.0, []
    pace = UrgentPace(lambda: depth_at(now), lambda: now)
    for _ in waits:
        begun = now
        while pause := pace.hold():
            now += pause
        waited.append(round(now - begun))
    assert waited == waits
