"""Lets one request use a new HTTP/2 connection alone, and the others follow once it has succeeded.

APNs allows a single stream on a connection until then. libcurl would open a further connection for
each request that finds no free stream, and Apple treats many new connections as an attack.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from time import monotonic

from notify.core.outcomes import Reason, TemporaryFailure
from notify.runtime.loop import Lock


class ConnectionGate:
    """For the greenlets that share one set of connections."""

    def __init__(self) -> None:
        self.is_open = False
        """Whether a request has succeeded on the newest connection."""
        self._alone = Lock()

    @contextmanager
    def passage(self, ends: float) -> Iterator[bool]:
        """Waits for a request's turn, and yields whether it is alone and may open a connection.

        Raises ``TemporaryFailure`` if that takes until ``ends``, a time of ``monotonic``.
        """
        if not self.is_open:
            if not self._alone.acquire(ends - monotonic()):
                raise TemporaryFailure(Reason.CONNECTION_FAILED, "timed out")
            try:
                if not self.is_open:
                    yield True
                    return
            finally:
                self._alone.release()
        yield False
