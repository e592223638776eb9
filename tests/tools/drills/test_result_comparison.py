"""The drills notice a result that the sandbox contradicts."""

import pytest

from notify_drills.result_comparison import (
    MISCOUNTED,
    NOT_REACHED,
    REACHED,
    UNDECIDED,
    ObservedResult,
    take_result_tally,
)


@pytest.mark.parametrize(
    ("result", "facts", "problem"),
    [
        ("reached", "received", None),
        ("reached", "may_count", None),
        ("reached", "in_doubt", NOT_REACHED),
        ("missed", "", None),
        ("missed", "received", REACHED),
        ("not_wanted", "received", REACHED),
        ("unknown", "received in_doubt", None),
        ("unknown", "may_count", None),
        ("unknown", "", UNDECIDED),
        ("pending", "may_count", UNDECIDED),
        (None, "", UNDECIDED),
    ],
)
def test_a_result_must_agree_with_the_sandbox(result, facts, problem):
    run = ObservedResult(id="r", result=result, **dict.fromkeys(facts.split(), True))
    assert take_result_tally([run], {}).wrong == ({problem: ["r"]} if problem else {})


def test_a_broadcast_must_count_its_own_runs():
    runs = [ObservedResult(id=id, result="reached", received=True) for id in ("b1:p", "b10:p")]
    assert take_result_tally(runs, {"b1": 1, "b10": 2}).wrong == {MISCOUNTED: ["b10"]}
