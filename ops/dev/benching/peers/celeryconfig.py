"""A Celery application on one of our quorum queues, with late acknowledgement."""

from celery import Celery
from kombu.entity import Exchange, Queue

from benching.peers import settings


def app_for(channel: str) -> Celery:
    queue, routing_key = f"notify.{channel}.normal", f"{channel}.normal"
    app = Celery("peer", broker=settings.told(settings.BROKER))
    app.conf.update(
        broker_transport_options={"confirm_publish": bool(settings.told(settings.CONFIRM))},
        task_queues=[
            Queue(
                queue,
                Exchange("notify", type="topic", no_declare=True),
                routing_key=routing_key,
                queue_arguments={"x-queue-type": "quorum"},
                no_declare=True,
            )
        ],
        task_default_queue=queue,
        task_default_exchange="notify",
        task_default_exchange_type="topic",
        task_default_routing_key=routing_key,
        task_acks_late=True,
        task_reject_on_worker_lost=True,
        task_ignore_result=True,
        worker_prefetch_multiplier=1,
        broker_connection_retry_on_startup=True,
    )
    return app
