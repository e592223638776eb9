"""When a worker must end: the verdict as a table."""

import threading
from types import SimpleNamespace
from typing import Any

import pytest

from notify.errors import BrokerBlocked, BrokerUnavailable, NotifyError, Unconfirmed, Unroutable
from notify.runtime.telemetry.jobs import Jobs
from notify.worker.watchdog import Liveness, Watchdog, fault

pytestmark = pytest.mark.essential


@pytest.mark.parametrize(
    ("liveness", "reason"),
    [
        (Liveness(), ""),
        (Liveness(overdue=2.9, silence=29.0, idle=14.0), ""),
        (Liveness(overdue=3.1), "send is stuck past its deadline"),
        (Liveness(silence=31.0), "no probe came back through the consuming channel"),
        (Liveness(idle=16.0), "messages are ready and none is taken"),
        (Liveness(overdue=3.1, idle=16.0), "send is stuck past its deadline"),
    ],
)
def test_fault(liveness: Liveness, reason: str) -> None:
    assert fault(liveness) == reason


class Scene:
    """A worker as the watch sees it, with a clock that a test moves."""

    def __init__(self) -> None:
        self.now = 1000.0
        self.error: NotifyError | None = None
        self.ready: int | None = 0
        self.reconnects = 0
        self.pipeline = SimpleNamespace(providers=SimpleNamespace(sending={}), name="sms")
        self.probe = SimpleNamespace(
            queue="probe", returned=self.now, send=lambda: self.error, reconnect=self._reconnect
        )
        self.pause = SimpleNamespace(reason="")
        self.queue = queue = SimpleNamespace(
            name="notify.sms.normal",
            concurrency=2,
            handling=0,
            taken=0,
            pipeline=self.pipeline,
            pause=self.pause,
        )
        # Another queue of the same worker, in which there is nothing to do.
        idle = SimpleNamespace(providers=SimpleNamespace(sending={}))
        other = SimpleNamespace(
            name="notify.email.normal",
            concurrency=2,
            handling=0,
            taken=0,
            pipeline=idle,
            pause=self.pause,
        )
        queues: Any = [queue, other]
        depth: Any = SimpleNamespace(ready=lambda name: self.ready if name == queue.name else 0)
        probe: Any = self.probe
        self.stopping = threading.Event()
        self.closed = threading.Event()
        self.jobs = Jobs({}, self.closed, lambda: self.now)
        self.watch = Watchdog(
            queues, depth, probe, self.stopping, self.jobs, clock=lambda: self.now
        )
        self.watch.check()

    def _reconnect(self) -> None:
        self.reconnects += 1

    def after(self, seconds: float) -> Liveness:
        self.now += seconds
        return self.watch.check()


@pytest.mark.parametrize("error", [BrokerBlocked(), BrokerUnavailable()])
def test_a_broker_at_fault_excuses_silence(error: NotifyError) -> None:
    scene = Scene()
    scene.error = error
    assert scene.after(100).silence == 0


@pytest.mark.parametrize("error", [None, Unconfirmed(), Unroutable("gone")])
def test_a_probe_that_does_not_come_back_is_silence(error: NotifyError | None) -> None:
    scene = Scene()
    scene.error = error
    assert scene.after(100).silence == 100
    scene.probe.returned = scene.now
    assert scene.after(1).silence == 1


def test_a_consumer_that_is_deaf_reconnects_before_it_is_given_up() -> None:
    scene = Scene()
    scene.after(9)
    assert scene.reconnects == 0
    scene.after(2)
    assert scene.reconnects == 1
    scene.probe.queue = "another"
    assert scene.after(5).silence == 0
    scene.error = Unconfirmed()
    scene.after(20)
    assert scene.reconnects == 1


def test_a_worker_without_connection_is_excused_only_while_the_broker_is_away() -> None:
    scene = Scene()
    scene.probe.queue = ""
    scene.ready = None
    assert scene.after(100).silence == 0
    scene.ready = 0
    assert scene.after(40).silence == 40


def test_idle_means_ready_messages_free_slots_and_nothing_taken() -> None:
    scene = Scene()
    scene.after(1)
    scene.ready = 5
    assert scene.after(20).idle == 20
    scene.queue.taken = 1
    assert scene.after(20).idle == 0
    scene.queue.handling = 2
    assert scene.after(20).idle == 0
    scene.queue.handling = 1
    assert scene.after(20).idle == 20
    scene.pause.reason = "Redis: ConnectionError"
    assert scene.after(20).idle == 0
    scene.pause.reason = ""
    assert scene.after(20).idle == 20
    scene.ready = 0
    assert scene.after(20).idle == 0


def test_a_message_in_a_queue_that_was_empty_is_noticed_at_the_third_check() -> None:
    scene = Scene()
    scene.after(2)
    scene.ready = 1
    assert [scene.after(2).idle for _ in range(4)] == [0, 0, 2, 4]


def test_the_latest_send_counts() -> None:
    scene = Scene()
    scene.pipeline.providers.sending = {"a": scene.now + 5, "b": scene.now + 1}
    assert scene.after(0).overdue == -1
    assert scene.after(4).overdue == 3


def test_a_worker_that_stops_may_take_as_long_as_its_sends() -> None:
    scene = Scene()
    scene.pipeline.providers.sending = {"a": scene.now + 60}
    scene.stopping.set()
    assert fault(scene.after(59)) == ""
    assert fault(scene.after(5)) == "send is stuck past its deadline"


def test_a_background_job_that_dies_ends_the_worker() -> None:
    scene = Scene()
    scene.jobs.start("broken", lambda _: 1 / 0)
    assert scene.closed.wait(30)
    assert fault(scene.after(1)) == "a background job died or hangs"


def test_a_background_job_that_hangs_ends_the_worker() -> None:
    scene = Scene()
    scene.error = BrokerUnavailable()
    with scene.jobs:
        scene.jobs.start("stuck", lambda _: scene.closed.wait())
        assert fault(scene.after(119)) == ""
        assert fault(scene.after(2)) == "a background job died or hangs"
