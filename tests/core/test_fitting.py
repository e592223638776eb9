"""Shortening content until it fits."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from notify.core.fields.fitting import largest_fitting, shortened
from notify.core.labels import CONDITIONS_LABEL, PERSON_LABEL
from notify.core.workflows.conditions import Conditions
from notify.errors import InvalidNotification

LINK = "https://example.com/" + "a" * 100


@pytest.mark.parametrize(
    ("text", "length", "expected"),
    [
        ("short", 5, "short"),
        ("one two three", 7, "one two…"),
        ("your code is 123456", 16, "your code is…"),
        (f"see {LINK} now", 90, "see…"),
        (f"see {LINK} now", 7, "see…"),
        (f"see {LINK} now", 125, f"see {LINK} …"),
        (f"{'見' * 70}{LINK}", 150, "見" * 70 + "…"),
        (f"{'見' * 70}123456", 73, "見" * 70 + "…"),
        ("見" * 100, 80, "見" * 80 + "…"),
        ("a" * 100, 80, "a" * 80 + "…"),
        ("é" * 70 + "e\u0301x", 71, "é" * 70 + "…"),
        ("見" * 70 + "👩🏽\u200d🚀!", 73, "見" * 70 + "…"),
        ("anything", 0, "…"),
    ],
)
def test_a_cut_spares_links_words_codes_and_characters(text, length, expected):
    assert shortened(text, length) == expected


@given(st.text("ab 見\n\u0301\u200d:/."), st.integers(0, 40))
def test_what_is_kept_is_the_start_of_the_text(text, length):
    kept = shortened(text, length).removesuffix("…").rstrip()
    assert text.startswith(kept)
    assert len(kept) <= length


@given(st.integers(0, 60), st.integers(1, 50))
def test_the_largest_number_that_fits_is_found(limit, most):
    def make(number):
        if number > limit:
            raise InvalidNotification("body", "is too long", too_large=True)
        return number

    if limit:
        assert largest_fitting(1, most, make) == min(limit, most)
    else:
        with pytest.raises(InvalidNotification):
            largest_fitting(1, most, make)


def test_conditions_fit_into_a_label():
    spans = tuple(f"MON,TUE,WED,THU,FRI {hour:02}:00-{hour:02}:30" for hour in range(14))
    few = Conditions(stored=("push", "sms"), waits=True, quiet=spans[:2], zone="Europe/Berlin")
    assert Conditions.of({PERSON_LABEL: "a", CONDITIONS_LABEL: few.to_label()}) == few
    assert Conditions.of({CONDITIONS_LABEL: few.to_label()}) == Conditions()
    assert 200 < len(Conditions(waits=True, quiet=spans).to_label()) <= 256
