"""The interface through which the code that accepts requests reaches settings and connections.

The web server implements ``IntakeServices``, and passes it to the modules ``keyed_requests``,
``finished_accepting`` and ``publishing``. It is a protocol because this package must not import the
web server or the client, both of which import this package.
"""

from collections.abc import Container, Iterable
from typing import Protocol

from notify.config import Settings
from notify.core.notification import Notification
from notify.errors import NotifyError
from notify.intake.accepting import OnceScheduler
from notify.intake.fairness import Fairness
from notify.runtime.telemetry.metrics import WebMetrics
from notify.stores import Stores
from notify.templates import Templates


class _Confirm(Protocol):
    """The result of publishing one notification: its id, and its error or None."""

    @property
    def id(self) -> str: ...
    @property
    def error(self) -> NotifyError | None: ...


class _MovingClient(Protocol):
    """The part of ``client.ServerClient`` that publishes notifications to RabbitMQ.

    Notifications whose ids are in ``moved`` go to the slower bulk queues. The module ``fairness``
    chooses them, so that one sender's burst does not delay other senders.
    """

    def send(self, notification: Notification, *, moved: Container[str]) -> str: ...
    def send_many(
        self, notifications: Iterable[Notification], *, moved: Container[str]
    ) -> Iterable[_Confirm]: ...


class IntakeServices(Protocol):
    """The settings and connections that all requests to a process share.

    Reloading the configuration replaces some of them. ``schedules`` stores notifications that are
    to be sent later, and ``client`` publishes the others.
    """

    @property
    def settings(self) -> Settings: ...
    @property
    def stores(self) -> Stores: ...
    @property
    def templates(self) -> Templates: ...
    @property
    def schedules(self) -> OnceScheduler: ...
    @property
    def client(self) -> _MovingClient: ...
    @property
    def fairness(self) -> Fairness: ...
    @property
    def metrics(self) -> WebMetrics: ...
