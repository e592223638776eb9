"""Finds out whether RabbitMQ has refused a message because its queue is full or is down.

RabbitMQ sends the same negative confirm in both cases, but the remedies differ. So after a refusal,
``Publisher`` has this module look at the queue's counts and choose between ``QueueFull`` and its
subclass ``QueueDown``.
"""

import math
import time
from contextlib import closing
from typing import Final

from notify.config import BrokerSettings
from notify.core.message import Message
from notify.errors import BrokerUnavailable, QueueDown, QueueFull
from notify.runtime.loop import in_thread
from notify.stores.broker.connection import connect
from notify.stores.broker.topology import ARCHIVER_QUEUES, EXCHANGE, direct_to_queue

# The timeout for one check of a queue, and how long its result is reused, both in seconds.
_PATIENCE: Final = 1.0
_VALID_FOR: Final = 1.0


class Refusals:
    """Finds the cause of refusals. It keeps no connection, so it is safe in threads and forks."""

    def __init__(self) -> None:
        self._checks: dict[str, tuple[float, bool]] = {}

    def explain(
        self, broker: BrokerSettings, exchange: str, message: Message, deadline: float
    ) -> QueueFull:
        """Returns the error for a message that was just refused. ``deadline`` is monotonic."""
        if (queue := _queue_of(exchange, message)) is None:
            return QueueFull()
        now = time.monotonic()
        checked_at, is_down = self._checks.get(queue, (-math.inf, False))
        if now - checked_at > _VALID_FOR:
            self._checks[queue] = now, is_down  # so that other threads do not check as well
            is_down = in_thread(_is_down, broker, queue, min(deadline, now + _PATIENCE))
            self._checks[queue] = time.monotonic(), is_down
        if is_down:
            return QueueDown(f"RabbitMQ: the queue {queue} is down; run: notify doctor")
        return QueueFull()


def _queue_of(exchange: str, message: Message) -> str | None:
    """Returns the name of the queue that a message was meant for, or None if that is unknown."""
    if exchange == EXCHANGE:
        return direct_to_queue(message)[1].routing_key
    if exchange in ARCHIVER_QUEUES:  # each has an exchange of its name
        return exchange
    return None if exchange else message.routing_key


def _is_down(broker: BrokerSettings, queue: str, deadline: float) -> bool:
    """Whether a queue that has just refused a message is down, rather than full.

    A queue that is down reports neither messages nor consumers. A full queue has messages, or a
    consumer that has taken them since.
    """
    try:
        with closing(connect(broker, deadline=deadline)) as connection:
            counts = connection.call("queue_declare", queue, passive=True, deadline=deadline)
    except BrokerUnavailable:
        return False
    return not (counts.message_count or counts.consumer_count)
