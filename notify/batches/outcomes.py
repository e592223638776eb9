"""What became of the rows of a batch after they were published.

The ledger and the archive are asked for the rows' ids, hundreds at a time, and only when somebody
wants to know.
Counters updated by each delivery would slow every message and still be wrong: a row may be a copy
of another, or die, be replayed and arrive. The ids are known without the file: most consist of the
batch's name and the row's number, and the others are stored.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import timedelta
from itertools import islice
from typing import Final, TypeVar

from notify.batches.batch import CANCELLED as BATCH_CANCELLED
from notify.batches.batch import FINISHED, PUBLISHED, Batch, Row
from notify.batches.preview import prepare_row
from notify.batches.store import SENT as LETTER_SENT
from notify.batches.store import BatchStore
from notify.core.lifecycle.record import State
from notify.core.lifecycle.status import (
    PENDING_STATES,
    SENT_STATES,
    Ending,
    StatusEvidence,
    derive_state,
)
from notify.core.time.clock import site_now
from notify.stores import Stores
from notify.stores.archive.ids import latest_states

SENT: Final = "sent"
WAITING: Final = "waiting"
SENDING: Final = "sending"
DEAD: Final = "dead"
CANCELLED: Final = "cancelled"
ROUTED: Final = "routed"
SKIPPED: Final = "skipped"
UNKNOWN: Final = "unknown"
"""Nobody knows whether it arrived."""
FORGOTTEN: Final = "forgotten"
"""It was published so long ago that the ledger knows nothing of it any more."""
REJECTED: Final = "rejected"
NOT_PUBLISHED: Final = "not published"
NOT_YET: Final = "not yet published"
NOT_FOUND: Final = "not found"
OUTCOMES: Final[Mapping[State | None, str]] = {
    None: NOT_FOUND,
    **dict.fromkeys(PENDING_STATES, WAITING),
    State.SENDING: SENDING,
    **dict.fromkeys(SENT_STATES, SENT),
    State.FAILED: DEAD,
    State.UNKNOWN: UNKNOWN,
    State.CANCELLED: CANCELLED,
    State.ROUTED: ROUTED,
    State.SKIPPED: SKIPPED,
}
"""The name under which each state is counted. Receipts are counted separately."""
_PAGE: Final = 500
_MAX_MISSING: Final = 20
_T = TypeVar("_T")


@dataclass(frozen=True, kw_only=True, slots=True)
class RowOutcome:
    """``detail`` is why a row is dead, was not published or is wrong."""

    number: int
    id: str
    outcome: str
    detail: str = ""


@dataclass(kw_only=True, slots=True)
class OutcomeCounts:
    """``rows`` has each published row once, by outcome. A row with a receipt is also counted as
    ``delivered`` or ``undelivered``."""

    rows: Counter[str] = field(default_factory=Counter)
    delivered: int = 0
    undelivered: int = 0


@dataclass(kw_only=True, slots=True)
class Reconciliation:
    """``counts`` has the rows by outcome. ``missing`` lists the first published rows that neither
    ledger nor archive knows: they are still in a queue, or their retention has passed."""

    rows: int = 0
    counts: Counter[str] = field(default_factory=Counter)
    missing: list[RowOutcome] = field(default_factory=list)


def count_outcomes(batch: Batch, stores: Stores) -> OutcomeCounts:
    """Counts the published rows by outcome, and marks the batch ``finished`` if none of them waits
    in a queue or for a retry. Raises ``Unavailable``."""
    batches, settings = BatchStore(stores.database), stores.settings
    counts: Counter[str] = Counter()
    states: Counter[State | None] = Counter()
    for page in _pages(_published_ids(batch, batches)):
        for state, outcome, _ in _look_up(page, batch, stores):
            states[state] += 1
            counts[outcome] += 1
    del counts[NOT_FOUND], counts[WAITING]
    waiting = batch.sent - counts.total()
    if waiting > 0:
        retention = max(channel.send.retention for channel in settings.channels.values())
        published = batch.changed_at or site_now()
        forgotten = site_now() - published > timedelta(seconds=retention)
        counts[FORGOTTEN if forgotten else WAITING] = waiting
    if not counts[WAITING] + counts[SENDING] and batch.state == PUBLISHED and not batch.failed:
        batches.set_state(batch.name, FINISHED, (PUBLISHED,))
    delivered, undelivered = states[State.DELIVERED], states[State.UNDELIVERED]
    return OutcomeCounts(rows=counts, delivered=delivered, undelivered=undelivered)


def reconcile(
    batch: Batch, rows: Iterable[Row], stores: Stores, on_outcome: Callable[[RowOutcome], None]
) -> Reconciliation:
    """Calls ``on_outcome`` for every row of the source, without keeping the rows in memory. Raises
    ``Unavailable``."""
    batches, settings = BatchStore(stores.database), stores.settings
    begun = batch.created_at or site_now()
    failures = {row.number: row.error or "" for row in batches.stored_rows(batch.name, failed=True)}
    summary = Reconciliation()
    for page in _pages(_with_ids(rows, batch, batches)):
        found = _look_up([(id, 1) for _, id in page], batch, stores)
        for (row, id), (_, outcome, detail) in zip(page, found, strict=True):
            if outcome == NOT_FOUND:
                id = id if row.notification else ""
                row = prepare_row(row, settings, begun)
            if outcome == NOT_FOUND and row.notification is None:
                outcome = REJECTED
                detail = f"{row.column}: {row.problem}" if row.column else row.problem
            elif outcome == NOT_FOUND and row.number in failures:
                outcome, detail = NOT_PUBLISHED, failures[row.number]
            elif outcome == NOT_FOUND and row.number > batch.cursor:
                outcome = NOT_YET
            result = RowOutcome(number=row.number, id=id, outcome=outcome, detail=detail)
            summary.rows += 1
            summary.counts[f"{DEAD}: {detail}" if outcome == DEAD and detail else outcome] += 1
            if outcome == NOT_FOUND and len(summary.missing) < _MAX_MISSING:
                summary.missing.append(result)
            on_outcome(result)
    return summary


def rows_not_withheld(batch: Batch, numbers: Sequence[int], stores: Stores) -> Iterator[int]:
    """Of these valid rows of a complete or cancelled batch, yields those that no cancellation has
    stopped. A dead letter is among them, because it can be replayed. Raises ``Unavailable``."""
    batches = BatchStore(stores.database)
    withheld = (CANCELLED, NOT_FOUND, WAITING) if batch.state == BATCH_CANCELLED else (CANCELLED,)
    for page in _pages(numbers):
        own = batches.own_ids(batch.name, page[0], page[-1])
        found = _look_up([(own.get(n, f"{batch.name}:{n}"), 1) for n in page], batch, stores)
        for number, (_, outcome, _) in zip(page, found, strict=True):
            if outcome not in withheld:
                yield number


def _with_ids(rows: Iterable[Row], batch: Batch, batches: BatchStore) -> Iterator[tuple[Row, str]]:
    """Pairs each row with its id. A row that is invalid today may have been sent under an earlier
    configuration or release, so it gets the id that it had then."""
    stored_rows = batches.stored_rows(batch.name)
    stored_row = next(stored_rows, None)
    for row in rows:
        while stored_row is not None and stored_row.number < row.number:
            stored_row = next(stored_rows, None)
        if row.notification:
            yield row, row.notification.id
        elif stored_row is not None and stored_row.number == row.number:
            yield row, stored_row.id
        else:
            yield row, f"{batch.name}:{row.number}"


def _published_ids(batch: Batch, batches: BatchStore) -> Iterator[tuple[str, int]]:
    """Yields the id and generation of each row that may have been published. Some ids do not exist,
    because not every line of a file begins a row."""
    if batch.is_replay:
        after = 0
        while letters := batches.letters(batch.name, after=after, limit=_PAGE):
            after = letters[-1].number
            yield from (
                (letter.id or "", letter.generation or 1)
                for letter in letters
                if letter.result == LETTER_SENT
            )
        return
    stored_rows = batches.stored_rows(batch.name)
    stored_row = next(stored_rows, None)
    for number in range(1, batch.cursor + 1):
        if stored_row is None or stored_row.number != number:
            yield f"{batch.name}:{number}", 1
        else:
            if stored_row.error is None:
                yield stored_row.id, 1
            stored_row = next(stored_rows, None)


def _look_up(
    rows: Sequence[tuple[str, int]], batch: Batch, stores: Stores
) -> Iterator[tuple[State | None, str, str]]:
    """Yields the state of each id since the given generation, its outcome, and the reason of its
    dead letter."""
    ids = [id for id, _ in rows]
    progress = stores.ledger.progress_of(stores.ledger.summaries(ids)[0])
    records = latest_states(stores.database, ids)
    unsent = {id for id in ids if id not in progress or progress[id].state is not State.SENT}
    deaths = BatchStore(stores.database).last_deaths(unsent)
    for id, since in rows:
        ledger, record = progress.get(id), records.get(id)
        generation, reason = deaths.get(id, (0, ""))
        current = max(since, ledger.generation if ledger else 0)
        letter = Ending(generation=generation, reason=reason) if generation >= current else None
        # Without the ledger, a record from before the batch may be of an earlier use of the id.
        earlier = (
            record and not ledger and batch.created_at and record.changed_at < batch.created_at
        )
        if record and (record.generation < current or (earlier and not letter)):
            record = None
        # The record has judged the whole letter, of which this one lacks the kind and attempts.
        ending = None if record and record.state is State.FAILED else letter
        state = derive_state(StatusEvidence(ledger=ledger, record=record, letter=ending))
        # A receipt has denied an attempt without a response, so its dead letter is still open.
        outcome = DEAD if state is State.UNDELIVERED and letter else OUTCOMES[state]
        yield state, outcome, reason if letter and outcome in (DEAD, UNKNOWN, CANCELLED) else ""


def _pages(items: Iterable[_T]) -> Iterator[list[_T]]:
    rest = iter(items)
    while page := [*islice(rest, _PAGE)]:
        yield page
