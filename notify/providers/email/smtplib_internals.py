"""The adapter for smtplib's internals: the socket that it opens, and the name that TLS verifies.

smtplib takes no socket from its caller, and has one timeout for each address instead of a deadline.
"""

import smtplib
import socket


class OwnSocketSMTP(smtplib.SMTP):
    """An SMTP client for ``host``, whose ``connect`` gets its socket from ``open_socket``."""

    def __init__(self, host: str, helo_name: str) -> None:
        # Without ``local_hostname``, smtplib would block on a name lookup.
        super().__init__(local_hostname=helo_name)
        # STARTTLS verifies this name, which ``connect`` fails to set (python/cpython#80275).
        self._host = self.host = host

    def open_socket(self, host: str, port: int) -> socket.socket:
        raise NotImplementedError

    def _get_socket(self, host: str, port: int, timeout: float | None) -> socket.socket:
        return self.open_socket(host, port)
