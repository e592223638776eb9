"""The wait for a synchronized clock at boot."""

import errno

import pytest

from notify.operations.clock import PATIENCE, maximum_error, wait_for_clock

UNSYNCHRONIZED = 16_000_000


@pytest.mark.parametrize(
    ("errors", "seconds", "problem"),
    [
        ([0], 0, ""),
        ([UNSYNCHRONIZED - 1], 0, ""),
        ([UNSYNCHRONIZED] * 7 + [2500], 7, ""),
        ([UNSYNCHRONIZED] * PATIENCE, PATIENCE, "the clock is not synchronized"),
    ],
)
def test_it_waits_until_the_kernel_knows_its_error(errors, seconds, problem):
    slept = []
    assert wait_for_clock(iter(errors).__next__, slept.append).partition(";")[0] == problem
    assert sum(slept) == seconds


def test_a_kernel_that_cannot_be_asked_is_not_taken_for_a_synchronized_one():
    def refuse():
        raise OSError(errno.EPERM, "Operation not permitted")

    slept = []
    assert wait_for_clock(refuse, slept.append).startswith("adjtimex failed: Operation not")
    assert sum(slept) == PATIENCE


def test_the_kernel_reports_an_error_within_its_limit():
    assert 0 <= maximum_error() <= UNSYNCHRONIZED
