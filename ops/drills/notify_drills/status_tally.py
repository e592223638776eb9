"""Compares what Notify reports with what the sandbox has received. Pure.

- **What is ``sent`` has arrived,** and a parent counts no more as sent than has arrived.
- **What is ``cancelled`` or ``skipped`` has not arrived.**
- **A family that needs no attention has no unsent member,** unless that was held back on purpose,
  or another step has reached its person.

The drills ``people`` and ``broadcast`` apply these rules, and so do the tests' random histories.
"""

from collections.abc import Collection
from dataclasses import dataclass
from typing import Final

from notify.core.lifecycle.record import State
from notify.core.lifecycle.status import INTENDED_REASONS, SENT_STATES
from notify.core.outcomes import Reason
from notify_drills.tally import RecordTally

NOT_RECEIVED: Final = "reported as sent, but not received"
NOT_STOPPED: Final = "reported as cancelled or skipped, but received"
OVERCOUNTED: Final = "counting more as sent than was received"
HIDING: Final = "needing no attention despite an unsent member"


@dataclass(frozen=True, kw_only=True, slots=True)
class ObservedStatus:
    """What Notify reports of one notification, and whether the sandbox has accepted it."""

    id: str
    state: State | None
    reason: str | None = None
    arrived: bool = False
    listed: bool = False
    """Whether it is an item that has arrived in a digest's message."""
    in_doubt: bool = False
    """Whether Notify cannot know of an arrival: no response came, or Redis has lost the claim."""
    replaced: bool = False
    """Whether it is a message whose fallback has arrived."""

    @property
    def is_settled(self) -> bool:
        """Whether it has arrived, has left the rest to its children, or was stopped on purpose."""
        if self.arrived or self.replaced or self.state in (State.ROUTED, State.CANCELLED):
            return True
        if self.state is State.SKIPPED:
            return self.reason not in (None, Reason.UNREACHABLE)
        return self.state is State.FAILED and self.reason in INTENDED_REASONS


@dataclass(frozen=True, kw_only=True, slots=True)
class ObservedFamily:
    """What a parent's status says of its family. The ``members`` must not come from that status."""

    id: str
    needs_attention: bool
    counted_as_sent: int
    members: Collection[ObservedStatus]


def take_status_tally(
    statuses: Collection[ObservedStatus], families: Collection[ObservedFamily]
) -> RecordTally:
    """Applies the rules of this module's docstring. Nothing may be on its way any more."""
    stopped = (each for each in statuses if each.state in (State.CANCELLED, State.SKIPPED))
    wrong = {
        NOT_RECEIVED: [e.id for e in statuses if e.state in SENT_STATES and not e.arrived],
        NOT_STOPPED: [e.id for e in stopped if (e.arrived or e.listed) and not e.in_doubt],
        OVERCOUNTED: [
            family.id
            for family in families
            if family.counted_as_sent > sum(each.arrived for each in family.members)
        ],
        HIDING: [
            family.id
            for family in families
            if not (family.needs_attention or all(e.is_settled for e in family.members))
        ],
    }
    counts = {
        "statuses compared": len(statuses),
        "families compared": len(families),
        "untrue statuses": len({id for ids in wrong.values() for id in ids}),
    }
    return RecordTally(counts=counts, wrong={what: ids for what, ids in wrong.items() if ids})
