"""The archiver's job that turns the texts of replies into callbacks.

A text is acknowledged once RabbitMQ has confirmed its callback. There is no outbox, so the archive
gets a text only in a dead letter. A sequence that the text answers is ended before that.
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
    """Reads a message of the queue. One that can make no callback is logged, and None."""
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
# Each reply needs a query of its own.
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
    """Publishes a callback for each reply, unless its number has been erased since."""

    def __init__(
        self, stores: Stores, metrics: ArchiverMetrics, end: EndSequence | None = None
    ) -> None:
        self._stores = stores
        self._end_sequence = end
        self._outcomes = metrics.replies

    def create(self) -> None:
        self._stores.records.create()

    def add(self, items: Sequence[ReplyText | None]) -> int:
        """Forwards a batch, and returns the number of callbacks. It may be repeated.

        Raises ``StoreUnavailable`` whichever server has failed, so that the replies stay queued.
        """
        readable = [*filter(None, items)]
        try:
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
        # If the latest SMS's record still waited in Redis, a reply would count for an earlier SMS.
        move_waiting(stores.stream, stores.database)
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
        outgoing = [self._callback(each) for each in remaining if each.callback]
        for published in [*stores.publisher.publish_many(outgoing)]:
            if published.error is not None:
                raise published.error
        return len(outgoing)

    def _callback(self, reply: ReplyText) -> Outgoing:
        webhook = reply_callback_for(reply, answered_sms(reply, self._stores.records))
        # Its age includes the wait for the archiver, so that it cannot outlast an erasure's mark.
        envelope = Envelope(notification=webhook, first_queued=reply.received_at)
        exchange, message = encode_for_queue(envelope, now=site_now())
        return Outgoing(key=None, exchange=exchange, message=message)
