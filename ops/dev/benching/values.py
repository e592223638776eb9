"""What a benchmark finds."""

from collections.abc import Mapping
from dataclasses import dataclass, field

# A fact about work that was done. Work is alike where all facts that both have are equal.
Facts = Mapping[str, str | int | float | bool]
Points = list[tuple[float, float]]


class Unlike(Exception):
    """Work was to be compared that is not the same, or was not done as it should."""


class Broken(Exception):
    """Something that a benchmark needs does not run."""


class NotComparable(Exception):
    """A scenario cannot be run with another commit."""


@dataclass(frozen=True, kw_only=True)
class Figure:
    """One figure of one run, such as messages a second."""

    name: str
    unit: str
    value: float


@dataclass(frozen=True, kw_only=True)
class Run:
    """One run of one contestant: its figures, with the main one first, and the work it did."""

    figures: tuple[Figure, ...]
    facts: Facts = field(default_factory=dict)


@dataclass(frozen=True, kw_only=True)
class Aim:
    """A target for the ratio of the figures ``of`` and ``to``, or for ``of`` alone."""

    of: str
    to: str | None = None
    least: float | None = None
    most: float | None = None


@dataclass(frozen=True, kw_only=True)
class Findings:
    """All rounds of a scenario: for each contestant its runs, in order."""

    runs: Mapping[str, tuple[Run, ...]]
    aims: tuple[Aim, ...] = ()
    notes: tuple[str, ...] = ()
    """Paragraphs that are printed below the tables."""
