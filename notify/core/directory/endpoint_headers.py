"""Validates the custom HTTP headers of a webhook endpoint, such as ``Authorization``.

A customer can register headers that its server requires, and Notify sends them with each webhook to
that endpoint. The values are secrets, so this module also lists the texts to redact from a
response.
"""

import re
from base64 import b64decode
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any, Final
from urllib.parse import urlsplit

from notify.errors import InvalidNotification

MAX_HEADERS: Final = 10
MAX_HEADERS_BYTES: Final = 8192
_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,63}")
_VALUE: Final = re.compile(r"[!-~](?:[ -~]*[!-~])?")
_RESERVED: Final = re.compile(
    "(?:webhook|content|proxy)-.*|accept|accept-encoding|connection|expect|host|http2-settings"
    "|idempotency-key|keep-alive|te|traceparent|tracestate|trailer|transfer-encoding|upgrade"
    "|user-agent"
)


def read_endpoint_headers(headers: Any) -> dict[str, str]:
    """Validates and returns an endpoint's custom headers.

    Raises ``InvalidNotification``, which quotes no value.
    """
    if not isinstance(headers, Mapping) or len(headers) > MAX_HEADERS:
        raise InvalidNotification("headers", f"must map at most {MAX_HEADERS} names to values")
    seen = set()
    for name, value in headers.items():
        if not isinstance(name, str) or not _NAME.fullmatch(name):
            problem = "a name must be 1 to 64 letters, digits, '-', '_' or '.'"
            raise InvalidNotification("headers", problem)
        folded = name.lower().replace("_", "-")  # CGI and WSGI servers do not tell these apart
        if _RESERVED.fullmatch(folded):
            raise InvalidNotification(f"headers.{name}", "is reserved for Notify")
        if folded in seen:
            raise InvalidNotification(f"headers.{name}", "is given twice")
        if not isinstance(value, str) or not _VALUE.fullmatch(value):
            problem = "must be one line of ASCII, not empty, and without a space at either end"
            raise InvalidNotification(f"headers.{name}", problem)
        seen.add(folded)
    if sum(len(name) + len(value) for name, value in headers.items()) > MAX_HEADERS_BYTES:
        raise InvalidNotification("headers", f"must be at most {MAX_HEADERS_BYTES} bytes in all")
    return dict(headers)


def header_secrets(headers: Mapping[str, str]) -> Iterator[str]:
    """Yields each value, and the parts of it that a response may quote, such as a bare token."""
    for value in headers.values():
        yield value
        yield from re.findall(r'[^ ,;:="]{4,}', value)
        scheme, _, token = value.partition(" ")
        if scheme.lower() == "basic":
            with suppress(ValueError):
                yield from b64decode(token).decode().split(":", 1)


def origin_of(url: str) -> tuple[str, str, int]:
    """Returns a URL's origin: its scheme, host and port.

    An endpoint loses its custom headers when its URL changes to another origin.
    """
    parts = urlsplit(url)
    port = parts.port or (443 if parts.scheme == "https" else 80)
    return parts.scheme, parts.hostname or "", port
