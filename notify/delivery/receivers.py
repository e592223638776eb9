"""Limits the sends to receivers: recipients that are servers, such as webhook endpoints.

A slow or failing receiver must not delay the others. So before each send to one, a worker needs two
things from this module: a permit and a slot.

The permit comes from Redis, where all workers share the receivers' pauses. A receiver that has
asked for a pause, or has not responded several times, gets nothing for a while, and is then tried
with one notification at a time. The slot comes from the worker's own ``Bulkhead``, which keeps slow
receivers from taking all of its concurrency.
"""

import logging
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Literal

from notify.core.outcomes import DeliveryFailure, Outcome
from notify.delivery.bulkhead import Bulkhead, SendSlot
from notify.delivery.results import Handled
from notify.errors import LedgerUnavailable
from notify.formats.recipients import mask
from notify.runtime.telemetry.logs import recurring
from notify.stores.limits import Limits, ReceiverPermit
from notify.stores.redis.connection import Command

log = logging.getLogger(__name__)


class Suppressed(Exception):
    """Nothing was reserved, because the recipient is on the suppression list (blocked)."""


class ReceiverBusy(Exception):
    """The receiver is paused or has no free slot. The send is postponed by ``seconds``."""

    def __init__(self, reason: Handled, seconds: float) -> None:
        super().__init__(reason)
        self.reason = reason
        self.seconds = seconds


@dataclass(frozen=True, kw_only=True, slots=True)
class ReceiverReservation:
    """The right to make one request to a receiver: the permit from Redis, and a slot."""

    url: str
    permit: ReceiverPermit
    slot: SendSlot


class Receivers:
    """Decides when the sends of one queue may go to their receivers. Thread-safe.

    ``concurrency`` is the queue's number of concurrent sends. ``lease`` is the seconds after which
    a permit expires, and must be longer than any send.
    """

    def __init__(self, limits: Limits, *, concurrency: int, lease: float) -> None:
        self._limits = limits
        self._lease = lease
        self._bulkhead = Bulkhead(concurrency)

    def take_permit(self, url: str, suppression_key: str) -> ReceiverPermit:
        """Asks whether the receiver may be sent to now.

        Raises ``ReceiverBusy``, ``Suppressed`` if ``suppression_key`` exists in Redis, and
        ``LedgerUnavailable``.
        """
        # Thousands of notifications may wait for a paused receiver: only the first asks Redis.
        wait, permit = self._bulkhead.pause_left(url), ReceiverPermit()
        if not wait:
            permit = self._limits.enter_receiver(
                url,
                lease=self._lease,
                unless=suppression_key,
                has_responded=self._bulkhead.has_responded(url),
            )
            wait = permit.wait
        if permit.suppressed:
            raise Suppressed
        if wait > 0:
            raise ReceiverBusy(Handled.RECEIVER_PAUSED, self._bulkhead.postpone(url, wait))
        return permit

    def reserve(self, url: str, permit: ReceiverPermit) -> ReceiverReservation:
        """Reserves a slot in the bulkhead for a request to the URL.

        If no slot is free, this releases the permit and raises ``ReceiverBusy``.
        """
        # ``permit.silent`` says that the last request to this URL got no response.
        slot = self._bulkhead.enter(url, silent=permit.silent)
        if slot is None:
            self.return_permit(url, permit)
            raise ReceiverBusy(Handled.RECEIVER_SLOW, self._bulkhead.postpone(url))
        return ReceiverReservation(url=url, permit=permit, slot=slot)

    def return_permit(self, url: str, permit: ReceiverPermit) -> None:
        """Gives back a permit that was not used. Never raises."""
        # Only the permit for a trial needs giving back. A trial is the single send that tests a
        # paused receiver, and keeps all other sends out until it ends.
        if permit.trial:
            with suppress(LedgerUnavailable):
                self._limits.leave_receiver(url)

    def release(self, reservation: ReceiverReservation) -> None:
        """Gives back a reservation under which nothing was sent. Never raises."""
        self._bulkhead.leave(reservation.slot)
        self.return_permit(reservation.url, reservation.permit)

    def finish(
        self, reservation: ReceiverReservation, outcome: Outcome, seconds: float
    ) -> Sequence[Command[Any]]:
        """Ends a reservation after a send. Returns the commands that report it to Redis.

        ``seconds`` is how long the send took. The receiver has either answered, asked us to slow
        down ("busy"), or not responded ("silent"). Redis decides from these reports when to pause
        the receiver.
        """
        failure = outcome if isinstance(outcome, DeliveryFailure) else None
        # A failure without a status code had no response. It is ``at_provider`` if the other side
        # is at fault, as for a failed connection or a timeout.
        silent = failure is not None and not failure.code
        if failure is not None and silent and not failure.at_provider:
            # Notify itself refused the send, so the receiver got no request.
            self.release(reservation)
            return ()
        self._bulkhead.leave(reservation.slot, seconds, silent=silent)
        result: Literal["answered", "busy", "silent"] = "silent" if silent else "answered"
        if failure is not None and failure.slow_down:
            result = "busy"
        elif not (silent or reservation.permit.known):
            # Redis has no entry for this URL or its server that a response would have to clear.
            return ()

        def log_pause(pause: float) -> None:
            fields = {"receiver": mask(reservation.url), "why": result, "seconds": round(pause)}
            log.warning("receiver held", extra=recurring(**fields))

        wait = None if failure is None else failure.retry_after
        # A silent URL does not count against its whole server if that server otherwise responds.
        report = self._limits.report_receiver_command(
            reservation.url, result, wait, log_pause, server_responds=reservation.slot.host_responds
        )
        return (report,)
