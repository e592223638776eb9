"""Shared values and helpers for notifications that publish other notifications.

Some notifications are parents: a broadcast publishes a child for each person in its audience, and
an event a child for each webhook endpoint. This is called a fan-out. A parent that is submitted
again republishes those of its children that were lost. This module has what the code for these
tasks shares: it publishes the children, and builds the entries of the parent's history.

Every worker loads this module, so it must not import the templates.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime
from typing import NamedTuple

from notify.core.message import Envelope, Message
from notify.core.notification import Notification
from notify.core.workflows.broadcasts import FanOutProgress
from notify.core.workflows.history import HistoryEvent
from notify.core.workflows.runs import EVENT, ROUTER, HistoryKind
from notify.runtime.loop import in_thread
from notify.stores.broker import Outgoing, Publisher
from notify.stores.broker.topology import encode_for_queue
from notify.stores.ledger import HistoryEntry, LedgerEntry


class Copy(NamedTuple):
    """A lost notification to publish again, with the state that Redis has for its id.

    ``moved`` says whether it goes to the bulk queue although its priority is normal.
    """

    notification: Notification
    record: LedgerEntry
    moved: bool = False


@dataclass(frozen=True, slots=True)
class Continuing:
    """The outcome of a fan-out that has more pages to publish.

    The parent is queued again as ``notification``. Before that it waits ``pause`` seconds in its
    worker, or goes through the shortest delay queue if ``slowly`` is set. If its children were
    ``moved`` to the bulk queues, the parent goes there too.
    """

    notification: Notification
    slowly: bool = False
    pause: float = 0.0
    moved: bool = False


def publish_all(publisher: Publisher, messages: Iterator[Outgoing]) -> None:
    """Consumes and publishes ``messages`` in a thread, and waits until RabbitMQ confirms all."""

    def publish() -> None:
        for result in publisher.publish_many(messages):
            if result.error is not None:
                raise result.error

    in_thread(publish)


def member_message(parent: Envelope, member: Notification, now: datetime) -> tuple[str, Message]:
    """Returns the exchange and the AMQP message with which to publish the child ``member``."""
    # A cancellation covers what was queued before it, so the child gets the parent's queueing time.
    # It also inherits ``deferred``, the seconds of waiting that do not count as time for retries.
    envelope = Envelope(
        notification=member,
        first_queued=parent.first_queued,
        deferred=parent.deferred,
        moved=parent.moved,
    )
    return encode_for_queue(envelope, now=now)


def summary_event(
    parent: Envelope, progress: FanOutProgress, detail: str, now: datetime
) -> HistoryEntry:
    """Returns the last entry of a parent's history.

    Its ``code`` has three numbers, such as "9,1,10": the children that were published, the members
    of the audience who were excluded, and the size of the audience.
    """
    counts = f"{progress.published},{progress.excluded},{progress.audience}"
    return event_entry(HistoryEvent(HistoryKind.BROADCAST, detail, counts), parent, now)


def event_entry(event: HistoryEvent, envelope: Envelope, now: datetime) -> HistoryEntry:
    """Converts a ``HistoryEvent`` to the entry that is stored in a notification's history."""
    # An entry has the form of an attempt to send. ``ROUTER`` and ``EVENT`` are the placeholders for
    # the provider and the outcome, which an event does not have.
    return HistoryEntry(
        generation=envelope.generation,
        attempt=envelope.attempt,
        at=now.isoformat(timespec="milliseconds"),
        provider=ROUTER,
        outcome=EVENT,
        reason=event.kind,
        detail=event.detail,
        code=event.code,
        event_fields=event.stored_fields,
    )
