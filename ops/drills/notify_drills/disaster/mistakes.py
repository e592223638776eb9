"""What a careless operator does in place of the runbook, drawn from a seed. Pure."""

from dataclasses import dataclass
from enum import StrEnum
from random import Random
from typing import Final

from notify_drills.plan import Loss

_SKIPPED: Final = 0.4
_REPEATED: Final = 0.3


class OperatorStep(StrEnum):
    """Something that is done once the lost store's replacement is there."""

    DECLARE = "declare the queues"
    APPLY_COPY = "apply the schedules' copy"
    RECOVER = "recover"
    START = "start Notify"
    REPEAT = "let the application repeat its requests"
    RESTORE_ARCHIVE = "restore the archive"


@dataclass(frozen=True, kw_only=True, slots=True)
class Incident:
    """One loss. If the steps restore the archive, it is empty until then."""

    loss: Loss
    keeps_running: bool
    """The processes are not stopped for the restore."""
    marked: bool
    """The snapshot has the backup's mark, which a hosting provider's snapshot lacks."""
    steps: tuple[OperatorStep, ...]

    def __str__(self) -> str:
        unmarked = "" if self.marked else ", from an unmarked snapshot"
        running = ", beneath running processes" if self.keeps_running else ""
        return f"{self.loss}{unmarked}{running}; then {', '.join(self.steps)}"


@dataclass(frozen=True, kw_only=True, slots=True)
class Mistakes:
    """Between the two incidents, a work queue is purged or deleted."""

    seed: int
    first: Incident
    deletes_queue: bool
    second: Incident


def draw_mistakes(loss: Loss, seed: int) -> Mistakes:
    rng = Random(f"careless {loss} {seed}")
    # After the loss of a host, no store would know what the first recovery has done.
    second = rng.choice([each for each in Loss if each is not Loss.HOST])
    return Mistakes(
        seed=seed,
        first=_incident(loss, rng),
        deletes_queue=rng.choice((False, True)),
        second=_incident(second, rng),
    )


def _incident(loss: Loss, rng: Random) -> Incident:
    steps = [
        e
        for e in (OperatorStep.DECLARE, OperatorStep.APPLY_COPY, OperatorStep.RECOVER)
        if rng.random() > _SKIPPED
    ]
    steps += [each for each in steps if rng.random() < _REPEATED]
    steps += [OperatorStep.START, OperatorStep.REPEAT]
    if loss is Loss.ARCHIVE and rng.choice((False, True)):
        steps.append(OperatorStep.RESTORE_ARCHIVE)
    rng.shuffle(steps)
    return Incident(
        loss=loss,
        # A host takes its processes along, and SQLite's files cannot be replaced while open.
        keeps_running=not loss.of_archive and rng.choice((False, True)),
        # Two unmarked copies from one backup agree with each other, so only the flags reveal them.
        marked=loss is not Loss.REDIS or rng.choice((False, True)),
        steps=tuple(steps),
    )
