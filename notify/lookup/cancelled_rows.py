"""Shows cancellations in lists as statuses do.

A cancellation can be lifted, so a record changes only when a worker has met the cancellation.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

from notify.core.family import message_ids
from notify.core.labels import InternalLabels
from notify.core.lifecycle.record import NotificationRecord, Result, State
from notify.core.lifecycle.status import PENDING_STATES
from notify.core.outcomes import Reason
from notify.core.workflows.history import read_history
from notify.core.workflows.results import MemberStatus, RunFacts, judge_run
from notify.core.workflows.runs import joined_a_digest
from notify.errors import LedgerUnavailable
from notify.lookup.states import look_up_states
from notify.schedules.store import Schedules
from notify.stores.archive import RecordFilter, RecordPage, RecordStore
from notify.stores.ledger.cancellations import selectors

_MAX_READS: Final = 5
_SPLIT: Final = "~"


class CurrentRecords:
    """Finds records by the state and the result that they have after their cancellations."""

    def __init__(self, records: RecordStore, schedules: Schedules) -> None:
        self._records = records
        self._schedules = schedules

    def find(self, wanted: RecordFilter) -> RecordPage:
        """Returns a page, which may be short. ``changed_after`` follows the stored changes."""
        if wanted.changed_after is not None:
            return self._records.find(wanted)
        if State.CANCELLED in wanted.states and State.WAITING not in wanted.states:
            return self._find_cancelled(wanted)
        return self._read(wanted, wanted.states)

    def _find_cancelled(self, wanted: RecordFilter) -> RecordPage:
        """Also searches the waiting records, but never lets them displace the others.

        If too many of them are not cancelled, the rest of that search comes last. The cursor then
        has two positions: among the other records, and among the waiting ones.
        """
        position, is_split, waiting = (wanted.cursor or "").partition(_SPLIT)
        found: list[NotificationRecord] = []
        if not is_split:
            page = self._read(wanted, [*wanted.states, State.WAITING])
            if wanted.bounded or not page.next or len(page.records) == wanted.limit:
                return page
            found, position, waiting = page.records, page.next, page.next
        if not position:
            page = self._read(replace(wanted, cursor=waiting), [State.WAITING])
            return replace(page, next=page.next and _SPLIT + page.next)
        rest = replace(wanted, cursor=position, limit=wanted.limit - len(found))
        page = self._read(rest, wanted.states)
        following = f"{page.next or ''}{_SPLIT}{waiting}"
        return replace(page, records=[*found, *page.records], next=following)

    def _read(self, wanted: RecordFilter, stored_states: Sequence[State]) -> RecordPage:
        stored = replace(wanted, state=stored_states)
        if Result.NOT_WANTED in wanted.results:
            stored = replace(stored, result=[*wanted.results, Result.PENDING])
        kept: list[NotificationRecord] = []
        for _ in range(_MAX_READS):
            page = self._records.find(stored)
            kept += self.select(page.records, wanted)
            if not page.next or page.searched_to or len(kept) >= wanted.limit:
                break
            stored = replace(stored, cursor=page.next, limit=wanted.limit - len(kept))
        return replace(page, records=kept)

    def select(
        self, records: Sequence[NotificationRecord], wanted: RecordFilter
    ) -> list[NotificationRecord]:
        """Applies the cancellations, and keeps the records with a wanted state and result."""
        current = self._with_results(with_cancellations(records, self._schedules))
        states, results = wanted.states, wanted.results
        in_state = (each for each in current if not states or each.state in states)
        return [each for each in in_state if not results or each.result in results]

    def _with_results(self, records: Sequence[NotificationRecord]) -> list[NotificationRecord]:
        """Judges the cancelled runs whose stored result is still ``pending``."""
        runs = [e for e in records if e.state is State.CANCELLED and e.result is Result.PENDING]
        named = (id for run in runs for id in message_ids(run.attempts))
        if messages := {id: MemberStatus(id, State.QUEUED) for id in named}:
            stored = [each[-1] for each in self._records.get_many(messages).values() if each]
            messages |= {e.id: _outcome(e) for e in with_cancellations(stored, self._schedules)}
        judged = {}
        for run in runs:
            facts = RunFacts(_outcome(run), read_history(run.attempts), messages)
            result, cause, _ = judge_run(facts)
            judged[run.id] = replace(run, result=result, result_cause=cause)
        return [judged.get(each.id, each) for each in records]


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


def _outcome(record: NotificationRecord) -> MemberStatus:
    until = InternalLabels(record.labels).until
    return MemberStatus(record.id, record.state, record.reason, record.code, until)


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
