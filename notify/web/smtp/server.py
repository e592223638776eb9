"""The SMTP listener of ``notify api``, on an event loop of its own."""

import asyncio
import logging
import socket
import time
from collections.abc import Mapping
from typing import Final

from notify.runtime.telemetry.logs import recurring
from notify.runtime.telemetry.loop_lag import watch_lag
from notify.web.api.grouping import GroupCommit
from notify.web.services import Services
from notify.web.smtp.session import SmtpSession
from notify.web.smtp.tls import FollowedCertificate

log = logging.getLogger(__name__)

MAX_CONNECTIONS: Final = 200
MAX_LARGE_MESSAGES: Final = 8
# In seconds: how long a connection may be of no use while another waits, how long a TLS handshake
# may take, and how long a message that has begun may go on at a shutdown.
_IDLE_WHEN_FULL: Final = 5.0
_HANDSHAKE: Final = 10.0
_GRACE: Final = 5.0
_TICK: Final = 0.25


class SmtpServer:
    """Serves the sockets "smtp" and "smtps". Like ``WebServer``, it runs until ``should_exit``.

    A client beyond ``MAX_CONNECTIONS`` waits for its greeting, because many programs would not try
    again after a refusal. Raises ``ConfigError``.
    """

    def __init__(self, services: Services, listeners: Mapping[str, socket.socket]) -> None:
        self.last_tick, self.should_exit = time.monotonic(), False
        self._services, self._listeners = services, listeners
        self._certificate = FollowedCertificate(services)
        self._connections: set[asyncio.Task[None]] = set()
        self._sessions: set[SmtpSession] = set()
        self._large_places = asyncio.Semaphore(MAX_LARGE_MESSAGES)
        self._groups = GroupCommit()

    def run(self) -> None:
        # aiosmtpd's STARTTLS needs the standard library's own loop.
        with asyncio.Runner(loop_factory=asyncio.SelectorEventLoop) as runner:
            runner.run(self._serve())

    async def _serve(self) -> None:
        loop = asyncio.get_running_loop()
        watch_lag(loop.call_later, self._services.metrics.loop_lag_seconds.labels("smtp").observe)
        async with asyncio.TaskGroup() as group:
            listening = [group.create_task(self._listen(*each)) for each in self._listeners.items()]
            while not self.should_exit:
                self.last_tick = time.monotonic()
                self._certificate.follow()
                for session in [*self._sessions]:
                    session.end_unless_logged_in()
                await asyncio.sleep(_TICK)
            for each in listening:
                each.cancel()
        deadline = time.monotonic() + _GRACE
        while self._connections:
            for session in [*self._sessions]:
                session.stop(at_once=time.monotonic() > deadline)
            await asyncio.wait(self._connections, timeout=_TICK)

    async def _listen(self, name: str, listener: socket.socket) -> None:
        listener.setblocking(False)
        while True:
            try:
                client, _ = await asyncio.get_running_loop().sock_accept(listener)
            except OSError as error:
                log.warning("SMTP connection not taken", extra=recurring(problem=error.strerror))
                await asyncio.sleep(_TICK)
                continue
            try:
                await self._make_room()
            except asyncio.CancelledError:
                client.close()
                raise
            task = asyncio.create_task(self._converse(client, implicit_tls=name == "smtps"))
            self._connections.add(task)
            task.add_done_callback(self._connections.discard)

    async def _make_room(self) -> None:
        while len(self._connections) >= MAX_CONNECTIONS:
            log.warning("SMTP clients wait for a connection", extra=recurring())
            idlest = max(self._sessions, key=lambda each: each.idle_for, default=None)
            if idlest and idlest.idle_for > _IDLE_WHEN_FULL:
                self._sessions.discard(idlest)
                idlest.end("421 4.4.5 The connection was idle, and others wait")
            await asyncio.wait(self._connections, timeout=_TICK, return_when="FIRST_COMPLETED")

    async def _converse(self, client: socket.socket, *, implicit_tls: bool) -> None:
        context = self._certificate.context
        starttls = None if implicit_tls else context
        session = SmtpSession(
            self._services,
            self._large_places,
            self._groups,
            starttls=starttls,
            needs_starttls=bool(starttls) and not self._services.settings.smtp.without_tls,
        )
        try:
            await asyncio.get_running_loop().connect_accepted_socket(
                lambda: session,
                client,
                ssl=context if implicit_tls else None,
                ssl_handshake_timeout=_HANDSHAKE if implicit_tls else None,
            )
        except OSError:
            client.close()
            session.on_reply("454 4.7.0 The TLS handshake failed")
            return
        self._sessions.add(session)
        try:
            await session.closed
        finally:
            self._sessions.discard(session)
