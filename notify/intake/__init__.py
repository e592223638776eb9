"""Validates requests to send a notification, and accepts them for delivery.

Every front end, such as the HTTP API, the command line or the Python client, describes what to send
as a ``SendRequest``. ``build`` turns a request into a notification, and ``prepare`` checks that
notification against the configuration. Neither needs a server.

A request made with an API key enters through ``keyed_requests``, or through ``finished_accepting``
if it is a complete MIME email. It then passes ``accepting`` (duplicates and rate limits) and
``publishing``. Those modules need Redis and RabbitMQ, and are therefore not imported here.
"""

from notify.intake.building import build, prepare
from notify.intake.request import SendRequest

__all__ = ["SendRequest", "build", "prepare"]
