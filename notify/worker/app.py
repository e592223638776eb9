"""The Celery application for the ``celery`` command and Flower.

    celery -A notify.worker.app status
    celery -A notify.worker.app inspect active

Workers are started by ``notify worker``, never by ``celery worker``.
"""

from typing import Any

from celery import Celery

from notify.config import load_settings
from notify.stores.broker.celery_app import VerifiedAmqp, celery_settings


def _configure(sender: Celery, **_: Any) -> None:
    sender.config_from_object(celery_settings(load_settings()))


# The configuration is read when it is first needed, not when this module is imported.
app = Celery("notify", set_as_current=False, fixups=[], amqp=VerifiedAmqp)
app.on_configure.connect(_configure, sender=app, weak=False)
