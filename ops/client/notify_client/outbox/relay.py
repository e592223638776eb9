"""The relay, which sends the outbox's rows to Notify."""

import asyncio
import logging
import threading
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from datetime import timedelta
from typing import Final, TypedDict
from uuid import uuid4

from notify_client.async_client import AsyncClient
from notify_client.client import Client
from notify_client.errors import NotifyError
from notify_client.outbox.choosing import RowChooser
from notify_client.outbox.exchange import RowResults, exchange
from notify_client.outbox.status import setup_warnings
from notify_client.outbox.store import OutboxDatabase, OutboxStore
from notify_client.outbox.turn import RelayTurn

log = logging.getLogger(__name__)

ID_MEMORY: Final = timedelta(days=6)
POLL: Final = 0.2
_MAX_BATCH: Final = 500
# In seconds.
_SHORTEST_LEASE: Final = 60.0
_BLOCKED_POLL: Final = 1.0
_LONGEST_BACKOFF: Final = 10.0
_LONGEST_RETRY_AFTER: Final = 300.0


class RelayOptions(TypedDict, total=False):
    id_memory: timedelta
    poll: float
    clock: Callable[[], float]


@dataclass(kw_only=True)
class RelayReport:
    """How many rows a run has finished, and how many it has set aside."""

    done: int = 0
    set_aside: int = 0
    waiting_for: NotifyError | None = None
    """The outage or rate limit for which the relay was waiting when the run ended."""


class Relay:
    """Sends the outbox's rows in order. ``outbox.relay`` creates it. Several may run at once.

    ``id_memory`` must be shorter than Notify's ``send.retention``. An idle relay looks for rows
    every ``poll`` seconds. The client's ``timeout`` applies, but not its ``retry_for``.
    """

    def __init__(
        self,
        database: OutboxDatabase,
        client: Client,
        *,
        id_memory: timedelta = ID_MEMORY,
        poll: float = POLL,
        clock: Callable[[], float] = time.time,
    ) -> None:
        if not (id_memory > timedelta() and poll > 0):
            raise ValueError("id_memory and poll must be positive")
        self._database = database
        if issubclass(type(client), AsyncClient):
            raise TypeError("The relay runs in a thread: give it the AsyncClient's attribute sync")
        self._transport = client._transport
        self._id_memory = id_memory.total_seconds()
        self._poll = poll
        self._clock = clock
        # The timeout applies to connecting, sending and receiving separately.
        self._lease = max(_SHORTEST_LEASE, 4 * self._transport.timeout)
        self._limit = _MAX_BATCH
        self._chooser = RowChooser()
        self._warnings = setup_warnings(database, client)

    def run(self, *, once: bool = False, stop: threading.Event | None = None) -> RelayReport:
        """Sends rows until ``stop`` is set, and outlasts outages of Notify and of the database.

        With ``once``, it returns when no row can be sent now, and raises the database's errors.
        """
        stop, holder, report = stop or threading.Event(), uuid4().hex, RelayReport()
        while self._warnings:  # once, however often a task runs this relay
            _warn("%s", self._warnings.pop(0))
        backoff = 0.0
        while not stop.is_set():
            try:
                pause = self._step(holder, report)
                has_failed = report.waiting_for is not None
            except self._database.errors as error:
                if once:
                    raise
                # Further lines, and SQLAlchemy's own text, can quote personal data.
                problem = str(error.__cause__ or error).partition("\n")[0]
                _warn("the relay waits for the database: %s", problem)
                self._database.disconnect()
                pause, has_failed = 0.0, True
            if once and (pause or has_failed):
                break
            backoff = min(2 * backoff or 0.25, _LONGEST_BACKOFF) if has_failed else 0.0
            stop.wait(pause or backoff)
        if not once:
            self._database.disconnect()
        return report

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Runs the relay in a thread during an ``async with`` block, such as an ASGI lifespan."""
        stop = threading.Event()
        thread = threading.Thread(
            target=lambda: self.run(stop=stop), name="notify-relay", daemon=True
        )
        thread.start()
        try:
            yield
        finally:
            stop.set()
            await asyncio.to_thread(thread.join)

    def _step(self, holder: str, report: RelayReport) -> float:
        """Makes at most one request. Returns the seconds to pause, apart from any backoff."""
        database, now = self._database, self._clock()
        report.waiting_for = None
        if not database.read(lambda store: store.has_due_rows(now)):
            return self._poll
        if not database.read(OutboxStore.has_lease_row):
            with suppress(database.integrity_error):
                database.commit(OutboxStore.create_lease)
        turn = RelayTurn(holder=holder, expires_at=now + self._lease, chooser=self._chooser)
        began = database.commit(lambda store: turn.begin(store, now, self._limit, self._id_memory))
        # After a long pause, the lease could end during the request. The next step renews it.
        if turn.rows and self._clock() - now < self._lease / 4:
            self._send(turn)
        _record(turn, report)
        if turn.outage:
            return min(turn.outage[1].retry_after, _LONGEST_RETRY_AFTER)
        return 0.0 if began else max(self._poll, _BLOCKED_POLL)

    def _send(self, turn: RelayTurn) -> None:
        count, shared = len(turn.rows), False
        try:
            results = exchange(self._transport, turn.rows, turn.requests)
        except NotifyError as error:
            results, shared = RowResults([error] * count), count > 1
        now = self._clock()
        self._database.commit(lambda store: turn.finish(store, now, results, shared=shared))
        # Halving finds the row that spoils a batch, and a size that suits a rate or a timeout.
        wanted = count // 2 if shared or turn.outage else self._limit * 2
        self._limit = min(max(wanted, 1), _MAX_BATCH)


def _record(turn: RelayTurn, report: RelayReport) -> None:
    report.done += turn.done
    report.set_aside += len(turn.set_aside)
    for key, reason in turn.set_aside.items():
        _warn("row %d is set aside: %s", key, reason)
    if turn.postponed:
        key, others = min(turn.postponed), len(turn.postponed) - 1
        _warn("row %d and %d others will be retried: %s", key, others, turn.postponed[key])
    if turn.outage:
        _warn("the relay waits at row %d: %s", *turn.outage)
        report.waiting_for = turn.outage[1]


def _warn(message: str, *values: object) -> None:
    """The relay logs no errors: Django may report an error by email, through this outbox."""
    # Alembic's stock env.py disables all existing loggers. A level can still silence this one.
    log.disabled = False
    log.warning(message, *values, stacklevel=2)
