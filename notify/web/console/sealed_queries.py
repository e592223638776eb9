"""Keeps addresses out of the queries of URLs, and so out of histories and proxies' logs.

Any filter can hold one, as the label ``email=ada@example.com`` does. Such a value is encrypted with
a secret of the site when a URL is built, and decrypted before a handler reads it.
"""

import re
import secrets
from base64 import urlsafe_b64decode, urlsafe_b64encode
from contextlib import suppress
from contextvars import ContextVar
from functools import cached_property
from hashlib import sha256
from typing import TYPE_CHECKING, Final
from urllib.parse import parse_qsl, urlencode

from notify.errors import LedgerUnavailable, NotFound
from notify.web.services import Services

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.ciphers.aead import AESSIV

SEALED: Final = "_sealed."
_TIME: Final = re.compile(r"\b[12]\d{3}-[01]\d-[0-3]\d(?![\d-])([T ]\d\d:[\d:.+-]+)?")
_ADDRESS: Final = re.compile(r"@|://|(?<![^\W_])\d(?:[^\w:,=]{0,3}\d){6,}(?![^\W_])|[\w-]{64}")
# Cursors, and the login's target, which is a URL that has been sealed already.
_PLAIN: Final = ("after", "older", "before", "next")
# Pages that need only the archive keep working while Redis is down.
_PROCESS_SECRET: Final = secrets.token_bytes(32)


class QuerySealer:
    """Serves one request, and reads the site's secret only if that needs it."""

    def __init__(self, services: Services) -> None:
        self._services = services

    def seal(self, name: str, value: str) -> str:
        """The result opens only under the same name, so the login page cannot reveal it."""
        token = self._ciphers[0].encrypt(value.encode(errors="replace"), [name.encode()])
        return SEALED + urlsafe_b64encode(token).decode().rstrip("=")

    def open_query(self, query: bytes) -> bytes:
        """Decrypts the sealed values of a query. Raises ``NotFound``."""
        pairs = parse_qsl(query.decode("latin-1"), keep_blank_values=True)
        return urlencode([(name, self._open(name, value)) for name, value in pairs]).encode()

    def _open(self, name: str, value: str) -> str:
        from cryptography.exceptions import InvalidTag

        if not value.startswith(SEALED):
            return value
        for cipher in self._ciphers:
            with suppress(InvalidTag, ValueError):
                token = urlsafe_b64decode(f"{value.removeprefix(SEALED)}==")
                return cipher.decrypt(token, [name.encode()]).decode()
        raise NotFound("the filter in this link cannot be read any more; enter it again")

    @cached_property
    def _ciphers(self) -> "list[AESSIV]":
        # The import is lazy, so that an API that seals nothing saves the library's memory.
        from cryptography.hazmat.primitives.ciphers.aead import AESSIV

        keys = [_PROCESS_SECRET]
        with suppress(LedgerUnavailable):
            keys.insert(0, self._services.stores.sessions.path_secret())
        return [AESSIV(sha256(b"query " + each).digest()) for each in keys]


SEALER: Final = ContextVar[QuerySealer]("console_sealer")
"""The sealer of the current request."""


def may_be_address(text: str) -> bool:
    """Whether a text may contain an email address, a URL, a phone number or a device's token."""
    return _ADDRESS.search(_TIME.sub(":", text)) is not None


def sealed(name: str, value: object) -> object:
    """Returns a parameter's value, or its list of values, as it may appear in a URL."""
    if isinstance(value, list | tuple):
        return [sealed(name, each) for each in value]
    if not isinstance(value, str) or name in _PLAIN:
        return value
    needs_seal = may_be_address(value) or value.startswith(SEALED)
    return SEALER.get().seal(name, value) if needs_seal else value
