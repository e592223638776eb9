"""Acknowledges, declines or cancels a sequence. It needs only Redis, and is safe to repeat.

Each step that the ending covers is cancelled by its id, whether or not it is stored yet. The plan
notes the ending last, so one that has an ending has no such step left. Functions raise
``LedgerUnavailable``.
"""

from datetime import UTC
from typing import Any, Final

from notify.core.workflows.sequence_replies import AnsweredStep
from notify.core.workflows.sequences import (
    AcknowledgedBy,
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
from notify.stores.sequences import EndingKind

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
    is_covered = check_acknowledgeable(plan, stores, schedules).state is SequenceState.CANCELLED
    if plan.acknowledged:
        return plan
    details = {"how": how, "by": by, "step": step, "reply": reply}
    plan = _end(plan, "acknowledged", ACKNOWLEDGEMENT, stores, schedules, is_covered, **details)
    if not plan.acknowledged:
        raise SequenceCancelled(f"the sequence {plan.id} was cancelled")
    return plan


def cancel_sequence(
    plan: SequencePlan, stores: Stores, schedules: Schedules, *, by: str
) -> SequencePlan:
    """Cancels every step, and returns the plan afterwards. The id stays used."""
    return _end(plan, "cancelled", by, stores, schedules, by=by)


def end_by_reply(answered: AnsweredStep, reply: str, stores: Stores, schedules: Schedules) -> None:
    """Acknowledges or declines. ``reply`` identifies the reply. Raises ``SequenceCancelled``."""
    plan, step, how = answered.plan, answered.step.name, AcknowledgedBy.REPLY
    if not answered.declines:
        acknowledge(plan, stores, schedules, how=how, step=step, reply=reply)
        return
    is_covered = check_acknowledgeable(plan, stores, schedules).state is SequenceState.CANCELLED
    _end(
        plan, "cancelled", _DECLINE, stores, schedules, is_covered, how=how, step=step, reply=reply
    )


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


def _end(
    plan: SequencePlan,
    kind: EndingKind,
    author: str,
    stores: Stores,
    schedules: Schedules,
    while_cancelled: bool = False,
    **ending: Any,
) -> SequencePlan:
    """Cancels the steps, the latest first, deletes the content of those that wait, and notes the
    ending. ``author`` is that of the cancellations, and ``ending`` has the ending's own fields."""
    steps = [
        each
        for each in sorted(plan.steps, key=lambda each: each.at, reverse=True)
        if not (each.overdue or plan.stopped_by(each))
        if kind == "cancelled" or not each.even_if_acknowledged
    ]
    ledger, due = stores.ledger, {plan.step_id(each): each.at for each in steps}
    made = cancel_ids(due, ledger, stores.settings, by=author)
    entries = schedules.read([*made])
    with unless_full([]):
        stored = (each for each in entries if each.schedule)
        end_each_cancelled(schedules, stored, lambda entry: made[entry.name])
    for id, joined in ledger.digests.memberships(e.name for e in entries if not e.schedule).items():
        leaves_its_digest(id, joined, ledger, dry_run=False)
    noted = SequenceEnding(
        at=ledger.now().astimezone(UTC), while_cancelled=while_cancelled, **ending
    )
    return stores.sequences.end(plan, kind, noted)
