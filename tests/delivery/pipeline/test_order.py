"""Which provider comes first, and which not at all."""

from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st

from notify.delivery.order import in_order
from notify.stores.limits.availability import Availability, ProviderStatus, describe

USABLE = Availability.USABLE


def status(name: str, weight: float | None = None, kind: Availability = USABLE) -> ProviderStatus:
    return ProviderStatus(name=name, weight=weight, availability=kind)


def names(
    *statuses: ProviderStatus, pinned: str = "", tried: str = "", draw: float = 0.0
) -> list[str]:
    chosen = in_order(statuses, pinned=pinned, tried=tried.split(), draw=draw)
    return [each.name for each in chosen]


A, B, C = status("a"), status("b"), status("c")


def test_without_weights_the_order_of_the_configuration_decides() -> None:
    assert names(A, B, C) == ["a", "b", "c"]
    assert names(A, B, C, tried="a") == ["b", "c"]
    assert names(A, B, C, tried="a b c") == []


@pytest.mark.parametrize(
    ("kind", "used", "used_when_pinned"),
    [
        (Availability.USABLE, True, True),
        (Availability.ON_TRIAL, True, True),
        (Availability.DRAINING, False, True),
        (Availability.BREAKER_OPEN, False, False),
        (Availability.DISABLED, False, False),
        (Availability.EXHAUSTED, False, False),
    ],
)
def test_what_each_state_means(kind: Availability, used: bool, used_when_pinned: bool) -> None:
    first = status("a", kind=kind)
    assert names(first, B) == (["a", "b"] if used else ["b"])
    assert names(first, B, pinned="a") == (["a"] if used_when_pinned else ["b"])


def test_what_a_provider_may_have_had_is_offered_to_no_other_while_it_can_be_asked() -> None:
    assert names(A, B, C, pinned="b") == ["b"]
    assert names(A, B, C, pinned="gone from the configuration") == ["a", "b", "c"]


@pytest.mark.parametrize(
    ("draw", "expected"), [(0.0, "abc"), (0.24, "abc"), (0.25, "bac"), (0.99, "bac")]
)
def test_weights_are_shares_and_who_has_none_stands_by(draw: float, expected: str) -> None:
    ours = (status("a", 1), status("b", 3), status("c"))
    assert "".join(names(*ours, draw=draw)) == expected


def test_a_weight_of_zero_stands_by_too() -> None:
    assert names(status("a", 0), status("b", 1), draw=0.0) == ["b", "a"]
    down = status("b", 1, Availability.BREAKER_OPEN)
    assert names(status("a", 0), down) == ["a"]


@given(
    weights=st.lists(st.one_of(st.none(), st.floats(0, 1000)), min_size=1, max_size=6),
    draw=st.floats(0, 1, exclude_max=True),
    data=st.data(),
)
def test_each_usable_one_comes_once(
    weights: list[float | None], draw: float, data: st.DataObject
) -> None:
    kinds = data.draw(st.lists(st.sampled_from(Availability), min_size=6, max_size=6))
    statuses = [status(str(n), w, kinds[n]) for n, w in enumerate(weights)]
    usable = [s.name for s in statuses if s.availability in (USABLE, Availability.ON_TRIAL)]
    assert Counter(names(*statuses, draw=draw)) == Counter(usable)


def test_why_none_says_it_of_each() -> None:
    down = [status("a", kind=Availability.DISABLED), status("b", kind=Availability.EXHAUSTED)]
    assert describe(down) == "a: disabled, b: daily cap reached"
