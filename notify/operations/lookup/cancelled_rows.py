"""Shows cancellations in lists as statuses do.

A cancellation can be lifted, so a record changes only when a worker has met the cancellation.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

from notify.core.outcomes import Reason
from notify.core.record import NotificationRecord, State
from notify.core.runs import joined_a_digest
from notify.core.status import PENDING_STATES
from notify.errors import LedgerUnavailable
from notify.ledger.cancellations import selectors
from notify.operations.lookup.status import look_up_states
from notify.schedules.store import Schedules


def with_cancellations(
    records: Sequence[NotificationRecord], schedules: Schedules
) -> list[NotificationRecord]:
    """Changes the records whose status is ``cancelled``. Without Redis, all stay as they are."""
    cancelled: set[str] = set()
    if stoppable := [*filter(_is_stoppable, records)]:
        with suppress(LedgerUnavailable):
            cancelled = _cancelled_ids(stoppable, schedules)
    return [
        replace(each, state=State.CANCELLED, reason=Reason.CANCELLED, code=None)
        if each.id in cancelled
        else each
        for each in records
    ]


def _is_stoppable(record: NotificationRecord) -> bool:
    if record.state is State.ROUTED:
        return joined_a_digest(record.attempts)
    return record.state in PENDING_STATES or record.reason == Reason.LOST


def _cancelled_ids(records: Sequence[NotificationRecord], schedules: Schedules) -> set[str]:
    """Costs one round trip unless a cancellation names one of the records."""
    own = {e.id: selectors(e.id, e.template, e.labels, e.recipient_key) for e in records}
    in_force = schedules.ledger.cancellations(*set().union(*own.values())).keys()
    named = [id for id, each in own.items() if not in_force.isdisjoint(each)]
    archived = [each for each in records if each.state is not State.SCHEDULED]
    states = look_up_states(named, lambda _: archived, schedules.ledger, schedules) if named else {}
    return {id for id, state in states.items() if state is State.CANCELLED}
