"""Lets a starting process wait for RabbitMQ, Redis and the database, instead of failing.

Container platforms start all services at once, so a server may not be ready yet. The environment
variable NOTIFY_WAIT_FOR_SERVERS switches the waiting on.
"""

import logging
import time
from collections.abc import Callable
from typing import Final, TypeVar

from notify.config.certificates import certificate_problem
from notify.config.platform import waits_for_servers
from notify.errors import TopologyMismatch, Unavailable
from notify.runtime.telemetry.logs import event, recurring
from notify.runtime.telemetry.systemd import tell_status
from notify.runtime.telemetry.vitals import VITALS

log = logging.getLogger(__name__)

_T = TypeVar("_T")

_PAUSE: Final = 1.0


def when_available(attempt: Callable[[], _T], *, declares: bool = False) -> _T:
    """Returns the result of ``attempt``, retrying each second while a server or a queue is missing.

    Without NOTIFY_WAIT_FOR_SERVERS, there is only one call. Errors that waiting cannot fix are
    always raised: a refused login or certificate, a ``ConfigError``, and a ``TopologyMismatch`` if
    the caller ``declares`` the queues itself.
    """
    if not waits_for_servers():
        return attempt()
    waited = False
    while True:
        try:
            result = attempt()
        except (Unavailable, TopologyMismatch) as error:
            if declares if isinstance(error, TopologyMismatch) else _is_lasting(error):
                raise
            problem, waited = _summary(error), True
        else:
            if waited:
                log.info("servers are available", extra=event())
            return result
        log.warning("waiting for a server", extra=recurring(problem=problem))
        VITALS.mark_not_ready(f"waiting: {problem}")
        tell_status(f"waiting: {problem}")
        time.sleep(_PAUSE)


def _is_lasting(error: Unavailable) -> bool:
    return error.lasting or certificate_problem(error, "") is not None


def _summary(error: Unavailable | TopologyMismatch) -> str:
    """Describes the error in one line.

    A new RabbitMQ lacks about a hundred queues, exchanges and bindings. So of a mismatch's
    ``differences``, only the first is shown, and the last, which says how to fix them.
    """
    if isinstance(error, TopologyMismatch) and len(error.differences) > 2:
        first, *others, remedy = error.differences
        return f"{first}, and {len(others)} more differences; {remedy}"
    return "; ".join(str(error).splitlines())
