"""Notify's access to RabbitMQ, in whose queues notifications wait for a worker.

``topology`` describes the exchanges and queues, ``queues`` declares them and counts their messages,
``publisher`` publishes with confirms, and ``celery_app`` configures Celery. The code that consumes
messages is in the packages ``delivery`` and ``archiver``. Everything that connects takes
``BrokerSettings``.

The package talks to RabbitMQ over AMQP (``pika``, with ``tenacity`` for reconnecting) and through
its management API (``requests``).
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
