"""Counts, times and logs requests, and measures the lag of the loop that serves them."""

import asyncio
import logging
import time
from http import HTTPMethod
from typing import Final

from starlette.requests import ClientDisconnect
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from notify.runtime.telemetry.logs import event, recurring
from notify.runtime.telemetry.loop_lag import watch_lag
from notify.runtime.telemetry.metrics import OTHER, WebMetrics, bounded_label

log = logging.getLogger(__name__)

_METHODS: Final = frozenset(HTTPMethod)
# nginx's status for a client that left before it was answered.
_CLIENT_LEFT: Final = 499


class RequestMonitor:
    """ASGI middleware around the application ``name``, which is "api" or "console".

    It knows a request by the pattern of its route, because a path or a query can hold a secret or a
    recipient. A success is logged at DEBUG. Anybody can cause failures, so equal ones are logged
    once a minute, with their number.
    """

    def __init__(self, app: ASGIApp, name: str, metrics: WebMetrics) -> None:
        self._app = app
        self._name = name
        self._metrics = metrics

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] == "lifespan":
            lag = self._metrics.loop_lag_seconds.labels(self._name)
            watch_lag(asyncio.get_running_loop().call_later, lag.observe)
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return
        began, status, failure = time.perf_counter(), 500, None

        async def remember_status(message: Message) -> None:
            nonlocal status
            status = message.get("status", status)
            await send(message)

        try:
            await self._app(scope, receive, remember_status)
        except ClientDisconnect:
            status = _CLIENT_LEFT
        except Exception as error:
            # Starlette has answered already, and raises the error again for the log.
            status, failure = 500, error

        seconds = time.perf_counter() - began
        method = bounded_label(scope["method"], _METHODS)
        route = getattr(scope.get("route"), "path_format", OTHER)
        self._metrics.requests.labels(self._name, method, route, status).inc()
        self._metrics.request_seconds.labels(self._name, route).observe(seconds)
        fields = {"app": self._name, "method": method, "route": route, "status": str(status)}
        ms = round(seconds * 1000)
        if status >= 500:
            log.error("request failed", extra=recurring(**fields, ms=ms), exc_info=failure)
        elif status >= 400:
            log.info("request refused", extra=recurring(**fields, ms=ms))
        elif log.isEnabledFor(logging.DEBUG):
            log.debug("request answered", extra=event(**fields, ms=ms))
