"""What became of the rows of a batch after they were published.

The ledger is asked for the rows' ids, hundreds at a time, and the archive for those that the ledger
does not have as sent. That takes a second per 100,000 rows, and only when somebody asks.
Counters updated by each delivery would slow every message and still be wrong: a row may be a copy
of another, or die, be replayed and arrive. The ids are known without the file: most consist of the
batch's name and the row's number, and the others are stored.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from itertools import islice
from typing import Final, TypeVar

from notify.batches.batch import FINISHED, PUBLISHED, Batch, Row
from notify.batches.preview import prepare_row
from notify.batches.store import SENT as LETTER_SENT
from notify.batches.store import BatchStore
from notify.config import Settings
from notify.core.outcomes import Reason
from notify.ledger import Ledger

SENT: Final = "sent"
WAITING: Final = "waiting"
SENDING: Final = "sending"
DEAD: Final = "dead"
CANCELLED: Final = "cancelled"
UNKNOWN: Final = "unknown"
"""Nobody knows whether it arrived."""
FORGOTTEN: Final = "forgotten"
"""It was published so long ago that the ledger knows nothing of it any more."""
REJECTED: Final = "rejected"
NOT_PUBLISHED: Final = "not published"
NOT_YET: Final = "not yet published"
NOT_FOUND: Final = "not found"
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
class Reconciliation:
    """``counts`` has the rows by outcome. ``missing`` lists the first published rows that neither
    ledger nor archive knows: they are still in a queue, or their retention has passed."""

    rows: int = 0
    counts: Counter[str] = field(default_factory=Counter)
    missing: list[RowOutcome] = field(default_factory=list)


def count_outcomes(
    batch: Batch, batches: BatchStore, ledger: Ledger, settings: Settings
) -> Counter[str]:
    """Counts the published rows by outcome, and marks the batch ``finished`` if none of them waits
    in a queue or for a retry. Raises ``Unavailable``."""
    counts: Counter[str] = Counter()
    for page in _pages(_published_ids(batch, batches)):
        counts.update(outcome for outcome, _ in _look_up(page, batches, ledger))
    del counts[NOT_FOUND], counts[WAITING]
    waiting = batch.sent - counts.total()
    if waiting > 0:
        retention = max(channel.send.retention for channel in settings.channels.values())
        published = batch.changed_at or datetime.now(UTC)
        forgotten = datetime.now(UTC) - published > timedelta(seconds=retention)
        counts[FORGOTTEN if forgotten else WAITING] = waiting
    if not counts[WAITING] + counts[SENDING] and batch.state == PUBLISHED and not batch.failed:
        batches.set_state(batch.name, FINISHED, (PUBLISHED,))
    return counts


def reconcile(
    batch: Batch,
    rows: Iterable[Row],
    batches: BatchStore,
    ledger: Ledger,
    settings: Settings,
    on_outcome: Callable[[RowOutcome], None],
) -> Reconciliation:
    """Calls ``on_outcome`` for every row of the source, without keeping the rows in memory. Raises
    ``Unavailable``."""
    begun = batch.created_at or datetime.now(UTC)
    failures = {row.number: row.error or "" for row in batches.stored_rows(batch.name, failed=True)}
    summary = Reconciliation()
    for page in _pages(rows):
        ids = [(row.notification.id, 1) if row.notification else ("", 1) for row in page]
        for row, (outcome, detail) in zip(page, _look_up(ids, batches, ledger), strict=True):
            id = row.notification.id if row.notification else ""
            if outcome == NOT_FOUND:
                row = prepare_row(row, settings, begun)
            if row.notification is None:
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
    ids: Iterable[tuple[str, int]], batches: BatchStore, ledger: Ledger
) -> Iterator[tuple[str, str]]:
    """Yields the outcome of each id since the given generation, and the reason if it died."""
    ids = [*ids]
    records, _ = ledger.summaries([id for id, _ in ids])
    unsent = {id for id, _ in ids if id not in records or records[id].state != SENT}
    deaths = batches.last_deaths(unsent)
    for id, since in ids:
        record, (generation, reason) = records.get(id), deaths.get(id, (0, ""))
        if record is not None and record.state == SENT:
            yield SENT, ""
        elif generation >= max(since, record.generation if record else 0):
            unknown = record is not None and record.state == "unknown"
            cancelled = reason == Reason.CANCELLED
            yield UNKNOWN if unknown else CANCELLED if cancelled else DEAD, reason
        elif record is None:
            yield NOT_FOUND, ""
        else:
            yield record.state, ""  # waiting, sending, dead or unknown


def _pages(items: Iterable[_T]) -> Iterator[list[_T]]:
    rest = iter(items)
    while page := [*islice(rest, _PAGE)]:
        yield page
