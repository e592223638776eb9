"""Compares each person's ``result`` with what the sandbox has received for them. Pure.

- **Whoever is ``reached`` has received a message,** and whoever has received one is ``reached``.
- **Nothing is ``pending`` at the end,** and nothing is ``unknown`` that Notify could know.
- **A broadcast counts as many as reached** as its runs say.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Final

from notify.core.lifecycle.record import Result
from notify_drills.tally import RecordTally

NOT_REACHED: Final = "reported as reached, but nothing was received"
REACHED: Final = "received, but not reported as reached"
UNDECIDED: Final = "without a final result"
MISCOUNTED: Final = "counting another number of people as reached"


@dataclass(frozen=True, kw_only=True, slots=True)
class ObservedResult:
    """The result of one run, and what the sandbox has for it."""

    id: str
    result: str | None
    received: bool = False
    """Whether the message of a step that waits for no receipt was accepted."""
    may_count: bool = False
    """Whether a message was accepted that counts only with its receipt, or only without steps."""
    in_doubt: bool = False
    """Whether a fault or an erasure may have kept an outcome from Notify."""

    @property
    def problem(self) -> str | None:
        if self.result == Result.REACHED:
            return None if self.received or self.may_count else NOT_REACHED
        if self.in_doubt:
            return None
        if self.received:
            return REACHED
        is_unconfirmed = self.result == Result.UNKNOWN and self.may_count
        is_final = self.result in (Result.MISSED, Result.NOT_WANTED)
        return None if is_final or is_unconfirmed else UNDECIDED


def take_result_tally(
    runs: Collection[ObservedResult], broadcasts: Mapping[str, int]
) -> RecordTally:
    """``broadcasts`` has, by id, the number of people that each one's status counts as reached."""
    wrong: dict[str, list[str]] = {}
    for run in runs:
        if problem := run.problem:
            wrong.setdefault(problem, []).append(run.id)
    reached = [each.id for each in runs if each.result == Result.REACHED]
    for id, counted in broadcasts.items():
        if counted != sum(each.startswith(f"{id}:") for each in reached):
            wrong.setdefault(MISCOUNTED, []).append(id)
    counts = {"results compared": len(runs), "results that are reached": len(reached)}
    return RecordTally(counts=counts, wrong=wrong)
