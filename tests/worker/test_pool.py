"""The worker's pool: each queue runs as many jobs as it may, and takes none from another queue."""

import threading
from types import SimpleNamespace

import pytest
from kombu.asynchronous import Hub

from notify.core.message import TASK
from notify.runtime.loop import Flag
from notify.worker.pool import GreenletPool
from tests.support.waiting import eventually

SMS, EMAIL = "notify.sms.normal", "notify.email.normal"


class Job:
    """Work that runs until it is told to finish, and its results."""

    def __init__(self):
        self.begun, self.finish = threading.Event(), Flag()
        self.results = []

    def __call__(self):
        self.begun.set()
        assert self.finish.wait(60)
        return "done"


class Harness:
    """A pool for two jobs in each of two queues, and Celery's loop."""

    def __init__(self):
        self.hub = Hub()
        queues = {name: SimpleNamespace(concurrency=2) for name in (SMS, EMAIL)}
        app = SimpleNamespace(tasks={TASK: SimpleNamespace(queues=queues)})
        self.pool = GreenletPool(4, app=app)
        self.pool.register_with_event_loop(self.hub)

    def begin(self, queue, count=1):
        jobs = [Job() for _ in range(count)]
        for job in jobs:
            self.pool.submit(queue, job, job.results.append)
        self.turn()
        return jobs

    def turn(self):
        """Runs Celery's loop once. A timer keeps it from polling for a whole second."""
        self.hub.call_later(0.02, int)
        self.hub.run_once()

    def until_ended(self, *jobs):
        def ended():
            self.turn()
            return all(job.results for job in jobs)

        eventually(ended, "the end of all jobs")


@pytest.fixture
def harness():
    harness = Harness()
    yield harness
    harness.pool.on_stop()
    harness.pool.loop.close()
    harness.hub.close()


def test_a_queue_that_hangs_delays_no_other(harness):
    hanging = harness.begin(SMS, 3)
    assert hanging[1].begun.wait(60)
    (other,) = harness.begin(EMAIL)
    other.finish.set()
    harness.until_ended(other)
    assert not hanging[2].begun.is_set()
    for job in hanging:
        job.finish.set()
    harness.until_ended(*hanging)


def test_work_that_exits_does_not_end_the_loop(harness):
    results = []

    def exits():
        raise SystemExit("of a provider's class")

    harness.pool.submit(SMS, exits, results.append)
    (job,) = harness.begin(SMS)
    job.finish.set()
    harness.until_ended(job)
    assert (results, job.results) == ([None], ["done"])


def test_nothing_begins_after_the_stop(harness):
    harness.pool.on_stop()
    assert harness.begin(SMS)[0].results == [None]


def test_waiting_jobs_still_run_at_a_stop(harness):
    jobs = harness.begin(SMS, 3)
    harness.pool.close()
    harness.pool.flush()
    for job in jobs:
        job.finish.set()
    harness.pool.on_stop()
    assert [job.results for job in jobs] == [["done"]] * 3


def test_a_lost_connection_ends_waiting_jobs_at_once_and_running_ones_finish(harness):
    jobs = harness.begin(SMS, 3)
    assert jobs[1].begun.wait(60)

    def finish():
        eventually(lambda: jobs[2].results, "the end of the waiting job")
        for job in jobs:
            job.finish.set()

    thread = threading.Thread(target=finish)
    thread.start()
    harness.pool.flush()
    harness.until_ended(*jobs)
    thread.join()
    assert [job.results for job in jobs] == [["done"], ["done"], [None]]
