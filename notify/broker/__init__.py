"""RabbitMQ over AMQP, by pika: confirmed publishing, declaring the topology, asking for depths."""

from notify.broker.publisher import Outgoing, Publisher, PublishResult
from notify.broker.queues import QueueDepth, consumers, declare, reach

__all__ = [
    "Outgoing",
    "PublishResult",
    "Publisher",
    "QueueDepth",
    "consumers",
    "declare",
    "reach",
]
