"""Detects that RabbitMQ has lost the message that would send an open digest. No I/O.

A digest collects a person's notifications (items) in Redis until it is due. Its only timer is a
message that circulates through RabbitMQ's delay queues. Before a new item joins a digest, the
worker asks here whether that timer still exists, and opens a new digest if not.

A false alarm only gives the person a second digest, while a missed loss would leave their new items
in a digest that is never sent.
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

    That is assumed if its queue was recreated, or if the new item was queued well after the timer
    should have returned, and has still arrived first. A backlog delays both, and so causes no false
    alarm. ``record`` is the digest's state in Redis, or None if no worker has handled its timer
    yet.
    """
    # Each case finds when the timer was last published (``since``), for how many seconds it then
    # went into a delay queue (``delay``), and when a worker should next have it (``expected``).
    if record is None:
        # No timer exists yet, and the new item will publish it.
        if not digest.published:
            return False
        # The timer has been published for the first time. Release 0.4 and earlier did not store
        # when.
        since, delay = digest.published_at or digest.opened_at, 0
        expected = digest.published_at or digest.due
    elif digest.resumed_at and digest.resumed_at > record.changed_at:
        # A recovery from a loss has published the timer again since a worker last had it.
        since, delay, expected = digest.resumed_at, 0, digest.resumed_at
    else:
        # A worker has put the timer into a delay queue (``step``), or is handling it and has it
        # locked until ``lease_until``.
        since, delay = record.changed_at, record.step.seconds if record.step else 0
        expected = max(since + timedelta(seconds=delay), record.lease_until or since)
    late = _LATE_WHEN_DUE if item_queued > digest.due else _LATE_WHILE_COLLECTING
    # ``cover`` says whether a queue that held the timer has lost its messages since then. Timers
    # use the queues of the channel ``PERSON``.
    return item_queued > expected + late or losses.cover(PERSON, digest.priority, since, delay)
