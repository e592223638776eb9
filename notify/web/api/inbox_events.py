"""``GET /p/TOKEN/inbox/events``: server-sent events that tell a browser to fetch its inbox again.

An event carries no item and no count, so a lost or repeated one cannot make a page wrong.
"""

import asyncio
import time
from contextlib import suppress
from typing import Final

from fastapi import APIRouter, Request, Response
from starlette.types import Receive, Scope, Send

from notify.config.links import LINKS_PATH, Link
from notify.web.api.inbox import LinkRoute
from notify.web.api.problems import ProblemError
from notify.web.inbox_streams import InboxStream, TooManyStreams
from notify.web.services import Services

# Proxies usually close a connection that has been silent for a minute.
HEARTBEAT_SECONDS: Final = 30.0
# The changes within this many seconds after an event become one further event.
_LEAST_GAP: Final = 0.25
_RECONNECT_AFTER: Final = 0.5
_CHANGED: Final = b"data: changed\n\n"
_EXPIRED: Final = b"data: expired\n\n"
_HEARTBEAT: Final = b":\n\n"
_HEADERS: Final = {
    "Content-Type": "text/event-stream",
    # A proxy must neither compress the events nor hold them back.
    "Cache-Control": "no-store, no-transform",
    "X-Accel-Buffering": "no",
}


class _EventStream(Response):
    """Starlette's ``StreamingResponse`` would need more memory for each idle stream."""

    def __init__(self, services: Services, link: Link, headers: dict[str, str]) -> None:
        self.status_code = 200
        self.background = None
        self.init_headers(headers)
        self._services = services
        self._link = link

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        services, link = self._services, self._link
        assert link.expires_at is not None
        try:
            with services.inbox_streams.open(link.person, services.settings.inbox) as stream:
                start = {"type": "http.response.start", "status": 200, "headers": self.raw_headers}
                await send(start)
                writing = asyncio.create_task(self._write(stream, send))
                watching = asyncio.create_task(_end_on_disconnect(stream, receive))
                try:
                    async with asyncio.timeout(link.expires_at - time.time()):
                        last = b"retry: %d\n\n" % ((_RECONNECT_AFTER + await stream.ended) * 1000)
                except TimeoutError:
                    last = _EXPIRED
                finally:
                    writing.cancel()
                    watching.cancel()
        except TooManyStreams as error:
            raise ProblemError(
                "too-many-streams", str(error), retry_after=HEARTBEAT_SECONDS
            ) from None
        await send({"type": "http.response.body", "body": last})

    async def _write(self, stream: InboxStream, send: Send) -> None:
        # The first event covers what happened between the browser's last fetch and now.
        body = _CHANGED
        while True:
            await send({"type": "http.response.body", "body": body, "more_body": True})
            if body is _CHANGED:
                await asyncio.sleep(_LEAST_GAP)
            with suppress(TimeoutError):
                async with asyncio.timeout(HEARTBEAT_SECONDS):
                    await stream.changed.wait()
            # Without the subscription, each heartbeat makes the browser poll.
            is_current = self._services.inbox_streams.subscribed and not stream.changed.is_set()
            body = _HEARTBEAT if is_current else _CHANGED
            stream.changed.clear()


async def _end_on_disconnect(stream: InboxStream, receive: Receive) -> None:
    while (await receive())["type"] != "http.disconnect":
        pass
    stream.end()


router = APIRouter(include_in_schema=False, route_class=LinkRoute)


@router.get(f"{LINKS_PATH}/{{token}}/inbox/events")
async def follow_own_inbox(request: Request) -> Response:
    # The route adds these to every response.
    request.state.problem_headers["Cache-Control"] = _HEADERS["Cache-Control"]
    return _EventStream(request.app.state.services, request.auth, _HEADERS)
