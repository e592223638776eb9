"""The sequences of a round, and the verdict on their steps. Pure.

Each step has its own recipient, so none expires, and a late one must still arrive.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum
from typing import Any, Final

from notify.core.lifecycle.record import State
from notify.testing.sandbox import Received
from notify_drills.disaster.tally import RequestResult, arrivals
from notify_drills.disaster.traffic import LONG_WAIT
from notify_drills.plan import Loss
from notify_drills.tally import RecordTally

TOMORROW: Final = "tomorrow"
"""The step that still waits when the round ends."""
_DELAYS: Final = {f"after-{n}": n for n in (3, *range(10, LONG_WAIT + 1, 10))} | {TOMORROW: 86400}
ROLES: Final = {step: f"role-{step}" for step in _DELAYS}
FIRST_PERSON: Final = "role-first"
SEQUENCE_FILES: Final[Mapping[str, str]] = {
    "sequences/drill.toml": '[[steps]]\nname = "first"\nworkflow = "step-first"\n'
    + "".join(
        f'[[steps]]\nname = "{step}"\nworkflow = "step-{step}"\nrole = "{step}"\nafter = "{n}s"\n'
        for step, n in _DELAYS.items()
    )
} | {
    f"templates/step-{step}/{file}": text
    for step in ("first", *_DELAYS)
    for file, text in {
        "template.toml": 'description = "A drill."\n[variables.text]\ntype = "line"\nsample = "a"',
        "workflow.toml": 'category = "drill"\nsteps = [{ send = ["email"] }]\n',
        "subject.txt": "Drill",
        "text.txt": f"({{{{ text }}}} {step})",
    }.items()
}
_ENDED_BADLY: Final = (State.FAILED, State.UNKNOWN)


class StartsAt(StrEnum):
    """When a sequence starts: before the backup, before the last export, or after that."""

    BACKUP = "backed-up"
    EXPORT = "exported"
    LOSS = "unexported"


@dataclass(frozen=True, slots=True)
class SequenceCase:
    """One sequence. An acknowledgement comes after the last export, so no copy has it."""

    starts: StartsAt
    is_acknowledged: bool

    @property
    def id(self) -> str:
        return f"sequence-{self.starts}{'-acknowledged' * self.is_acknowledged}"

    @property
    def request(self) -> dict[str, Any]:
        own = {"id": self.id, "variables": {"text": self.id}}
        return own | {"sequence": "drill", "person": FIRST_PERSON, "roles": ROLES}

    def is_forgotten(self, loss: Loss) -> bool:
        """Whether no store knows it after the loss, so that its repeat is a new sequence."""
        return loss is Loss.HOST and self.starts is not StartsAt.BACKUP


SEQUENCE_CASES: Final = tuple(SequenceCase(e, ends) for e in StartsAt for ends in (False, True))
Summaries = Mapping[SequenceCase, Mapping[str, Any]]
"""The API's responses."""


@dataclass(frozen=True, kw_only=True, slots=True)
class SequenceEvidence:
    """The sequences as they were ``started``, ``recovered`` but not yet repeated, and ``ended``."""

    loss: Loss
    lost_at: float
    recovered_at: float
    received: Sequence[Received]
    started: Summaries
    recovered: Summaries
    ended: Summaries
    acknowledged_at: Mapping[SequenceCase, float]
    unconsumed: Collection[tuple[float, float]] = ()
    """The periods in which the beat ran without workers."""


def due_times(summary: Mapping[str, Any]) -> dict[str, float]:
    return {e["name"]: datetime.fromisoformat(e["at"]).timestamp() for e in summary["steps"]}


def take_sequence_tally(evidence: SequenceEvidence) -> RecordTally:
    counts, wrong = Counter[str](), defaultdict[str, list[str]](list)
    for case, started in evidence.started.items():
        if problem := _sequence_problem(case, evidence):
            wrong[problem].append(case.id)
            continue
        for name, at in due_times(started).items():
            result = _judge(case, name, at, evidence)
            if isinstance(result, RequestResult):
                counts[f"steps {result}"] += 1
            elif result:
                wrong[f"steps {result}"].append(f"{case.id}:{name}")
            when = "during" if at <= evidence.recovered_at else "after"
            counts[f"steps due {'before' if at < evidence.lost_at else when} the disaster"] += 1
    return RecordTally(counts=dict(counts), wrong=dict(wrong))


def _sequence_problem(case: SequenceCase, evidence: SequenceEvidence) -> str | None:
    ended = evidence.ended[case]
    if case.is_forgotten(evidence.loss):
        return None
    if "steps" not in evidence.recovered[case] or "steps" not in ended:
        return "sequences lost without a report"
    if due_times(ended) != due_times(evidence.started[case]):
        return "sequences whose times have moved"
    if ended["state"] != ("acknowledged" if case.is_acknowledged else "running"):
        return "sequences in a wrong state"
    return None


def _judge(
    case: SequenceCase, name: str, at: float, evidence: SequenceEvidence
) -> RequestResult | str | None:
    """Returns a text if something is wrong, and None for a step that rightly still waits."""
    copies = arrivals(f"({case.id} {name})", evidence.received)
    status = _step(evidence.ended[case], name)
    if len(copies) > 1:
        across = sorted(each.at > evidence.lost_at for each in copies) == [False, True]
        is_excused = across and case.is_forgotten(evidence.loss)
        return RequestResult.REPEATED if is_excused else "sent more than once"
    if copies and (copies[0].at < at or name == TOMORROW):
        return "sent early"
    if case.is_acknowledged:
        return _judge_acknowledged(case, at, status, copies, evidence)
    if name == TOMORROW:
        return _judge_waiting(case, status, evidence)
    if copies:
        is_untrue = status["reason"] == "lost"
        return "reported as lost although they arrived" if is_untrue else RequestResult.ONCE
    return _judge_missing(case, at, status, evidence)


def _judge_acknowledged(
    case: SequenceCase,
    at: float,
    status: Mapping[str, Any],
    copies: Sequence[Received],
    evidence: SequenceEvidence,
) -> RequestResult | str:
    """Judges a step of a sequence that was acknowledged."""
    # One that was due earlier may have been on its way, but not until after the loss.
    is_covered = at > evidence.acknowledged_at[case]
    if copies and (is_covered or copies[0].at > evidence.lost_at):
        return "sent after an acknowledgement"
    if is_covered and not case.is_forgotten(evidence.loss) and status["state"] != State.CANCELLED:
        return "not shown as cancelled"
    return RequestResult.ONCE if copies else RequestResult.STOPPED


def _judge_waiting(
    case: SequenceCase, status: Mapping[str, Any], evidence: SequenceEvidence
) -> str | None:
    """Judges the step ``TOMORROW``, after the recovery and after the repeat."""
    is_lost = evidence.loss.of_redis and case.starts is StartsAt.LOSS
    before = _step(evidence.recovered[case], TOMORROW)
    expected = State.FAILED if is_lost else State.SCHEDULED
    if not case.is_forgotten(evidence.loss) and before["state"] != expected:
        return "lost without a report"
    return None if status["state"] == State.SCHEDULED else "not stored by a repeat"


def _judge_missing(
    case: SequenceCase, at: float, status: Mapping[str, Any], evidence: SequenceEvidence
) -> RequestResult | str:
    """Judges a step that was due, and has not arrived."""
    loss, is_forgotten = evidence.loss, case.is_forgotten(evidence.loss)
    # Without its entry, or with the archive of a backup, nothing shows whether it was published.
    is_in_doubt = loss is Loss.HOST or (loss.of_redis and case.starts is StartsAt.LOSS)
    is_unknown = State.UNKNOWN in (status["state"], status["result"])
    if is_unknown and is_in_doubt and at <= evidence.recovered_at and not is_forgotten:
        return RequestResult.REPORTED
    if status["state"] in _ENDED_BADLY or status["result"]:
        return "reported, but should have arrived"
    was_queued = any(start <= at <= end for start, end in evidence.unconsumed) and not is_forgotten
    return RequestResult.VANISHED if loss.of_rabbitmq and was_queued else "lost without a report"


def _step(summary: Mapping[str, Any], name: str) -> Mapping[str, Any]:
    return next((each for each in summary.get("steps", ()) if each["name"] == name), {})
