"""The site's time follows Redis's, whatever happens to the host's clock."""

import pytest

from notify.core.time.clock import SiteClock


class Host:
    def __init__(self, skew):
        self.time, self.skew = 1_800_000_000.0, skew
        self.clock = SiteClock(lambda: self.time + self.skew, lambda: self.time)

    def measure(self, delay=0.002):
        def ask():
            self.time += delay
            return self.time - delay * 0.9

        self.clock.measure(ask)

    def error(self):
        return abs(self.clock.now().timestamp() - self.time)


@pytest.mark.parametrize(("skew", "tolerance"), [(0, 1e-5), (1, 0.001), (-180, 0.001)])
def test_a_slow_response_does_not_spoil_the_offset(skew, tolerance):
    host = Host(skew)
    assert host.error() == abs(skew)
    for delay in (0.002, 2.0):
        host.measure(delay)
        assert host.error() < tolerance


@pytest.mark.parametrize(("before", "after", "seconds"), [(0, 180, 1), (180, 0, 1), (180, 0, 999)])
def test_a_jump_needs_no_new_measurement(before, after, seconds):
    host = Host(before)
    host.measure()
    host.time, host.skew = host.time + seconds, after
    assert host.error() < 0.001
    host.measure()
    assert host.error() < 0.001
