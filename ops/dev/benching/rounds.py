"""Contestants that take turns."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from benching.comparing import check_alike
from benching.saying import say
from benching.values import Run


@dataclass(frozen=True, kw_only=True)
class Contestant:
    """Who is measured. ``run`` is called once a round, with the round's number from 1.

    The facts of those that are ``compared`` must be equal.
    """

    name: str
    run: Callable[[int], Run]
    compared: bool = True
    targets: Mapping[str, float] = field(default_factory=dict)
    """By commit, the highest wanted ratio of this contestant's CPU time to its time there."""
    rate_targets: Mapping[str, float] = field(default_factory=dict)
    """Likewise, the least that its main figure should be."""
    figure_targets: Mapping[str, Mapping[str, float]] = field(default_factory=dict)
    """By commit and then by the name of a figure, the highest wanted ratio."""


def alternate(contestants: Sequence[Contestant], rounds: int) -> dict[str, tuple[Run, ...]]:
    """Each once a round; who is first changes. Raises ``Unlike`` where they do unlike work."""
    found: dict[str, list[Run]] = {each.name: [] for each in contestants}
    for number in range(1, rounds + 1):
        start = (number - 1) % len(contestants)
        for each in (*contestants[start:], *contestants[:start]):
            run = each.run(number)
            found[each.name].append(run)
            say(f"  {number}  {each.name:<34} {shown(run)}")
        check_alike(
            {each.name: found[each.name][-1].facts for each in contestants if each.compared}
        )
    return {name: tuple(runs) for name, runs in found.items()}


def shown(run: Run) -> str:
    return ", ".join(f"{each.name} {each.value:,.1f} {each.unit}" for each in run.figures)
