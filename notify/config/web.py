"""``[api]`` and ``[console]`` in ``notify.toml``: what ``notify api`` serves, and where."""

import re
from typing import Annotated, Final

from pydantic import AfterValidator

from notify.config.types import Strict

_HOST_AND_PORT: Final = re.compile(r"(?:\[([0-9a-fA-F:.]+)\]|([A-Za-z0-9.-]+)):([0-9]{1,5})")


def socket_address(listen: str) -> str | tuple[str, int]:
    """Returns the path of a Unix socket, or a host and a port. Raises ``ValueError``."""
    if listen.startswith("/"):
        return listen
    match = _HOST_AND_PORT.fullmatch(listen)
    if not match or not 0 < int(match[3]) < 65536:
        raise ValueError("must be HOST:PORT, or the absolute path of a Unix socket")
    return match[1] or match[2], int(match[3])


def _check_listen(listen: str) -> str:
    socket_address(listen)
    return listen


Listen = Annotated[str, AfterValidator(_check_listen)]


class ApiSettings(Strict):
    """The HTTP API, which also takes the providers' receipts."""

    listen: Listen = "127.0.0.1:8460"
    """HOST:PORT, or the path of a Unix socket. A socket from systemd is used instead. Notify
    speaks no TLS: for other hosts, put a proxy before it."""


class ConsoleSettings(Strict):
    """The console for support and operators."""

    listen: Listen | None = None
    """HOST:PORT, or the path of a Unix socket; without it there is no console. It has an address of
    its own, so that a proxy that makes the API public does not make the console public too."""
