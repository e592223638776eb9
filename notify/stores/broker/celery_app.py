"""Configures Celery for Notify's queues. The workers and the beat each make such an application."""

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
    """Makes Celery use ``VerifiedConnection`` wherever it connects."""

    Connection = VerifiedConnection


def make_app(settings: Settings) -> Celery:
    """Returns an application without tasks; a worker registers its own."""
    app = Celery("notify", set_as_current=False, fixups=[], amqp=VerifiedAmqp)
    app.config_from_object(celery_settings(settings))
    app.amqp.Connection = VerifiedConnection.with_password(settings.broker.password_file)
    return app


def celery_settings(settings: Settings) -> dict[str, Any]:
    """Celery's settings. Each is there because its default loses, repeats or stops something."""
    return {
        "broker_url": ";".join(settings.broker.urls),
        "broker_heartbeat": settings.broker.heartbeat,
        "broker_transport_options": {
            # Confirms on Celery's own connections would let an alarm stop the consumer; what must
            # be confirmed goes through notify.stores.broker.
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
        # Threads cannot be cancelled; the ledger's claim keeps the redelivered copy from sending.
        "worker_cancel_long_running_tasks_on_connection_loss": False,
        # The queue for the answers to "celery inspect" (for a worker's own see ControlMailbox):
        # RabbitMQ 4.3 refuses one that is transient and not exclusive, so it is durable, and goes
        # away by itself.
        "control_queue_exclusive": False,
        "control_queue_durable": True,
        "control_queue_expires": 60.0,
        "worker_hijack_root_logger": False,
        "worker_redirect_stdouts": False,
        "worker_send_task_events": False,
    }


def task_queues(pairs: Sequence[tuple[str, str]]) -> list[Queue]:
    """The work queues exactly as the topology has them, so that Celery may declare them too."""
    plan = topology.build(pairs, [1], 1)
    exchanges = {
        each.name: Exchange(each.name, type=each.type, durable=True, arguments=each.arguments)
        for each in plan.exchanges
    }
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
