"""RabbitMQ: the topology as data, confirmed publishing, queue depths, the management API.

Consuming is in ``delivery`` and ``archiver``. Everything that connects takes ``BrokerSettings``.

Touches RabbitMQ over AMQP (``pika``, with ``tenacity`` for reconnecting) and its management API
(``requests``).
"""

from notify.stores.broker.publisher import Outgoing, Publisher, PublishResult
from notify.stores.broker.queues import QueueDepth, consumers, declare, reach

__all__ = [
    "Outgoing",
    "PublishResult",
    "Publisher",
    "QueueDepth",
    "consumers",
    "declare",
    "reach",
]
