"""Decides whether a notification that never arrived has an excuse. Pure.

A report is no excuse. Notify's reason only says which excuse to check, against what the drill
asked for, what the sandbox saw, and the drill's own faults.

An unknown outcome is *unseen* if no request at the sandbox explains it. A fault can cause that
between a claim and its request, but only for the messages that a worker held. So each fault excuses
at most the concurrency of the workers that it struck, and only notifications that existed then.
That bound does not depend on the machine's speed.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from math import inf
from typing import Final

from notify.core.outcomes import Reason
from notify_drills.plan import Fault, FaultKind

UNEXCUSED: Final = "not sent, without an excuse"
UNSEEN: Final = "unknown, unseen by the sandbox"
_INTERRUPTING: Final = (
    FaultKind.WORKER_KILL,
    FaultKind.REDIS_KILL,
    FaultKind.REDIS_FAILOVER,
    FaultKind.GATEWAY_CLOSED,
    FaultKind.HOST_KILL,
    FaultKind.HOST_CUT,
)
# A redelivery makes an outcome unknown only if Redis has also lost data.
_REDELIVERING: Final = (FaultKind.BROKER_RESTART, FaultKind.BROKER_KILL)
_LOSING_DATA: Final = (FaultKind.REDIS_KILL, FaultKind.REDIS_FAILOVER)
_POISON_AFTER: Final = 3


@dataclass(frozen=True, kw_only=True, slots=True)
class MissingMessage:
    """A notification that no sandbox accepted, and that Notify ended with ``reason``.

    It did not exist before ``begun``, and was over at ``ended``. Times are epoch seconds.
    """

    id: str
    reason: str
    worker: str
    """The name of its worker, as in ``Fault.queue``."""
    begun: float
    ended: float
    resends: bool = False
    """Whether its channel sends again after an unknown outcome."""
    refused: bool = False
    """Whether the sandbox saw it, and refuses its recipient permanently."""
    unanswered: bool = False
    """Whether the sandbox hung up on its last request, or that was in flight at a fault."""
    stopped: bool = False
    """Whether the drill cancelled it, or opted its recipient out."""
    out_of_time: bool = False
    """Whether its lifetime or its step left no time for another attempt."""
    retried_for: float = inf
    """The least number of seconds after which its retries can run out."""


@dataclass(frozen=True, kw_only=True, slots=True)
class ExcuseTally:
    """The ids of all ``unseen`` unknown outcomes, and of everything that fails the drill."""

    unseen: frozenset[str]
    unexcused: frozenset[str]


def check_excuses(
    missing: Iterable[MissingMessage], faults: Sequence[Fault], slots: Mapping[str, int]
) -> ExcuseTally:
    """``slots`` has the number of messages that the workers of each name can hold at once."""
    doubtful = [each for each in missing if not _is_excused(each, faults)]
    unseen = [each for each in doubtful if each.reason == Reason.UNKNOWN_OUTCOME]
    held = _held_at_faults([each for each in unseen if not each.resends], faults, slots)
    return ExcuseTally(
        unseen=frozenset(each.id for each in unseen),
        unexcused=frozenset(each.id for each in doubtful) - held,
    )


def _is_excused(message: MissingMessage, faults: Sequence[Fault]) -> bool:
    if message.refused:
        return True
    match message.reason:
        case Reason.CANCELLED | Reason.SUPPRESSED:
            return message.stopped
        case Reason.EXPIRED:
            return message.out_of_time
        case Reason.RETRIES_EXHAUSTED:
            ran_out = message.ended - message.begun >= message.retried_for
            return ran_out and bool(_faults_met(message, faults))
        case Reason.UNKNOWN_OUTCOME:
            return message.unanswered and not message.resends
        case Reason.POISON:
            return len(_interruptions(message, faults)) >= _POISON_AFTER
        case _:
            return False


def _faults_met(message: MissingMessage, faults: Sequence[Fault]) -> list[Fault]:
    own = (each for each in faults if each.queue in ("", message.worker))
    return [each for each in own if message.begun <= each.until and each.at <= message.ended]


def _interruptions(message: MissingMessage, faults: Sequence[Fault]) -> list[Fault]:
    """Returns the faults that can have left an attempt without an outcome."""
    met = _faults_met(message, faults)
    lost_data = any(each.kind in _LOSING_DATA for each in met)
    return [e for e in met if e.kind in _INTERRUPTING or (lost_data and e.kind in _REDELIVERING)]


def _held_at_faults(
    messages: Collection[MissingMessage], faults: Sequence[Fault], slots: Mapping[str, int]
) -> set[str]:
    """Gives messages the slots at the faults that they met, and returns the ids that got one.

    The earliest message takes the earliest fault, which leaves the later faults to the others.
    """
    taken, held = Counter[tuple[Fault, str]](), set()
    for message in sorted(messages, key=lambda each: each.ended):
        for fault in sorted(_interruptions(message, faults), key=lambda each: each.until):
            if taken[fault, message.worker] < slots.get(message.worker, 0):
                taken[fault, message.worker] += 1
                held.add(message.id)
                break
    return held
