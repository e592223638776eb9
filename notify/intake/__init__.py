"""The entry point for sending: every front end describes a notification as a ``SendRequest``.

``build`` turns a request into a notification, and ``prepare`` checks that against the
configuration. Neither needs a server. Requests made with an API key enter through
``keyed_requests`` or ``finished_accepting``, and pass ``accepting`` and ``publishing``. Those need
Redis and RabbitMQ, and are therefore not imported here.
"""

from notify.intake.building import build, prepare
from notify.intake.request import SendRequest

__all__ = ["SendRequest", "build", "prepare"]
