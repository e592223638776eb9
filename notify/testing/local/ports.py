"""Free loopback ports.

Chosen below the range from which the kernel takes ports for outgoing connections. A port in
that range can be taken while a server restarts, even by a client that reconnects in a loop
and ends up connected to itself.
"""

import random
import socket
from collections.abc import Iterable
from contextlib import ExitStack
from pathlib import Path

LOOPBACK = "127.0.0.1"
LOWEST = 10_000
EPHEMERAL_RANGE = Path("/proc/sys/net/ipv4/ip_local_port_range")


def is_free(port: int) -> bool:
    with ExitStack() as stack:
        return _bind(port, stack) is not None


def choose(names: Iterable[str]) -> dict[str, int]:
    """A different free port for each name."""
    try:
        allowed = range(LOWEST, int(EPHEMERAL_RANGE.read_text().split()[0]))
    except (OSError, ValueError):
        allowed = range(0)
    chosen = {}
    with ExitStack() as held:
        for name in names:
            # The last resort is 0: any port that the kernel offers.
            for candidate in (*random.sample(allowed, min(50, len(allowed))), 0):
                if port := _bind(candidate, held):
                    chosen[name] = port
                    break
            else:
                raise OSError("no free port on 127.0.0.1")
    return chosen


def _bind(port: int, held: ExitStack) -> int | None:
    """Hold the port until the stack closes; None when somebody has it."""
    listener = held.enter_context(socket.socket())
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    try:
        listener.bind((LOOPBACK, port))
        listener.listen(1)
    except OSError:
        return None
    return int(listener.getsockname()[1])
