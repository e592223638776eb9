"""Retries a worker's writes to Redis and RabbitMQ until they succeed.

A worker may acknowledge a message only once its outcome or its retry is safely stored. If a server
is down at that point, giving the message back could cause a second send. So the worker keeps the
message and retries the write with backoff, for up to 20 minutes, or a few seconds if it is
stopping. Only then does the message go back to its queue.
"""

import logging
import time
from collections.abc import Callable
from typing import Final, TypeVar

from tenacity import RetryCallState, Retrying, retry_if_exception_type, wait_exponential

from notify.delivery.results import Requeue
from notify.errors import PublishError, Unavailable
from notify.runtime.loop import caller_id, in_thread
from notify.runtime.telemetry.logs import recurring

log = logging.getLogger("notify.deliver")

_T = TypeVar("_T")
# How long we keep trying to store an outcome in Redis and RabbitMQ. It must be less than RabbitMQ's
# consumer timeout of 30 minutes, which would close the AMQP channel and requeue all its messages.
_DURABLE_TIMEOUT: Final = 1200.0
_DURABLE_TIMEOUT_WHEN_STOPPING: Final = 5.0
_DURABLE_BACKOFF: Final = wait_exponential(multiplier=0.5, max=15.0)
_NOT_DURABLE: Final = (Unavailable, PublishError)


class DurableWrites:
    """Retries the writes of one pipeline. Thread-safe.

    ``pause(seconds)`` waits, and returns whether the worker is stopping.
    """

    def __init__(self, pause: Callable[[float], bool]) -> None:
        self._pause = pause
        self.pending: set[int] = set()
        """The ids of the callers (greenlets or threads) that are retrying a write now."""

    def until_durable(self, write: Callable[[], _T]) -> _T:
        """Retries a write to Redis or RabbitMQ with backoff. Raises ``Requeue`` on giving up."""
        began = time.monotonic()
        try:
            # The first try bypasses Tenacity, whose bookkeeping would slow down every delivery.
            return write()
        except _NOT_DURABLE as error:
            return self._retry_write(write, error, give_up=began + _DURABLE_TIMEOUT)

    def _retry_write(self, write: Callable[[], _T], first: Exception, *, give_up: float) -> _T:
        def wait(seconds: float) -> None:
            nonlocal give_up
            if self._pause(seconds):
                give_up = min(give_up, time.monotonic() + _DURABLE_TIMEOUT_WHEN_STOPPING)
                # Sleep here, because ``self._pause`` returns at once when the worker is stopping.
                in_thread(time.sleep, min(seconds, 1.0))

        def report(state: RetryCallState) -> None:
            error = state.outcome and state.outcome.exception()
            fields = recurring(error=str(error), pause=_DURABLE_BACKOFF(state))
            log.error("step not durable yet", extra=fields)

        attempts = Retrying(
            retry=retry_if_exception_type(_NOT_DURABLE),
            wait=_DURABLE_BACKOFF,
            stop=lambda _: time.monotonic() > give_up,
            sleep=wait,
            after=report,
            reraise=True,
        )
        self.pending.add(caller_id())
        try:
            for attempt in attempts:
                with attempt:
                    if attempt.retry_state.attempt_number == 1:
                        raise first
                    result = write()
            return result
        except _NOT_DURABLE as error:
            raise Requeue(str(error)) from error
        finally:
            self.pending.discard(caller_id())
