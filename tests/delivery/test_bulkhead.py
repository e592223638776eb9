"""How the threads of a worker are shared among receivers."""

import threading

import pytest

from notify.delivery.receivers import QUICK, Bulkhead, ThreadSlot

A, B = "https://a.example/hook", "https://b.example/hook"


class Clock:
    """Passes when it is told to."""

    def __init__(self) -> None:
        self.now = 1000.0

    def __call__(self) -> float:
        return self.now


@pytest.fixture
def clock() -> Clock:
    return Clock()


def filled(bulkhead: Bulkhead, url: str, *, silent: bool = False) -> list[ThreadSlot]:
    """All slots that one receiver gets when everything is for it."""
    slots = []
    while slot := bulkhead.enter(url, silent=silent, timeout=0.0):
        slots.append(slot)
    return slots


@pytest.mark.parametrize(
    ("threads", "first", "quick", "slow"),
    [(1, 1, 1, 1), (2, 1, 1, 1), (4, 1, 3, 1), (8, 2, 6, 2), (32, 2, 24, 8), (1000, 2, 750, 250)],
)
def test_a_receiver_has_as_many_as_its_answers_deserve(
    threads: int, first: int, quick: int, slow: int, clock: Clock
) -> None:
    bulkhead = Bulkhead(threads, clock)
    slots = filled(bulkhead, A)
    assert len(slots) == first
    for took, most in ((0.01, quick), (3.0, slow), (0.01, quick)):
        for _ in range(12):
            for slot in slots:
                bulkhead.leave(slot, took)
            slots = filled(bulkhead, A)
        assert len(slots) == most


def test_a_silent_one_has_one_until_it_answers(clock: Clock) -> None:
    bulkhead = Bulkhead(32, clock)
    for slot in filled(bulkhead, A):
        bulkhead.leave(slot, 15.0, silent=True)
    (slot,) = filled(bulkhead, A, silent=True)
    bulkhead.leave(slot, 0.01)
    assert len(filled(bulkhead, A)) == 2


def test_whoever_waits_has_the_next_place(clock: Clock) -> None:
    bulkhead = Bulkhead(8, clock)
    slots, found = filled(bulkhead, A), []
    waiting = threading.Thread(target=lambda: found.append(bulkhead.enter(A)))
    waiting.start()
    bulkhead.leave(slots.pop(), 0.01)
    waiting.join(20)
    assert found[0] is not None
    # The time of this clock stands still: for who was silent nobody waits at all.
    filled(bulkhead, A)
    assert bulkhead.enter(A, silent=True) is None


def test_any_number_of_silent_ones_leaves_threads_for_whoever_answers(clock: Clock) -> None:
    bulkhead = Bulkhead(32, clock)
    known = bulkhead.enter(B)
    assert known is not None
    bulkhead.leave(known, 0.01)
    strangers = [slot for n in range(50) for slot in filled(bulkhead, f"https://{n}.example/")]
    assert len(strangers) == 24
    assert len(filled(bulkhead, B)) >= 2
    for slot in strangers:
        bulkhead.leave(slot, 15.0, silent=True)
    again = [bulkhead.enter(f"https://{n}.example/", silent=True) for n in range(50)]
    assert sum(slot is not None for slot in again) == 8


def test_what_is_put_off_comes_back_one_after_the_other(clock: Clock) -> None:
    bulkhead = Bulkhead(8, clock)
    held = [bulkhead.postpone(A, 30.0) for _ in range(2000)]
    assert min(held) >= 30
    assert held[1] - held[0] == pytest.approx(QUICK / 2)
    assert max(held) <= 330
    assert (bulkhead.held(A), bulkhead.held(B)) == (30, 0)
    clock.now += 30
    assert bulkhead.held(A) == 0
    assert bulkhead.postpone(B) < 1
