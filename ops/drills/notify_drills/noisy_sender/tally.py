"""The verdict on one phase of the drill ``noisy-sender``. Pure.

- **Each urgent message of the quiet application leaves its provider within five seconds.**
  That includes the time in the SMS provider's queue.
- **A normal one may also wait behind 40 of a broadcast's SMS,** as the guide to scaling says. It
  has no limit while the account of its own channel is blamed.
- **Each of them arrives exactly once,** and all the noisy application's messages are sent too.
- **A breaker opens only if the account is blamed.** Then it must, or the phase proves nothing.
"""

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from math import inf
from typing import Final

from notify_drills.noisy_sender.scenario import (
    BROADCAST_SEGMENTS,
    CONCURRENCY,
    SENDER_RATE,
    NoisyPhase,
    at_provider,
)
from notify_drills.tally import RecordTally
from notify_drills.traffic import TrafficItem

URGENT_LIMIT: Final = 5.0
# The manual's number. Importing it from the code under test would hide a change.
_FAIR_BACKLOG: Final = 40


@dataclass(frozen=True, kw_only=True, slots=True)
class PhaseEvidence:
    """What happened in one phase. Times are epoch seconds."""

    phase: NoisyPhase
    begun: Mapping[TrafficItem, float]
    """When the quiet application began each request."""
    arrivals: Sequence[tuple[str, float]]
    """The recipient of each request to a provider, and when it left the provider's queue."""
    unsent: Collection[str] = ()
    """The noisy application's recipients for whom no provider has accepted anything."""
    opened: Collection[str] = ()
    """The channels whose breaker was seen open."""


def allowed_wait(phase: NoisyPhase, item: TrafficItem) -> float:
    """Returns the seconds within which a quiet message must leave its provider."""
    if item.priority == "urgent":
        return URGENT_LIMIT
    if item.channel == phase.opens:
        return inf
    backlog = _FAIR_BACKLOG if item.channel == "sms" and phase.audience else 0
    seconds_each = max(phase.response_time / CONCURRENCY, BROADCAST_SEGMENTS / SENDER_RATE)
    return URGENT_LIMIT + backlog * seconds_each


def take_phase_tally(evidence: PhaseEvidence) -> RecordTally:
    """Returns the longest wait in each queue, and what was wrong, under the phase's name."""
    phase = evidence.phase
    arrived = defaultdict[str, list[float]](list)
    for recipient, at in evidence.arrivals:
        arrived[recipient].append(at)
    counts = {"quiet messages": len(evidence.begun)}
    wrong = defaultdict[str, list[str]](list)
    for item, begun in evidence.begun.items():
        times, queue = arrived[at_provider(item.address)], f"{item.priority} {item.channel}"
        if not times:
            wrong["lost"].append(item.id)
            continue
        if len(times) > 1:
            wrong["sent more than once"].append(item.id)
        wait, limit = min(times) - begun, allowed_wait(phase, item)
        if wait > limit:
            wrong[f"{queue} later than {limit:g} s"].append(item.id)
        row = f"{queue}, longest ms"
        counts[row] = max(counts.get(row, 0), round(wait * 1000))
    wrong["of the noisy application not sent"] += evidence.unsent
    wrong["wrongly opened breakers"] += [each for each in evidence.opened if each != phase.opens]
    if phase.opens and phase.opens not in evidence.opened:
        wrong["breaker never opened"].append(phase.opens)
    return RecordTally(
        counts={f"{phase.name}: {row}": count for row, count in counts.items()},
        wrong={f"{what} ({phase.name})": ids for what, ids in wrong.items() if ids},
    )
