"""Runs a test's functions as greenlets, as a worker runs its deliveries."""

import asyncio
from concurrent.futures import Future
from contextlib import contextmanager
from functools import partial
from unittest.mock import patch
from weakref import WeakSet

from notify.providers.http.loop import LoopTransfers


def start(loop, *functions):
    """Starts the functions in one turn of the loop, and returns a future for each."""

    def run(function, future):
        try:
            future.set_result(function())
        except BaseException as error:
            future.set_exception(error)

    futures = [Future() for _ in functions]
    loop.spawn(*(partial(run, *pair) for pair in zip(functions, futures, strict=True)))
    return futures


def results(loop, *functions):
    return [future.result(60) for future in start(loop, *functions)]


@contextmanager
def closing_transfers(loop):
    """Closes libcurl's connections while the loop still runs.

    Left to the garbage collector, their shutdown would use the closed loop, and fail a later test.
    """
    opened, create = WeakSet(), LoopTransfers.__init__

    def create_and_note(transfers):
        create(transfers)
        opened.add(transfers)

    def close():
        for each in [*opened]:
            each.close()
        # This runs after the tasks that close them.
        asyncio.get_running_loop().call_soon(closed.set_result, None)

    closed = Future()
    with patch.object(LoopTransfers, "__init__", create_and_note):
        yield
    results(loop, close)
    closed.result(60)
