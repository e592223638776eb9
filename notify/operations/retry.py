"""``notify retry``: moves messages from the delay queues to their work queues before their time.

A message is acknowledged in its delay queue only after RabbitMQ has confirmed it in the new place.
If the process is killed in between, there are two copies of one attempt, and the ledger lets only
the first of them be sent.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import replace
from itertools import islice, starmap
from typing import Final

from notify.config import Settings
from notify.core.message import ATTEMPT, RATE_LIMITED, Message, header_count
from notify.errors import UsageError
from notify.lookup.queues import delay_queues
from notify.stores.broker import Outgoing, Publisher
from notify.stores.broker.connection import connect
from notify.stores.broker.queues import count_queues
from notify.stores.broker.topology import RETURN_EXCHANGE

# So many messages may be unconfirmed at a time.
_WINDOW: Final = 100


def count_delayed(settings: Settings, queues: Sequence[str] = ()) -> dict[str, int]:
    """Counts the messages in these delay queues, or in all; empty queues are left out.

    Raises ``UsageError`` for a name that is no delay queue's, and ``BrokerUnavailable``.
    """
    known, broker = delay_queues(settings), settings.broker
    for name in queues:
        if name not in known:
            raise UsageError(f"{name}: is not a delay queue; notify queues --all lists them")
    counts = count_queues(broker, queues or [*known])
    return {name: each.ready for name, each in counts.items() if each.ready}


def retry_now(settings: Settings, counts: Mapping[str, int]) -> Iterator[str]:
    """Moves up to so many messages from each delay queue, and yields its name for each message.

    The bound keeps a message that fails again from going round for ever. Raises
    ``BrokerUnavailable`` and ``PublishError``; what was not moved then waits out its delay.
    """
    broker = settings.broker
    with closing(Publisher(broker)) as publisher:
        for queue, count in counts.items():
            with closing(connect(broker)) as source:
                waiting = source.drain(queue, prefetch=2 * _WINDOW, timeout=broker.confirm_timeout)
                messages = starmap(_returning, islice(waiting, count))
                for result in publisher.publish_many(messages, window=_WINDOW):
                    if result.error is not None:
                        raise result.error
                    source.acknowledge(result.key)
                    yield queue


def _returning(tag: int, message: Message) -> Outgoing:
    """Addresses a delayed message as if its delay had ended."""
    return Outgoing(key=tag, exchange=RETURN_EXCHANGE, message=as_early_retry(message))


def as_early_retry(message: Message) -> Message:
    # RabbitMQ's own headers, such as x-delivery-count, belong to the old queue.
    headers = {name: value for name, value in message.headers.items() if not name.startswith("x-")}
    # An early retry uses up none, or repeating this during an outage would use up all.
    free = header_count(headers, RATE_LIMITED) + 1
    if free < header_count(headers, ATTEMPT):
        headers[RATE_LIMITED] = free
    return replace(message, headers=headers)
