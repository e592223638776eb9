"""The verdict on one round. Pure.

- Each request arrives once. A report in its status is enough only if the loss is an excuse for
  that request: see ``_is_excused``.
- Nothing arrives that was cancelled or erased, and nobody who was erased can be read again.
- A ``send_at`` that a lost Redis had is known after the recovery, even if no export has it.
- A recurring schedule goes on and fires no occurrence twice. One that was removed stays silent.

``_may_repeat`` and ``_may_vanish`` are the losses that the guarantees admit. They are counted.
``RoundEvidence`` names what carelessness adds to them.
"""

import math
from collections import Counter, defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, Final

from notify.core.lifecycle.record import State
from notify.testing.sandbox import Received
from notify_drills.disaster.traffic import SCHEDULED, Case, Phase, WaitsIn
from notify_drills.excuses import UNSEEN
from notify_drills.plan import Loss
from notify_drills.tally import RecordTally

KEPT: Final = "kept"
REMOVED: Final = "removed"
"""The names and the texts of two recurring schedules."""
# Seconds around a loss of Redis, in which no other store learns of a send.
_UNARCHIVED: Final = 1.0


class RequestResult(StrEnum):
    """What became of a request, if that is right."""

    ONCE = "arrived once"
    STOPPED = "stayed cancelled or erased"
    REPORTED = "reported as failed or unknown"
    REPEATED = "sent again, as the guarantees admit"
    FORGOTTEN = "no longer stopped, as the guarantees admit"
    VANISHED = "lost, as the guarantees admit"


@dataclass(frozen=True, kw_only=True, slots=True)
class RoundEvidence:
    """``statuses`` has each request's last status from the API."""

    loss: Loss
    lost_at: float
    received: Sequence[Received]
    statuses: Mapping[Case, Mapping[str, Any]]
    backed_up_at: float = math.inf
    due: Collection[str] = ()
    """The schedules of which ``recover`` said that they fire at the start."""
    readable: Collection[Case] = ()
    """The erased people whom the API shows again."""
    missing: Collection[Case] = ()
    """The waiting ``send_at``s that had no status after the recovery, before their repeats."""
    overdue: Collection[Case] = ()
    """The ``send_at``s whose time had come when the recovery ended."""
    careless: bool = False

    @property
    def forgets_stops(self) -> bool:
        """No store knows them, and the operator has not repeated them as the runbook says."""
        return self.careless and self.loss is Loss.HOST

    def is_unarchived(self, first: Received) -> bool:
        """Whether only the Redis that was lost can have known of this arrival."""
        return self.careless and self.loss.of_redis and abs(first.at - self.lost_at) < _UNARCHIVED

    def may_fire_again(self, first: Received) -> bool:
        """No store knows of this occurrence, and the operator has ignored the warning about it."""
        return self.forgets_stops and self.backed_up_at < first.at < self.lost_at


def arrivals(text: str, received: Sequence[Received]) -> list[Received]:
    """A digest that lists an item twice counts twice."""
    return [each for each in received if each.accepted for _ in range(each.body.count(text))]


def take_round_tally(evidence: RoundEvidence) -> RecordTally:
    kept, removed = (arrivals(each, evidence.received) for each in (KEPT, REMOVED))
    fired = Counter(each.id for each in kept if not evidence.is_unarchived(each))
    forgotten = {each.id for each in kept if evidence.may_fire_again(each)}
    fired.subtract(forgotten & {each.id for each in kept if each.at > evidence.lost_at})
    wrong = {"occurrences fired twice": [id for id, times in fired.items() if times > 1]}
    if not evidence.forgets_stops:
        wrong["fired after a removal"] = [each.id for each in removed if each.at > evidence.lost_at]
    if not any(each.at > evidence.lost_at for each in kept):
        wrong["schedule no longer fires"] = [KEPT]
    return _tally(evidence, wrong)


def take_second_tally(
    evidence: RoundEvidence, earlier: Collection[Case], opted_out: Collection[Case]
) -> RecordTally:
    """The verdict on a second loss. The ``earlier`` requests had ended before it, and both
    recurring schedules were removed."""
    received = evidence.received
    later = [each for each in received if each.at > evidence.lost_at]
    again = [each for each in earlier if arrivals(each.text, later)]
    wrong = {
        "sent again": [each.id for each in again if len(arrivals(each.text, received)) > 1],
        "sent although stopped": [each.id for each in again if each.is_stopped],
        "sent despite an opt-out": [each.id for each in opted_out if arrivals(each.text, received)],
        "fired after a removal": [e.id for name in (KEPT, REMOVED) for e in arrivals(name, later)],
    }
    return _tally(evidence, wrong, f", second loss: {evidence.loss}")


def _tally(evidence: RoundEvidence, found: dict[str, list[str]], suffix: str = "") -> RecordTally:
    """Adds the requests and the erased people to what was ``found`` to be wrong."""
    counts, wrong = Counter[str](), defaultdict(list, found)
    for case in evidence.statuses:
        result = _judge(case, evidence)
        if isinstance(result, RequestResult):
            counts[result] += 1
        else:
            wrong[result].append(case.id)
    unseen = sum(
        State.UNKNOWN in (status.get("state"), status.get("result"))
        for case, status in evidence.statuses.items()
        if not case.is_stopped and not arrivals(case.text, evidence.received)
    )
    if not evidence.forgets_stops:
        wrong["readable after an erasure"] = [each.id for each in evidence.readable]
    return RecordTally(
        counts={each + suffix: counts[each] for each in RequestResult if counts[each]}
        | {UNSEEN + suffix: unseen},
        wrong={what + suffix: ids for what, ids in wrong.items() if ids},
    )


def _judge(case: Case, evidence: RoundEvidence) -> RequestResult | str:
    """Returns a text if something is wrong."""
    loss, status = evidence.loss, evidence.statuses[case]
    copies = arrivals(case.text, evidence.received)
    if case in evidence.missing and loss is not Loss.HOST:
        return "lost without a report"
    if case.is_stopped and evidence.forgets_stops and len(copies) == 1:
        return RequestResult.FORGOTTEN
    if case.is_stopped:
        return f"sent although {case.fate}" if copies else RequestResult.STOPPED
    if any(each.recipient != case.recipient for each in copies):
        return "sent to somebody else"
    if len(copies) == 2 and evidence.is_unarchived(copies[0]):
        return RequestResult.REPEATED
    if len(copies) > 1:
        across = sorted(each.at > evidence.lost_at for each in copies) == [False, True]
        return (
            RequestResult.REPEATED
            if across and _may_repeat(case, evidence)
            else "sent more than once"
        )
    if copies:
        untrue = status.get("state") == State.FAILED and status.get("reason") == "lost"
        return "reported as lost although it arrived" if untrue else RequestResult.ONCE
    if _may_vanish(case, loss):
        return RequestResult.VANISHED
    if status.get("state") in (State.FAILED, State.UNKNOWN) or status.get("needs_attention"):
        return (
            RequestResult.REPORTED
            if _is_excused(case, evidence)
            else "reported, but should have arrived"
        )
    return "lost without a report"


def _is_excused(case: Case, evidence: RoundEvidence) -> bool:
    """Whether the loss can keep a request from arriving, although the application repeats it."""
    if case.phase is Phase.RECOVERED or not evidence.loss.of_redis:
        return False
    if case.wait in SCHEDULED:
        # Without its entry, nothing shows whether one that was due has been published.
        is_in_doubt = case.wait is WaitsIn.UNEXPORTED and case in evidence.overdue
        return is_in_doubt and evidence.statuses[case].get("state") == State.UNKNOWN
    if evidence.loss is Loss.HOST:
        # What ``recover`` finds waiting is unknown. That includes a repeat which came before it.
        return case.phase is Phase.BEFORE or evidence.careless
    # Only Redis has a digest's items. An SMS is unknown if a worker held it and RabbitMQ redelivers
    # it, and only a careless operator lets workers take the queued ones before the loss.
    held = case.wait is WaitsIn.RETRY or (case.wait is WaitsIn.QUEUE and evidence.careless)
    return held or case.wait is WaitsIn.DIGEST


def _may_repeat(case: Case, evidence: RoundEvidence) -> bool:
    """No store knows what was sent after the backup of a whole host.

    So a newer request is sent again when it is repeated, a restored dead letter when it is
    replayed, and a ``send_at`` of which ``recover`` has warned when the beat starts.
    """
    warned = evidence.statuses[case].get("id") in evidence.due
    warned |= evidence.careless and case.wait is WaitsIn.SEND_AT  # Nobody read the warning.
    forgotten = case.phase is Phase.AFTER or case.wait is WaitsIn.DEAD_LETTER or warned
    return evidence.loss is Loss.HOST and forgotten


def _may_vanish(case: Case, loss: Loss) -> bool:
    """Only the archive has the content of a dead letter."""
    return loss is Loss.ARCHIVE and (case.wait, case.phase) == (WaitsIn.DEAD_LETTER, Phase.AFTER)
