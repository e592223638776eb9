"""The adapter for uvicorn's internals: its server's loop and its HTTP protocol.

uvicorn has no settings that limit a request's time or its headers with httptools, and no hook that
shows that its loop still runs. It also drops a URL's fragment without a trace, and the body of a
request that offers an upgrade. Java's HTTP client offers HTTP/2 in every request without TLS.
"""

import asyncio
import logging
import socket
import sys
import time
from itertools import count
from typing import Final, cast

import uvicorn
from starlette.types import ASGIApp
from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol

# The seconds in which a client must have sent its whole request.
REQUEST_TIMEOUT: Final = 60.0
_MAX_HEADER_BYTES: Final = 65_536
REQUEST_TARGET: Final = "notify.target"
"""The key in a request's scope that has its URL as the client sent it."""


class WebServer(uvicorn.Server):
    """Serves one application, drops clients that stall, and stops without losing a request."""

    def __init__(self, app: ASGIApp) -> None:
        config = uvicorn.Config(
            app,
            http=BoundedProtocol,
            ws="none",
            log_config=None,
            log_level=logging.WARNING,
            access_log=False,
            proxy_headers=False,
            server_header=False,
            # Longer than proxies keep an idle connection, so that they never use one that we close.
            # Google's load balancer keeps one for 600 seconds.
            timeout_keep_alive=620,
            # For a second, open connections may bring one more request; its answer closes them.
            timeout_lame_duck=1,
            # Less than TimeoutStopSec in systemd/notify-api.service.
            timeout_graceful_shutdown=20,
        )
        super().__init__(config)
        self.last_tick = time.monotonic()

    async def main_loop(self) -> None:
        """Like uvicorn's, which counts tenths of a second, but wakes only for every second one."""
        for tenths in count(step=2):
            if await self.on_tick(tenths):
                return
            await asyncio.sleep(0.2)

    async def on_tick(self, counter: int) -> bool:
        self.last_tick = now = time.monotonic()
        # Once a second: there may be thousands of event streams.
        for connection in self.server_state.connections if counter % 10 == 0 else ():
            assert isinstance(connection, BoundedProtocol)
            if connection.reading_since and now - connection.reading_since > REQUEST_TIMEOUT:
                connection.transport.abort()
        return await super().on_tick(counter)

    async def shutdown(self, sockets: list[socket.socket] | None = None) -> None:
        # uvicorn would accept connections to the last moment, and close the newest unanswered. This
        # leaves them in systemd's socket, for the next process.
        for listener in sockets or ():
            asyncio.get_running_loop().remove_reader(listener)
        await super().shutdown(sockets)


class BoundedProtocol(HttpToolsProtocol):
    """A connection of uvicorn, which by itself limits neither a request's time nor its headers."""

    reading_since: float | None = None
    _header_bytes = 0
    _upgrade_at: int | None = None

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        self.reading_since = time.monotonic()

    def data_received(self, data: bytes) -> None:
        self.reading_since = self.reading_since or time.monotonic()
        self._header_bytes += len(data)
        super().data_received(data)
        while self._upgrade_at is not None:
            data, self._upgrade_at = self._head_without_upgrade() + data[self._upgrade_at :], None
            self.parser = type(self.parser)(self)
            super().data_received(data)
        if self._header_bytes > _MAX_HEADER_BYTES and not self.transport.is_closing():
            self.send_400_response("The request's headers are too large.")

    def _offers_upgrade(self) -> bool:
        """Whether the parser will stop after this request's headers. It is then read again."""
        return self.parser.should_upgrade() and any(name == b"upgrade" for name, _ in self.headers)

    def _unsupported_upgrade_warning(self) -> None:
        """Records where the parser has stopped. uvicorn calls this while it handles that error."""
        if (error := sys.exception()) and self._offers_upgrade():
            self._upgrade_at = error.args[0]

    def _head_without_upgrade(self) -> bytes:
        version = self.parser.get_http_version().encode()
        first = b"%s %s HTTP/%s" % (self.parser.get_method(), self.url, version)
        headers = (b"%s: %s" % each for each in self.headers if each[0] != b"upgrade")
        return b"\r\n".join((first, *headers, b"", b""))

    def on_headers_complete(self) -> None:
        if self._offers_upgrade():
            return
        cast("dict[str, object]", self.scope)[REQUEST_TARGET] = self.url
        super().on_headers_complete()

    def on_body(self, body: bytes) -> None:
        self._header_bytes = 0
        super().on_body(body)

    def on_message_complete(self) -> None:
        if self._offers_upgrade():
            return
        self.reading_since, self._header_bytes = None, 0
        super().on_message_complete()
