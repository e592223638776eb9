"""Recipients that are servers of their own: the trouble of one is no other's.

What Redis knows of a receiver holds for all workers: one that asked for patience, or gave no
answer several times, is left alone for a while and then tried by one notification at a time. And
each worker lends it no more threads than its answers deserve (``notify.delivery.bulkhead``).
"""

import logging
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Literal

from notify.core.outcomes import DeliveryFailure, Outcome
from notify.delivery.bulkhead import Bulkhead, Place
from notify.errors import LedgerUnavailable
from notify.ledger import Command
from notify.limits import Limits, ReceiverPermit
from notify.telemetry.logs import event, mask

log = logging.getLogger(__name__)


class Suppressed(Exception):
    """The recipient is suppressed: nothing was reserved."""


class ReceiverBusy(Exception):
    """The receiver gets nothing now; the notification may come back in so many ``seconds``."""

    def __init__(self, reason: str, seconds: float) -> None:
        super().__init__(reason)
        self.seconds = seconds


@dataclass(frozen=True, kw_only=True, slots=True)
class Visit:
    """One send to a receiver's own server."""

    url: str
    permission: ReceiverPermit
    place: Place


class Receivers:
    """``threads`` are the worker's; ``lease`` is longer than any send, in seconds. Thread-safe."""

    def __init__(self, limits: Limits, *, threads: int, lease: float) -> None:
        self._limits = limits
        self._lease = lease
        self._bulkhead = Bulkhead(threads)

    def ask(self, url: str, suppressed_key: str | None) -> ReceiverPermit:
        """Whether it may be sent to. Raises ``ReceiverBusy`` and ``LedgerUnavailable``, and
        ``Suppressed`` where there is that key in Redis."""
        # Thousands may be meant for one that is held: Redis is asked for the first of them.
        wait, permission = self._bulkhead.held(url), ReceiverPermit()
        if not wait:
            permission = self._limits.enter_receiver(url, lease=self._lease, unless=suppressed_key)
            wait = permission.wait
        if permission.suppressed:
            raise Suppressed
        if wait > 0:
            raise ReceiverBusy("receiver held", self._bulkhead.put_off(url, wait))
        return permission

    def begin(self, url: str, permission: ReceiverPermit) -> Visit:
        """Takes a thread for it. Raises ``ReceiverBusy``."""
        place = self._bulkhead.enter(url, silent=permission.silent)
        if place is None:
            self.forgo(url, permission)
            raise ReceiverBusy("receiver slow", self._bulkhead.put_off(url))
        return Visit(url=url, permission=permission, place=place)

    def forgo(self, url: str, permission: ReceiverPermit) -> None:
        """Makes no use of a permission. Never raises."""
        if permission.trial:
            with suppress(LedgerUnavailable):
                self._limits.leave_receiver(url)

    def release(self, visit: Visit) -> None:
        """Nothing was sent. Never raises."""
        self._bulkhead.leave(visit.place)
        self.forgo(visit.url, visit.permission)

    def finish(self, visit: Visit, outcome: Outcome, seconds: float) -> Sequence[Command[Any]]:
        """What came of it. Returns what tells that Redis, for the pipeline of the next step."""
        failure = outcome if isinstance(outcome, DeliveryFailure) else None
        silent = failure is not None and not failure.code
        if failure is not None and silent and not failure.at_provider:
            # Refused by ourselves: it was not asked.
            self.release(visit)
            return ()
        self._bulkhead.leave(visit.place, seconds, silent=silent)
        what: Literal["answered", "busy", "silent"] = "silent" if silent else "answered"
        if failure is not None and failure.slow_down:
            what = "busy"
        elif not (silent or visit.permission.known):
            return ()

        def tell(held: float) -> None:
            fields = {"receiver": mask(visit.url), "why": what, "seconds": round(held)}
            log.warning("receiver held", extra=event(**fields))

        wait = None if failure is None else failure.retry_after
        return (self._limits.report_receiver_command(visit.url, what, wait, tell),)
