"""The listening sockets: those that systemd passes, or those that the configuration names."""

import os
import socket
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from errno import ECONNREFUSED
from pathlib import Path
from typing import Final

from notify.config import Settings
from notify.config.web import socket_address
from notify.errors import ConfigError
from notify.runtime.telemetry.listening import listen_on

# SD_LISTEN_FDS_START of sd_listen_fds(3).
_FIRST_DESCRIPTOR: Final = 3
LISTEN_SETTINGS: Final = {
    "api": ("api", "listen"),
    "console": ("console", "listen"),
    "smtp": ("smtp", "listen"),
    "smtps": ("smtp", "listen_tls"),
}
"""The section and the key of each socket's address."""


def configured_addresses(settings: Settings) -> dict[str, str | None]:
    return {
        name: getattr(getattr(settings, section), key)
        for name, (section, key) in LISTEN_SETTINGS.items()
    }


def listening_at(addresses: Mapping[str, str | None], settings: Settings) -> Settings:
    """Returns the settings with these addresses for the sockets, and with none for the others."""
    for name, (section, key) in LISTEN_SETTINGS.items():
        changed = getattr(settings, section).model_copy(update={key: addresses.get(name)})
        settings = settings.model_copy(update={section: changed})
    return settings


@contextmanager
def open_sockets(settings: Settings) -> Iterator[dict[str, socket.socket]]:
    """Yields the socket "api", and those of the other ``LISTEN_SETTINGS`` that are in use.

    A socket that systemd passes under one of these names is used in place of its setting.
    Raises ``ConfigError``.
    """
    configured = configured_addresses(settings)
    passed = []
    if os.environ.get("LISTEN_PID") == str(os.getpid()):
        passed = os.environ.get("LISTEN_FDNAMES", "unknown").split(":")
    if len(configured.keys() & passed) != len(passed):
        names = '"api", "console", "smtp" or "smtps"'
        rule = f"a socket unit needs one ListenStream, and the FileDescriptorName {names}"
        raise ConfigError([f"systemd has passed the sockets {', '.join(passed)}: {rule}"])

    with ExitStack() as stack:
        sockets = {
            name: stack.enter_context(socket.socket(fileno=descriptor))
            for descriptor, name in enumerate(passed, _FIRST_DESCRIPTOR)
        }
        for name, listen in configured.items():
            if listen and name not in sockets:
                try:
                    sockets[name] = stack.enter_context(_bind(listen))
                except OSError as error:
                    reason = (error.strerror or str(error)).partition(" (while")[0]
                    problem = (
                        f"{'.'.join(LISTEN_SETTINGS[name])}: cannot listen on {listen}: {reason}"
                    )
                    raise ConfigError([problem]) from None
        for listener in sockets.values():
            listener.set_inheritable(False)
            if listener.family != socket.AF_UNIX:
                # Connections inherit this. Without it a body follows its headers 40 ms late.
                listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        yield sockets


def _bind(listen: str) -> socket.socket:
    """Listens at an address. A Unix socket is open to its owner and its group alone."""
    address = socket_address(listen)
    if not isinstance(address, str):
        return listen_on(*address)
    with socket.socket(socket.AF_UNIX) as probe:
        probe.settimeout(1)
        if Path(address).is_socket() and probe.connect_ex(address) == ECONNREFUSED:
            Path(address).unlink()  # An earlier process has left it.
    umask = os.umask(0o117)
    try:
        return socket.create_server(address, family=socket.AF_UNIX)
    finally:
        os.umask(umask)


def address_of(listener: socket.socket) -> str:
    """Returns where a socket listens, as ``listen`` would say it. Raises ``ConfigError``."""
    match listener.getsockname():
        case str(path):
            return path
        case (host, port):
            return f"{host}:{port}"
        case (host, port, _, _):
            return f"[{host}]:{port}"
    raise ConfigError(["ListenStream: must be a port or a path; an abstract socket has no owner"])
