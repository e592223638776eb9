"""A process's metrics port, which serves its probes from the start and its metrics once it runs."""

import logging
import socket
import threading
from collections import deque
from collections.abc import Iterable
from contextlib import suppress
from functools import cache
from socketserver import ThreadingMixIn
from typing import Any, ClassVar, Final
from wsgiref.simple_server import WSGIRequestHandler, WSGIServer
from wsgiref.types import StartResponse, WSGIApplication, WSGIEnvironment

from notify.config import Settings
from notify.runtime.telemetry.listening import listen_on
from notify.runtime.telemetry.logs import event
from notify.runtime.telemetry.vitals import VITALS

log = logging.getLogger(__name__)

# Connections at once, and the seconds that one may be silent.
MAX_SCRAPES: Final = 16
_SCRAPE_TIMEOUT: Final = 10.0


class MetricsPort(ThreadingMixIn, WSGIServer):
    """Answers /live and /ready with 200, or with 503 and the reason; other paths with metrics."""

    daemon_threads = True
    metrics: WSGIApplication | None = None

    def __init__(self, address: str, port: int) -> None:
        found = socket.getaddrinfo(address, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
        super().__init__((str(found[0][4][0]), port), ScrapeHandler)
        self.set_app(self._answer)

    def server_bind(self) -> None:
        """The base class would ask DNS for this host's name, which may take seconds."""
        self.socket.close()
        self.socket = listen_on(str(self.server_address[0]), self.server_address[1])
        self.server_address = self.socket.getsockname()
        self.server_name, self.server_port = "notify", self.socket.getsockname()[1]
        self.setup_environ()

    def _answer(self, request: WSGIEnvironment, respond: StartResponse) -> Iterable[bytes]:
        if request["PATH_INFO"] == "/live":
            problem = VITALS.why_not_live()
        elif request["PATH_INFO"] == "/ready":
            problem = VITALS.why_not_live() or VITALS.why_not_ready()
        elif self.metrics is not None:
            return self.metrics(request, respond)
        else:
            problem = "starting"
        status = "503 Service Unavailable" if problem else "200 OK"
        respond(status, [("Content-Type", "text/plain; charset=utf-8")])
        return [f"{problem or 'ok'}\n".encode(errors="replace")]


def open_port(settings: Settings, *process: str, copy: int = 1) -> MetricsPort | None:
    """Opens the port that ``MetricsSettings.port`` gives the process, unless it is open already.

    Returns None if there is none. A port that is in use is only logged: it must not stop
    deliveries.
    """
    VITALS.belong_to(process[-1])
    port = settings.metrics.port(*process, copy=copy)
    return _listen(settings.metrics.address, port) if port else None


@cache
def _listen(address: str, port: int) -> MetricsPort | None:
    try:
        server = MetricsPort(address, port)
    except OSError as error:
        why = (error.strerror or "").partition(" (while")[0]
        log.warning("no metrics", extra=event(port=port, why=why))
        return None
    # The server ends with its process, so it need not poll for a request to shut down.
    threading.Thread(target=server.serve_forever, args=(None,), daemon=True).start()
    return server


class ScrapeHandler(WSGIRequestHandler):
    """Handles a request for the metrics, with limits, since the port may be open to a network.

    A silent connection times out, and one connection too many closes the oldest.
    """

    timeout = _SCRAPE_TIMEOUT
    _open: ClassVar[deque[socket.socket]] = deque()

    def setup(self) -> None:
        super().setup()
        self._open.append(self.connection)
        if len(self._open) > MAX_SCRAPES:
            with suppress(IndexError, OSError):
                self._open.popleft().shutdown(socket.SHUT_RDWR)

    def handle(self) -> None:
        with suppress(OSError):
            super().handle()

    def finish(self) -> None:
        with suppress(ValueError):
            self._open.remove(self.connection)
        super().finish()

    def log_message(self, format: str, *args: Any) -> None:
        """Scrapes are too frequent to log."""
