"""``GET /health``, for load balancers."""

import asyncio
import time
from typing import Final

from fastapi import APIRouter, Response

from notify.broker import reach
from notify.errors import BrokerUnavailable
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

    return router
