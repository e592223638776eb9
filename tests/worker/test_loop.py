"""Greenlets park where a thread would block, and share locks and flags with threads."""

import logging
import os
import threading
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

from notify.runtime.loop import Batcher, Flag, Lock, Wakeup, caller_id, in_thread, on_loop
from notify.runtime.telemetry.logs import event, set_up_logging
from tests.support.looping import results, start

pytestmark = pytest.mark.essential


def test_a_blocking_call_holds_up_no_other_greenlet_and_no_other_call(loop):
    release = threading.Event()
    hanging = start(loop, *[partial(in_thread, release.wait, 60)] * 5)
    assert results(loop, on_loop, partial(in_thread, on_loop)) == [True, False]
    assert not any(each.done() for each in hanging)
    release.set()
    assert [each.result(60) for each in hanging] == [True] * 5


def test_one_thread_is_enough_for_one_call_at_a_time(loop):
    (found,) = results(loop, lambda: {in_thread(threading.get_ident) for _ in range(50)})
    assert (len(found), loop.threads.count) == (1, 1)


@pytest.mark.parametrize("error", [ValueError, SystemExit])
def test_an_error_in_the_thread_reaches_the_greenlet(loop, error):
    def fail():
        raise error("from a provider")

    with pytest.raises(error, match="from a provider"):
        results(loop, partial(in_thread, fail))
    assert results(loop, partial(in_thread, int, "7")) == [7]


def test_a_call_waits_if_the_host_has_no_more_threads(loop, monkeypatch):
    def refuse(_):
        raise RuntimeError("can't start new thread")

    def call():
        assert release.wait(60)
        return threading.get_ident()

    release = threading.Event()
    monkeypatch.setattr(threading.Thread, "start", refuse)
    first, second, _ = start(loop, partial(in_thread, call), partial(in_thread, call), release.set)
    assert first.result(60) == second.result(60)


def test_a_wait_that_timed_out_is_not_ended_again(loop):
    def wait_twice():
        first = Wakeup()
        timed_out = not first.wait(0.001)
        first.wake()
        return timed_out, in_thread(lambda: "own result")

    assert results(loop, wait_twice) == [(True, "own result")]


def test_greenlets_have_ids_of_their_own(loop):
    assert len({caller_id(), *results(loop, *[lambda: (in_thread(int), caller_id())[1]] * 3)}) == 4


def test_a_flag_wakes_greenlets_and_threads(loop):
    stopping = Flag()
    with ThreadPoolExecutor(1) as threads:
        waiting = [*start(loop, *[partial(stopping.wait, 300)] * 3)]
        waiting.append(threads.submit(stopping.wait, 300))
        assert results(loop, partial(stopping.wait, 0.001)) == [False]
        stopping.set()
        assert [each.result(60) for each in waiting] == [True] * 4


def test_a_lock_is_held_across_parking(loop):
    lock, inside = Lock(), []

    def work():
        for _ in range(20):
            with lock:
                inside.append(caller_id())
                in_thread(os.sched_yield)
                assert inside.pop() == caller_id()
                assert not inside

    with ThreadPoolExecutor(2) as threads:
        for each in (*start(loop, *[work] * 10), threads.submit(work), threads.submit(work)):
            each.result(60)


@pytest.mark.parametrize("timeout", [0, 0.01])
def test_a_held_lock_is_refused_after_the_timeout(loop, timeout):
    lock = Lock()
    with lock:
        assert results(loop, partial(lock.acquire, timeout)) == [False]
        assert not lock.acquire(timeout)
    assert results(loop, partial(lock.acquire, timeout)) == [True]


def test_a_batch_has_the_items_of_one_turn_and_the_next_grows_meanwhile(loop):
    batches, began, release = [], threading.Event(), threading.Event()

    def process(items):
        batches.append(items)
        began.set()
        assert in_thread(release.wait, 60)

    batcher = Batcher(process)
    submitted = start(loop, *(partial(batcher.submit, n) for n in range(3)))
    assert began.wait(60)
    for n in (3, 4):
        submitted += start(loop, partial(batcher.submit, n))
        results(loop, int)
    release.set()
    for each in submitted:
        each.result(60)
    assert batches == [[0, 1, 2], [3, 4]]


def test_a_log_that_nobody_reads_stops_only_those_that_write_to_it(loop):
    root, (reader, writer) = logging.getLogger(), os.pipe()
    handlers, level = root.handlers[:], root.level
    with os.fdopen(reader) as source, os.fdopen(writer, "w") as stream:
        set_up_logging("INFO", "json", stream)
        try:
            info = logging.getLogger("notify.test").info
            lines = [partial(info, "line", extra=event(n=n, text="x" * 1000)) for n in range(2000)]
            writing = start(loop, *lines)
            assert results(loop, partial(Flag().wait, 0.01)) == [False]
            assert not writing[-1].done()
            for n in range(2000):
                assert f'"n":{n},' in source.readline()
            writing[-1].result(60)
        finally:
            root.handlers[:] = handlers
            root.setLevel(level)
