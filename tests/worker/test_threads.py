"""The worker's threads: as many as a queue has, and none that another queue needs."""

import threading
from collections.abc import Callable, Iterator
from types import SimpleNamespace
from typing import Any

import pytest
from kombu.asynchronous import Hub

from notify.core.message import TASK
from notify.delivery.queue import ThreadPool
from tests.waiting import eventually

SMS, EMAIL = "notify.sms.normal", "notify.email.normal"


class Job:
    """Work that is under way until it is told to end, and what came of it."""

    def __init__(self) -> None:
        self.begun, self.finish = threading.Event(), threading.Event()
        self.results: list[Any] = []

    def __call__(self) -> int:
        self.begun.set()
        assert self.finish.wait(60)
        return threading.get_ident()


class Harness:
    """Two threads for each of two queues, and an event loop."""

    def __init__(self) -> None:
        self.hub = Hub()
        queues = {name: SimpleNamespace(concurrency=2) for name in (SMS, EMAIL)}
        app = SimpleNamespace(tasks={TASK: SimpleNamespace(queues=queues)})
        self.threads = ThreadPool(4, app=app)
        self.threads.register_with_event_loop(self.hub)

    def begin(self, queue: str, count: int = 1) -> list[Job]:
        jobs = [Job() for _ in range(count)]
        for job in jobs:
            self.threads.submit(queue, job, job.results.append)
        return jobs

    def until_ended(self, *jobs: Job) -> None:
        def ended() -> bool:
            self.hub.run_once()
            return all(job.results for job in jobs)

        eventually(ended, "the end of all")

    def started(self, queue: str) -> int:
        return int(self.threads.info["threads"][queue])


@pytest.fixture
def harness() -> Iterator[Harness]:
    harness = Harness()
    yield harness
    harness.threads.on_stop()
    harness.hub.close()


def test_a_queue_that_hangs_takes_no_thread_from_another(harness: Harness) -> None:
    hanging = harness.begin(SMS, 3)
    assert hanging[1].begun.wait(60)
    (other,) = harness.begin(EMAIL)
    other.finish.set()
    harness.until_ended(other)
    assert not hanging[2].begun.is_set()
    for job in hanging:
        job.finish.set()
    harness.until_ended(*hanging)


def test_where_one_thread_is_enough_there_is_one(harness: Harness) -> None:
    """It keeps its connections."""
    found = set()
    for _ in range(3):
        (job,) = harness.begin(SMS)
        job.finish.set()
        harness.until_ended(job)
        found.add(job.results[0])
    assert (len(found), harness.started(SMS)) == (1, 1)


def test_work_that_ends_its_thread_does_not(harness: Harness) -> None:
    results: list[Any] = []

    def exits() -> None:
        raise SystemExit("of a provider's class")

    harness.threads.submit(SMS, exits, results.append)
    (job,) = harness.begin(SMS)
    job.finish.set()
    harness.until_ended(job)
    assert results == [None]


def test_a_host_without_threads_to_give_is_waited_for(
    harness: Harness, monkeypatch: pytest.MonkeyPatch
) -> None:
    (first,) = harness.begin(SMS)

    def refuse(_: threading.Thread) -> None:
        raise RuntimeError("can't start new thread")

    with monkeypatch.context() as patch:
        patch.setattr(threading.Thread, "start", refuse)
        (second,) = harness.begin(SMS)
    assert harness.started(SMS) == 1
    first.finish.set()
    second.finish.set()
    harness.until_ended(first, second)
    assert first.results == second.results


def test_what_comes_when_it_has_stopped_is_not_begun(harness: Harness) -> None:
    harness.threads.on_stop()
    assert harness.begin(SMS)[0].results == [None]


@pytest.mark.parametrize("leave", [ThreadPool.flush, ThreadPool.on_stop])
def test_what_waits_for_a_thread_ends_at_once(
    harness: Harness, leave: Callable[[ThreadPool], None]
) -> None:
    """When the connection is lost, and when the worker stops; what is under way is finished."""
    jobs = harness.begin(SMS, 3)
    assert jobs[1].begun.wait(60)

    def finish() -> None:
        eventually(lambda: jobs[2].results, "the end of what waited")
        for job in jobs:
            job.finish.set()

    thread = threading.Thread(target=finish)
    thread.start()
    leave(harness.threads)
    harness.until_ended(*jobs)
    thread.join()
    assert jobs[2].results == [None]
    assert None not in jobs[0].results + jobs[1].results
