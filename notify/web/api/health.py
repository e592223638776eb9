"""``GET /health`` for load balancers, and ``GET /live`` and ``GET /ready`` for platforms."""

import asyncio
import time
from typing import Final

from fastapi import APIRouter, Response
from fastapi.responses import PlainTextResponse

from notify.errors import BrokerUnavailable
from notify.runtime.telemetry.vitals import VITALS
from notify.stores.broker import reach
from notify.web.services import ServicesDep

# Anybody may ask, so one look at RabbitMQ serves all requests of so many seconds.
_VALID_FOR: Final = 2.0


def health_router() -> APIRouter:
    router, looking = APIRouter(tags=["service"]), asyncio.Lock()
    status, valid_until = 503, 0.0

    @router.head("/health", include_in_schema=False)
    @router.get(
        "/health",
        response_class=Response,
        response_description="RabbitMQ can be reached.",
        responses={503: {"description": "RabbitMQ cannot be reached."}},
    )
    async def check_health(services: ServicesDep) -> Response:
        """Reports by its status code whether this process can send, which needs only RabbitMQ."""
        nonlocal status, valid_until
        async with looking:
            if time.monotonic() >= valid_until:
                try:
                    # Not one of FastAPI's threads, which may all be waiting for RabbitMQ.
                    await asyncio.to_thread(reach, services.settings.broker)
                    status = 200
                except BrokerUnavailable:
                    status = 503
                valid_until = time.monotonic() + _VALID_FOR
        return Response(status_code=status)

    @router.api_route("/live", methods=["GET", "HEAD"], include_in_schema=False)
    async def check_live() -> Response:
        problem = VITALS.why_not_live()
        return PlainTextResponse(f"{problem or 'ok'}\n", 503 if problem else 200)

    @router.api_route("/ready", methods=["GET", "HEAD"], include_in_schema=False)
    async def check_ready() -> Response:
        """No server's outage counts: unsubscribes and STOP must get through to what still works."""
        return PlainTextResponse("ok\n")

    return router
