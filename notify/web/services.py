"""What the handlers work with: the settings, and the connections that all requests share."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Annotated

from fastapi import Depends, Request

from notify.batches.replay import Replays, open_replays
from notify.client import Client
from notify.config import Settings
from notify.schedules.store import Schedules
from notify.telemetry.metrics import WebMetrics


@dataclass(kw_only=True, slots=True)
class Services:
    """All of these are thread-safe. ``settings`` is replaced when the configuration is reloaded."""

    settings: Settings
    metrics: WebMetrics
    client: Client
    replays: Replays
    schedules: Schedules


@contextmanager
def open_services(settings: Settings) -> Iterator[Services]:
    """Opens the connections, and closes them at the end."""
    with (
        Client(settings) as client,
        open_replays(settings) as replays,
        Schedules(settings) as schedules,
    ):
        yield Services(
            settings=settings,
            metrics=WebMetrics(),
            client=client,
            replays=replays,
            schedules=schedules,
        )


# FastAPI would give an ordinary function a thread.
async def _of_request(request: Request) -> Services:
    services: Services = request.app.state.services
    return services


ServicesDep = Annotated[Services, Depends(_of_request)]
