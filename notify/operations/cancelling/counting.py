"""Counts what a cancellation reaches, and for what it comes too late.

Counting reads Redis, the archive and the lengths of the queues, but never a message: RabbitMQ shows
one only by delivering it, which would hold it up and count against its delivery limit. So of the
notifications that no worker has had yet, only a batch's can be counted.
"""

import time
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from typing import Final

from notify.batches import outcomes
from notify.core.labels import PERSON_LABEL
from notify.core.lifecycle.record import State
from notify.core.lifecycle.status import StatusEvidence, derive_state
from notify.core.time.clock import site_now
from notify.errors import ShardUnavailable
from notify.operations.cancelling.recipients import unsent_recipients
from notify.stores import Stores
from notify.stores.archive import RecordFilter
from notify.stores.ledger import Cancellation, LedgerEntry
from notify.stores.ledger.cancellations import ID, RECIPIENT

SCHEDULED: Final = "scheduled"
UNPUBLISHED: Final = "unpublished"
# For how many seconds the ledger is searched.
_SEARCH_TIMEOUT: Final = 10.0


@dataclass(kw_only=True, slots=True)
class CancelReport:
    """What a cancellation reaches, and for what it comes too late."""

    cancellation: Cancellation
    done: bool
    earlier: Cancellation | None = None
    """The cancellation with the same selector that was in force already."""
    counts: Counter[str] = field(default_factory=Counter)
    """Notifications by state: the two above, and those of ``batches.outcomes``."""
    queued_at_most: int | None = 0
    """How many more may be queued that no worker has had; None if RabbitMQ does not answer."""
    sent_last_hour: int | None = None
    last_sent: datetime | None = None
    """These two are not known of a batch."""
    notes: list[str] = field(default_factory=list)
    """Sentences about what goes on publishing, and what could not be counted."""


def count_records(stores: Stores, report: CancelReport) -> None:
    """Counts the matching notifications that a worker has had, as far as the ledger goes back."""
    ledger, by_id = stores.ledger, report.cancellation.kind == ID
    deadline, hour_ago = time.monotonic() + _SEARCH_TIMEOUT, site_now() - timedelta(hours=1)
    seen: set[str] = set()
    report.sent_last_hour = 0
    with suppress(ShardUnavailable):  # The search reports that, after it has read the others.
        if not by_id and ledger.compaction.last_expiry():
            report.notes.append("Those whose entries have been compacted are not counted as sent.")
    for page in _matching(stores, report.cancellation):
        records = {each.id: each for each in page if each and each.id not in seen}
        seen.update(records)
        # A search omits the attempts, which tell a failure from an unknown outcome.
        records |= ledger.records(
            [id for id, each in records.items() if each.state in ("dead", "unknown")]
        )
        for record in records.values():
            state, at = derive_state(StatusEvidence(ledger=record.progress)), record.changed_at
            if state is State.SENT:
                report.sent_last_hour += at > hour_ago
                report.last_sent = max(at, report.last_sent or at)
            report.counts[outcomes.OUTCOMES[state]] += 1
        if time.monotonic() > deadline:
            report.notes.append(
                f"Counting stopped after {_SEARCH_TIMEOUT:g} s, so the true numbers may be higher."
                " That does not limit the cancellation."
            )
            return


def _matching(stores: Stores, cancellation: Cancellation) -> Iterator[Iterable[LedgerEntry | None]]:
    """Yields pages of the ledger's records. Only the archive knows their recipients."""
    ledger, value = stores.ledger, cancellation.value
    if cancellation.kind == ID:
        yield [ledger.record(value)]
        yield ledger.records(unsent_recipients(value, ledger)).values()
    elif cancellation.kind != RECIPIENT:
        yield from ledger.search(cancellation.selector)
    else:
        for wanted in (
            RecordFilter(recipient_key=value),
            RecordFilter(labels={PERSON_LABEL: value}),
        ):
            while True:
                page = stores.records.find(wanted)
                own = (e for e in page.records if wanted.labels or e.recipient_key == value)
                yield ledger.records({each.id for each in own}).values()
                if not page.next:
                    break
                wanted = replace(wanted, cursor=page.next)
