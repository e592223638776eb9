"""Publishes second tries: undelivered SMS or WhatsApp messages, sent again by another provider.

If the channel allows second tries, a worker that sends such a message keeps a copy in Redis for a
few minutes. If the provider's delivery receipt says "undelivered", the archiver process publishes
that copy as generation 2 (the second send under the same id). If a later receipt makes the second
try pointless, the archiver cancels it. If no second try follows, the archiver updates the record,
so that the first result becomes final.

The module ``core.lifecycle.second_tries`` has the rules. Every step is safe to repeat.
"""

import logging
from collections import deque
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

from notify.archiver.poller import Poll
from notify.core.channels import has_phone_numbers
from notify.core.lifecycle.receipts import DeliveryReceipt, ReceiptState
from notify.core.lifecycle.record import NotificationRecord, State
from notify.core.lifecycle.second_tries import (
    FIRST,
    awaits_second_try,
    is_second_try,
    is_stopped_by,
)
from notify.core.lifecycle.settlement import awaiting_run
from notify.core.time.clock import site_now
from notify.errors import ShardUnavailable
from notify.runtime.telemetry.logs import event
from notify.runtime.telemetry.metrics import ArchiverMetrics
from notify.stores import Stores
from notify.stores.broker import Publisher
from notify.stores.broker.topology import encode_for_queue
from notify.stores.ledger import Cancellation
from notify.stores.ledger.cancellations import ID

log = logging.getLogger(__name__)

_PAGE: Final = 500
_MOST_NEEDLESS: Final = 10_000
_STOPPED_BY: Final = "a receipt for its first try"


class SecondTryRelay:
    """Acts on the receipts of messages that have a copy for a second try.

    Methods raise ``Unavailable``.
    """

    def __init__(self, stores: Stores, metrics: ArchiverMetrics, publisher: Publisher) -> None:
        self._stores = stores
        self._ledger = stores.ledger
        self._metrics = metrics
        self._publisher = publisher
        self._needless: deque[str] = deque(maxlen=_MOST_NEEDLESS)
        # The id after which ``tidy`` reads its next page of records.
        self._after = ""

    def follow(self, record: NotificationRecord, generations: Sequence[NotificationRecord]) -> None:
        """After a receipt for ``record``, starts or stops a second try, or counts its delivery.

        ``generations`` are the records of all sends under that id, oldest first. Raises
        ``PublishError``.
        """
        first, id = generations[0], record.id
        if is_second_try(record, first):
            # The receipt is for the second try. The metrics count that try as delivered only if it
            # arrived and the first did not.
            if record.state is State.DELIVERED and first.state is State.UNDELIVERED:
                self._count(first, "delivered")
        elif record.generation != FIRST or first.second_try_until is None:
            # The receipt is for a later send, or no second try is possible for this message.
            return
        elif is_stopped_by(self._stores.records.receipts([id]).get(id, ())):
            # A receipt says that the first try has arrived after all, or is not wanted.
            self._stop(first)
        elif awaits_second_try(generations[-1]) and (second := self._ledger.second_tries.get(id)):
            # The first try is undelivered, and its copy still exists, so publish the copy.
            # The time spent with the first provider must not use up the time allowed for retries,
            # so it is declared as ``deferred``, which extends that allowance.
            now = site_now()
            waited = max(0, int((now - second.first_queued).total_seconds()))
            self._publisher.publish(*encode_for_queue(second.evolve(deferred=waited), now=now))
            self._count(first, "queued")
            log.info("second try queued", extra=event(id=id, provider=first.provider))

    def _stop(self, first: NotificationRecord) -> None:
        """Stops a second try that is queued, or that waits for a retry."""
        id = first.id
        self._ledger.second_tries.drop(id)
        # The ledger is Redis's state of each id. If a worker has already taken up the second try,
        # cancel the id, which covers everything that was accepted under it until now.
        entry = self._ledger.record(id)
        if entry and is_second_try(entry, first) and entry.state in (State.SENDING, State.WAITING):
            cancellation = Cancellation(
                kind=ID, value=id, before=self._ledger.now(), by=_STOPPED_BY
            )
            self._ledger.cancel(cancellation.with_expiry(self._stores.settings.retentions()))

    def _count(self, first: NotificationRecord, outcome: str) -> None:
        labels = first.channel, first.priority, first.provider, outcome
        self._metrics.second_tries.labels(*labels).inc()

    def remember_receipts(self, receipts: Iterable[DeliveryReceipt]) -> None:
        """Remembers which copies these receipts make unnecessary, for ``tidy`` to delete.

        The list need not survive a restart, because a copy expires within minutes anyway.
        """
        # A copy is unnecessary if the recipient has blocked the message or opted out
        # (``unwanted``), or if the whole message was delivered, not just one ``part`` of a long
        # SMS.
        self._needless.extend(
            each.id
            for each in receipts
            if each.id and has_phone_numbers(each.channel)
            if each.unwanted or (each.state is ReceiptState.DELIVERED and not each.part)
        )

    def has_work(self, poll: Poll) -> bool:
        return bool(self._needless) or poll.archive.awaits_second_tries

    def tidy(self) -> None:
        """Deletes unnecessary copies, and finalizes a page of records that will get no second try.

        A record gets none if its copy has expired or was deleted, or its second try ended unsent.
        """
        needless = [self._needless.popleft() for _ in range(len(self._needless))]
        with suppress(ShardUnavailable):
            self._ledger.second_tries.drop(*needless)
        page = self._stores.records.awaiting_second_tries(self._after, _PAGE)
        self._after = page[-1].id if len(page) == _PAGE else ""
        # Take one partition of Redis's data at a time, so that a shard that is down does not hold
        # up the others.
        for records in self._ledger.partitions.group(page, lambda each: each.id).values():
            with suppress(ShardUnavailable):
                self._end_waits(records)

    def _end_waits(self, records: Sequence[NotificationRecord]) -> None:
        """Finalizes the records that have neither a copy in Redis nor a second try under way."""
        # Check the copies before the generations: a worker that takes up a second try deletes the
        # copy and begins the next generation in one step, so the opposite order could miss both.
        ids = {each.id for each in records}
        ids -= self._ledger.second_tries.existing(ids)
        ids -= {id for id, each in self._ledger.records(ids).items() if each.generation != FIRST}
        if ended := [replace(each, second_try_until=None) for each in records if each.id in ids]:
            # A workflow's run may be waiting for the message's final receipt, to decide on its next
            # step. Tell it that the message was not delivered (False).
            marks = [(run, each.id, False) for each in ended if (run := awaiting_run(each))]
            if marks:
                self._ledger.runs.remember_receipts(marks)
            self._stores.records.end_second_tries(ended)
