"""When a broadcast's deliveries give way to normal notifications. The clocks are simulated."""

import pytest

from notify.core.notification import Notification
from notify.worker.pacing import BURST, HEAD_START, LONGEST_WAIT, RECENT, BroadcastPacing

VIA = {"due": "2027-03-01T09:00:00+00:00"}


def sms(priority, **fields):
    return Notification(
        channel="sms", recipient="+491701234567", body="x", priority=priority, **fields
    )


class Process:
    """Uses all of its CPU time until ``busy_until``, and none afterwards."""

    def __init__(self, busy_until=float("inf")):
        self.now, self.busy_until, self.stopping = 0.0, busy_until, False
        self.pacing = BroadcastPacing(
            self.pause, lambda: self.now, lambda: min(self.now, self.busy_until)
        )

    def pause(self, seconds):
        self.now += 0 if self.stopping else seconds
        return self.stopping

    def wait_of(self, notification):
        begun = self.now
        self.pacing.admit(notification)
        return self.now - begun


def test_a_broadcast_is_paced_only_while_normal_notifications_arrive():
    process = Process()
    assert process.wait_of(sms("bulk", via=VIA)) == 0
    process.wait_of(sms("normal"))
    assert process.wait_of(sms("bulk", via=VIA)) > 0
    process.now += RECENT
    assert process.wait_of(sms("bulk", via=VIA)) == 0


@pytest.mark.parametrize("other", [sms("normal"), sms("normal", via=VIA), sms("bulk")])
def test_nothing_else_waits(other):
    process = Process()
    process.wait_of(sms("normal"))
    assert process.wait_of(other) == 0


@pytest.mark.parametrize(("busy", "wait"), [(0, HEAD_START), (0.1, 0.1)])
def test_it_waits_until_the_process_is_idle(busy, wait):
    process = Process(busy)
    process.wait_of(sms("normal"))
    assert process.wait_of(sms("bulk", via=VIA)) == pytest.approx(wait, abs=0.005)
    assert 0 < process.wait_of(sms("bulk", via=VIA)) < 0.005


def test_it_goes_on_in_a_process_that_is_never_idle():
    process = Process()
    process.wait_of(sms("normal"))
    waits = [process.wait_of(sms("bulk", via=VIA)) for _ in range(2 * BURST)]
    assert waits == pytest.approx(2 * [LONGEST_WAIT, *[0] * (BURST - 1)], abs=0.005)


def test_a_stopping_worker_holds_nothing_back():
    process = Process()
    process.wait_of(sms("normal"))
    process.stopping = True
    assert process.wait_of(sms("bulk", via=VIA)) == 0
