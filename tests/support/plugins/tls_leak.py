"""Closes the socket that ``ssl`` leaks when the peer resets a connection before it is wrapped.

Debian 12's Python has this fault. The garbage collector would warn of the socket in a later test,
which then fails.
"""

import ssl
from typing import Any

_recv = ssl.SSLSocket.recv


def _recv_or_close(self: ssl.SSLSocket, *args: Any, **kwargs: Any) -> bytes:
    try:
        return _recv(self, *args, **kwargs)
    except ConnectionError:
        # Wrapping sets this attribute after its only read, so no caller has the socket yet.
        if not hasattr(self, "_connected"):
            self.close()
        raise


def pytest_configure() -> None:
    ssl.SSLSocket.recv = _recv_or_close
