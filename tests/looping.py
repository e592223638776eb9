"""Runs a test's functions as greenlets, as a worker runs its deliveries."""

from concurrent.futures import Future
from functools import partial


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
