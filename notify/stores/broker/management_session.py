"""Creates the HTTP session with which ``management`` calls RabbitMQ's management API.

It is a module of its own so that ``requests`` is imported only by processes that call that API.
"""

from typing import Any

import requests
from requests.adapters import HTTPAdapter

from notify.config.certificates import verifying_context


def open_session(trusted: str | None, *, uses_tls: bool) -> requests.Session:
    """Returns an HTTP session that ignores the environment's proxies and logins.

    ``trusted`` has the certificate authorities as PEM text.
    """
    session = requests.Session()
    session.trust_env = False
    if uses_tls:
        session.mount("https://", _TlsAdapter(trusted))
    return session


class _TlsAdapter(HTTPAdapter):
    """Verifies servers against certificates given as PEM text; requests itself needs a file.

    If none are given, it trusts the certificate authorities of this machine and of certifi.
    """

    def __init__(self, certificates: str | None) -> None:
        self._certificates = certificates
        super().__init__()

    def init_poolmanager(self, *arguments: Any, **options: Any) -> None:
        context = verifying_context(self._certificates)
        super().init_poolmanager(*arguments, ssl_context=context, **options)

    def cert_verify(self, conn: Any, url: str, verify: Any, cert: Any) -> None:
        """Adds certifi's authorities unless some were given. The context verifies in any case."""
        if self._certificates is None:
            super().cert_verify(conn, url, verify, cert)
