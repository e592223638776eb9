"""Builds the Celery application that is configured for Notify's RabbitMQ queues.

Each worker makes one, and so does the beat, the process that fires schedules. The settings make
Celery acknowledge a message only after it has been handled, dead-letter a failed one, and keep
reconnecting after a connection is lost.
"""

from collections.abc import Sequence
from typing import Any

from celery import Celery
from celery.app.amqp import AMQP
from kombu.entity import Exchange, Queue, binding

from notify.config import Settings
from notify.stores.broker import topology
from notify.stores.broker.kombu_internals import VerifiedConnection

# A read or write on a broker connection that takes longer than this many seconds fails.
_SOCKET_TIMEOUT = 10


class VerifiedAmqp(AMQP):
    """Makes Celery always connect with ``VerifiedConnection``, which verifies TLS host names."""

    Connection = VerifiedConnection


def make_app(settings: Settings) -> Celery:
    """Returns an application without tasks; a worker registers its own."""
    app = Celery("notify", set_as_current=False, fixups=[], amqp=VerifiedAmqp)
    app.config_from_object(celery_settings(settings))
    app.amqp.Connection = VerifiedConnection.with_password(settings.broker.password_file)
    return app


def celery_settings(settings: Settings) -> dict[str, Any]:
    """Returns Celery's settings, in place of defaults that lose, repeat or hold up messages."""
    return {
        "broker_url": ";".join(settings.broker.urls),
        "broker_heartbeat": settings.broker.heartbeat,
        "broker_transport_options": {
            # With confirms on Celery's own connections, a memory or disk alarm in RabbitMQ could
            # stop the consumer. Messages that need a confirm go through ``Publisher``.
            "confirm_publish": False,
            "read_timeout": _SOCKET_TIMEOUT,
            "write_timeout": _SOCKET_TIMEOUT,
            "trusted": settings.broker.ca_file,
        },
        "broker_connection_timeout": settings.broker.connect_timeout,
        "broker_connection_retry": True,
        "broker_connection_retry_on_startup": True,
        "broker_connection_max_retries": None,
        # Without it a channel error (queue deleted, consumer timeout) ends the worker.
        "broker_channel_error_retry": True,
        "task_queues": task_queues(settings.queues()),
        "task_acks_late": True,
        "task_reject_on_worker_lost": True,
        # A failed task is dead-lettered, never acknowledged.
        "task_acks_on_failure": False,
        "task_acks_on_timeout": False,
        "task_create_missing_queues": False,
        "task_default_exchange": topology.EXCHANGE,
        "task_default_exchange_type": "topic",
        "task_ignore_result": True,
        "task_serializer": "json",
        "accept_content": ["json"],
        "result_backend": None,
        "enable_utc": True,
        "timezone": "UTC",
        "worker_consumer": "notify.worker.celery_internals:WorkerConsumer",
        "worker_prefetch_multiplier": 1,
        "worker_detect_quorum_queues": True,
        "worker_disable_rate_limits": True,
        # Threads cannot be cancelled. The redelivered copy is not sent as well, because a worker
        # must first claim a notification in Redis, and the running task has that claim.
        "worker_cancel_long_running_tasks_on_connection_loss": False,
        # These three settings are for the queue that gets the replies to "celery inspect". RabbitMQ
        # 4.3 refuses a queue that is transient and not exclusive, so this one is durable and
        # expires when unused. Each worker's own control queue is defined by
        # ``kombu_internals.ControlMailbox``.
        "control_queue_exclusive": False,
        "control_queue_durable": True,
        "control_queue_expires": 60.0,
        "worker_hijack_root_logger": False,
        "worker_redirect_stdouts": False,
        "worker_send_task_events": False,
    }


def task_queues(pairs: Sequence[tuple[str, str]]) -> list[Queue]:
    """Returns kombu's definition of the work queue for each (channel, priority) pair.

    The definitions match the module ``topology`` exactly, so that Celery can declare them too.
    """
    plan = topology.build(pairs, [1], 1)
    exchanges = {
        each.name: Exchange(each.name, type=each.type, durable=True, arguments=each.arguments)
        for each in plan.exchanges
    }
    # ``returns`` is the exchange through which messages come back from the delay queues.
    main, returns = exchanges[topology.EXCHANGE], exchanges[topology.RETURN_EXCHANGE]
    arguments = {queue.name: queue.arguments for queue in plan.queues}
    return [
        Queue(
            topology.work_queue(*pair),
            exchange=main,
            routing_key=".".join(pair),
            bindings=[binding(e, routing_key=".".join(pair)) for e in (main, returns)],
            queue_arguments=arguments[topology.work_queue(*pair)],
        )
        for pair in pairs
    ]
