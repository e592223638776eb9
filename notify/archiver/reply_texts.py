"""The archiver's job that forwards people's SMS replies to applications, as webhooks (callbacks).

The job reads replies from a RabbitMQ queue, finds the SMS that each one answers, and publishes a
callback for the workers to send. A reply leaves its queue once RabbitMQ has confirmed its callback.
The callback is not stored in SQL first, so a reply's text reaches the SQL archive only if its
callback becomes a dead letter. If the reply answers a sequence (a series of timed notifications,
such as reminders), the sequence is ended before the callback is published.
"""

import logging
import threading
from collections.abc import Sequence
from typing import Any, Final

from notify.archiver.archiver import Archiver, ArchiverOptions, ArchiverQueue
from notify.archiver.mover import move_waiting
from notify.archiver.replies import answered_sms
from notify.archiver.sequence_replies import EndSequence, answer_sequence
from notify.core.directory.replies import ReplyText, decode_reply_text
from notify.core.lifecycle.callbacks import reply_callback_for
from notify.core.message import Envelope
from notify.core.time.clock import site_now
from notify.errors import (
    InvalidNotification,
    MessageError,
    PublishError,
    StoreUnavailable,
    Unavailable,
)
from notify.runtime.telemetry.jobs import Job
from notify.runtime.telemetry.logs import recurring
from notify.runtime.telemetry.metrics import ArchiverMetrics
from notify.stores import Stores
from notify.stores.broker import Outgoing
from notify.stores.broker.topology import REPLIES, encode_for_queue
from notify.stores.erasure_check import require_all_erasures
from notify.stores.reply_owners import with_tenant

log = logging.getLogger(__name__)


def _read_text(method: Any, properties: Any, body: bytes) -> ReplyText | None:
    """Decodes a queued reply. If it cannot become a callback, logs that and returns None."""
    try:
        reply = decode_reply_text(body)
        reply_callback_for(reply, None)
    except (InvalidNotification, MessageError) as error:
        log.error("unreadable reply dropped", extra=recurring(problem=str(error)))
        return None
    return reply


_QUEUE: Final = ArchiverQueue(
    name=REPLIES, read=_read_text, items="replies", consuming="consuming replies"
)
# Batches are small, because each reply needs a query of its own.
_OPTIONS: Final = ArchiverOptions(batch_size=100)


def reply_jobs(
    stores: Stores, metrics: ArchiverMetrics, stop: threading.Event, end: EndSequence | None
) -> dict[str, Job]:
    """Returns the job for the queue of replies, if the site has that queue."""
    if not stores.settings.forwards_replies:
        return {}
    broker, relay = stores.settings.broker, ReplyRelay(stores, metrics, end)
    return {
        "replies": lambda on_alive: Archiver(
            broker, relay, stop=stop, queue=_QUEUE, options=_OPTIONS, on_alive=on_alive
        ).run()
    }


class ReplyRelay:
    """Publishes a callback for each reply, unless its author's data has been erased meanwhile.

    ``Archiver`` consumes the queue, and uses this class in place of a store: it calls ``create`` to
    set up the tables, and ``add`` with each batch. ``end`` ends the sequence that a reply answers.
    """

    def __init__(
        self, stores: Stores, metrics: ArchiverMetrics, end: EndSequence | None = None
    ) -> None:
        self._stores = stores
        self._end_sequence = end
        self._outcomes = metrics.replies

    def create(self) -> None:
        self._stores.records.create()

    def add(self, items: Sequence[ReplyText | None]) -> int:
        """Forwards a batch, and returns the number of callbacks. Safe to repeat.

        Raises ``StoreUnavailable`` whichever server has failed, so that the replies stay queued.
        """
        readable = [*filter(None, items)]
        try:
            # ``with_tenant`` finds the tenant (customer organization) whose number got the reply.
            # It gives None for a reply that is to be dropped, because no tenant has that number.
            wanted = [*filter(None, (with_tenant(self._stores, each) for each in readable))]
            forwarded = self._forward(wanted) if wanted else 0
        except (PublishError, Unavailable) as error:
            raise StoreUnavailable(f"replies cannot be forwarded: {error}") from error
        self._outcomes.labels("forwarded").inc(forwarded)
        self._outcomes.labels("erased").inc(sum(bool(e.callback) for e in wanted) - forwarded)
        self._outcomes.labels("unreadable").inc(len(items) - len(readable))
        return forwarded

    def _forward(self, replies: Sequence[ReplyText]) -> int:
        stores = self._stores
        # Archive the records that wait in Redis first, or a reply might be matched to an older SMS.
        move_waiting(stores.stream, stores.database)
        # Drop the replies whose sender's data was erased after they arrived. If Redis may have lost
        # an erasure, this raises, and the replies wait for the restore.
        require_all_erasures(stores)
        erased = stores.erasures.times({each.sender_key for each in replies})
        remaining = [
            each
            for each in replies
            if each.sender_key not in erased or erased[each.sender_key] < each.received_at
        ]
        if self._end_sequence:
            for each in remaining:
                answer_sequence(each, stores, self._end_sequence)
        # ``callback`` names the webhook that gets the reply. A reply without one only ends a
        # sequence.
        outgoing = [self._callback(each) for each in remaining if each.callback]
        for published in [*stores.publisher.publish_many(outgoing)]:
            if published.error is not None:
                raise published.error
        return len(outgoing)

    def _callback(self, reply: ReplyText) -> Outgoing:
        webhook = reply_callback_for(reply, answered_sms(reply, self._stores.records))
        # Redis remembers an erasure of the sender's data only for a limited time. Count the
        # callback's age from the reply's arrival, so that the callback expires within that time.
        envelope = Envelope(notification=webhook, first_queued=reply.received_at)
        exchange, message = encode_for_queue(envelope, now=site_now())
        return Outgoing(key=None, exchange=exchange, message=message)
