"""Runs libcurl's transfers on the worker's event loop, without a thread for each."""

import asyncio
from collections.abc import Callable
from typing import Final

import pycurl

from notify.providers.http.pycurl_internals import abort_transfer
from notify.runtime.loop import Wakeup

_CHECK_EVERY: Final = 0.1
# The loop itself keeps only weak references to its tasks.
_CLOSING: Final[set[asyncio.Task[None]]] = set()


class LoopTransfers:
    """A multi handle of libcurl. Its transfers share connections, and 20 threads for name lookups.

    Only for the greenlets of one loop.
    """

    def __init__(self) -> None:
        self._multi = pycurl.AsyncCurlMulti()
        self._max_idle = 0

    def keep_more_connections(self, count: int) -> None:
        """Raises the number of idle connections that stay open."""
        self._max_idle += count
        self._multi.setopt(pycurl.M_MAXCONNECTS, self._max_idle)

    def close(self) -> None:
        """Closes the connections in the loop's next turn. No transfer may be running."""
        task = asyncio.create_task(self._multi.aclose())
        _CLOSING.add(task)
        task.add_done_callback(_CLOSING.discard)

    def perform(self, curl: pycurl.Curl, abort: Callable[[], bool] | None) -> None:
        """Like ``curl.perform``, but parks. Raises ``pycurl.error``.

        ``abort`` is asked at intervals whether to stop. libcurl's progress callback cannot do that
        here, because it is not called while a connection is silent.
        """
        finished = Wakeup()
        transfer = self._multi.add_handle(curl)
        transfer.add_done_callback(finished.wake)
        while not finished.wait(_CHECK_EVERY if abort else None):
            if abort and abort() and not transfer.done():
                abort_transfer(self._multi, curl, finished.wait)
                raise pycurl.error(pycurl.E_ABORTED_BY_CALLBACK, "aborted")
        if error := transfer.exception():
            # The future's own error would form a cycle with this frame, and keep the request alive.
            raise pycurl.error(*error.args)
