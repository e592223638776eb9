"""Notices that RabbitMQ no longer has the message that would send an open digest. Pure.

A wrong suspicion costs the person a second digest. A missed one would swallow their new items.
"""

from datetime import datetime, timedelta
from typing import Final

from notify.core.workflows.runs import PERSON
from notify.stores.ledger import LedgerEntry
from notify.stores.ledger.digests import Digest
from notify.stores.losses.queue_losses import QueueLosses

# How late a message may return from its delay queue, before and after its digest is due.
_LATE_WHILE_COLLECTING: Final = timedelta(seconds=30)
_LATE_WHEN_DUE: Final = timedelta(seconds=3)


def is_timer_gone(
    digest: Digest, record: LedgerEntry | None, losses: QueueLosses, item_queued: datetime
) -> bool:
    """Whether the queued message that would send an open digest appears to be lost.

    That is assumed if its queue was recreated, or an item that was queued later has overtaken it. A
    backlog delays both, and so raises no suspicion.
    """
    if record is None:
        if not digest.published:  # the item will publish it
            return False
        since, delay = digest.published_at or digest.opened_at, 0
        expected = digest.published_at or digest.due
    elif digest.resumed_at and digest.resumed_at > record.changed_at:
        since, delay, expected = digest.resumed_at, 0, digest.resumed_at
    else:
        since, delay = record.changed_at, record.step.seconds if record.step else 0
        expected = max(since + timedelta(seconds=delay), record.lease_until or since)
    late = _LATE_WHEN_DUE if item_queued > digest.due else _LATE_WHILE_COLLECTING
    return item_queued > expected + late or losses.cover(PERSON, digest.priority, since, delay)
