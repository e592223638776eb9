"""What accepting a request with an API key needs of the process that serves it."""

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
    @property
    def id(self) -> str: ...
    @property
    def error(self) -> NotifyError | None: ...


class _MovingClient(Protocol):
    """``client.ServerClient``, which publishes the ``moved`` ids to the bulk queues."""

    def send(self, notification: Notification, *, moved: Container[str]) -> str: ...
    def send_many(
        self, notifications: Iterable[Notification], *, moved: Container[str]
    ) -> Iterable[_Confirm]: ...


class IntakeServices(Protocol):
    """The settings and connections that all requests share. A reload replaces some of them."""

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
