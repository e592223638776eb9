"""Acknowledges, declines or cancels a sequence. It needs only Redis, and is safe to repeat.

Each step that the ending covers is cancelled by its id, whether or not it is stored yet. The plan
notes the ending last, so one that has an ending has no such step left. Functions raise
``LedgerUnavailable``.
"""

from collections.abc import Iterable
from datetime import UTC
from typing import Final

from notify.core.sequence_replies import AnsweredStep
from notify.core.sequences import (
    AcknowledgedBy,
    PlannedStep,
    SequenceEnding,
    SequencePlan,
    SequenceState,
)
from notify.errors import SequenceCancelled
from notify.lookup.sequence_status import SequenceStatus, sequence_status
from notify.operations.cancelling.by_id import cancel_ids
from notify.operations.cancelling.digest_item import leaves_its_digest
from notify.operations.cancelling.full_redis import unless_full
from notify.schedules.ending import end_each_cancelled
from notify.schedules.store import Schedules
from notify.stores import Stores

ACKNOWLEDGEMENT: Final = "an acknowledgement"
"""The author of the cancellations that an acknowledgement makes. It is stored."""
_DECLINE: Final = "a declining reply"


def acknowledge(
    plan: SequencePlan,
    stores: Stores,
    schedules: Schedules,
    *,
    how: AcknowledgedBy,
    by: str = "",
    step: str | None = None,
    reply: str = "",
) -> SequencePlan:
    """Cancels the steps without ``even_if_acknowledged``, and returns the plan afterwards.

    The first acknowledgement is the one that is kept. It is also stored during a cancellation that
    can be lifted. Raises ``SequenceCancelled`` for any other.
    """
    status = check_acknowledgeable(plan, stores, schedules)
    if plan.acknowledged:
        return plan
    stopped = (each for each in plan.steps if not each.even_if_acknowledged)
    _stop(plan, stopped, stores, schedules, by=ACKNOWLEDGEMENT)
    now, is_covered = stores.ledger.now().astimezone(UTC), status.state is SequenceState.CANCELLED
    ending = SequenceEnding(
        at=now, by=by, how=how, step=step, while_cancelled=is_covered, reply=reply
    )
    plan = stores.sequences.end(plan, "acknowledged", ending)
    if not plan.acknowledged:
        raise SequenceCancelled(f"the sequence {plan.id} was cancelled")
    return plan


def cancel_sequence(
    plan: SequencePlan, stores: Stores, schedules: Schedules, *, by: str
) -> SequencePlan:
    """Cancels every step, and returns the plan afterwards. The id stays used."""
    _stop(plan, (each for each in plan.steps if not plan.stopped_by(each)), stores, schedules, by)
    ending = SequenceEnding(at=stores.ledger.now().astimezone(UTC), by=by)
    return stores.sequences.end(plan, "cancelled", ending)


def end_by_reply(answered: AnsweredStep, reply: str, stores: Stores, schedules: Schedules) -> None:
    """Acknowledges or declines. ``reply`` identifies the reply. Raises ``SequenceCancelled``."""
    plan, step, how = answered.plan, answered.step.name, AcknowledgedBy.REPLY
    if not answered.declines:
        acknowledge(plan, stores, schedules, how=how, step=step, reply=reply)
        return
    is_covered = check_acknowledgeable(plan, stores, schedules).state is SequenceState.CANCELLED
    _stop(plan, (e for e in plan.steps if not plan.stopped_by(e)), stores, schedules, _DECLINE)
    now = stores.ledger.now().astimezone(UTC)
    ending = SequenceEnding(at=now, how=how, step=step, while_cancelled=is_covered, reply=reply)
    stores.sequences.end(plan, "cancelled", ending)


def check_acknowledgeable(
    plan: SequencePlan, stores: Stores, schedules: Schedules
) -> SequenceStatus:
    """Returns the status, as far as Redis knows it. Raises ``SequenceCancelled``."""
    status = sequence_status(plan, stores, schedules, archived=lambda _: ())
    if status.is_beyond_lifting:
        raise SequenceCancelled(f"the sequence {plan.id} was cancelled")
    return status


def is_cancelled(plan: SequencePlan, stores: Stores, schedules: Schedules) -> bool:
    """Whether a sequence's state is ``cancelled``."""
    status = sequence_status(plan, stores, schedules, archived=lambda _: ())
    return status.state is SequenceState.CANCELLED


def _stop(
    plan: SequencePlan, steps: Iterable[PlannedStep], stores: Stores, schedules: Schedules, by: str
) -> None:
    """Cancels steps, the latest first, and deletes the content of those that wait."""
    ordered = sorted((e for e in steps if not e.overdue), key=lambda e: e.at, reverse=True)
    ledger, due = stores.ledger, {plan.step_id(each): each.at for each in ordered}
    made = cancel_ids(due, ledger, stores.settings, by=by)
    entries = schedules.read([*made])
    with unless_full([]):
        stored = (each for each in entries if each.schedule)
        end_each_cancelled(schedules, stored, lambda entry: made[entry.name])
    for id in (each.name for each in entries if not each.schedule):
        if joined := ledger.digests.membership(id):
            leaves_its_digest(id, joined, ledger, dry_run=False)
