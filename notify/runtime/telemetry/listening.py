"""Opens a process's TCP ports: those of its metrics, its API and its console."""

import socket
from typing import Final

ALL_ADDRESSES: Final = "::"


def listen_on(host: str, port: int) -> socket.socket:
    """``ALL_ADDRESSES`` includes IPv4, and also works without IPv6. Raises ``OSError``."""
    if host == ALL_ADDRESSES and not socket.has_dualstack_ipv6():
        host = "0.0.0.0"
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    return socket.create_server((host, port), family=family, dualstack_ipv6=host == ALL_ADDRESSES)
