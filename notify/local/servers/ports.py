"""Free loopback ports.

Chosen below the range from which the kernel takes ports for outgoing connections. A port in
that range can be taken while a server restarts, even by a client that reconnects in a loop
and ends up connected to itself.
"""

import random
import socket
from collections import deque
from collections.abc import Iterable
from contextlib import ExitStack
from itertools import chain
from pathlib import Path

LOOPBACK = "127.0.0.1"
LOWEST = 10_000
EPHEMERAL_RANGE = Path("/proc/sys/net/ipv4/ip_local_port_range")
_HIGHEST = 65_535
_TRIES = 100

# A chosen port looks free until its server has started, which can take seconds.
_recent: deque[int] = deque(maxlen=1000)


def is_free(port: int) -> bool:
    with ExitStack() as stack:
        return _bind(port, stack) is not None


def choose(names: Iterable[str]) -> dict[str, int]:
    """Returns a different free port for each name. None is reserved, or a recent choice."""
    try:
        allowed = range(LOWEST, int(EPHEMERAL_RANGE.read_text().split()[0]))
    except (OSError, ValueError):
        allowed = range(0)
    chosen = {}
    with ExitStack() as held:
        for name in names:
            # The last resort is 0: any port that the kernel offers.
            for candidate in (*random.sample(allowed, min(50, len(allowed))), 0):
                if candidate in _recent or (candidate and not _lock(candidate, held)):
                    continue
                if port := _bind(candidate, held):
                    _recent.append(port)
                    chosen[name] = port
                    break
            else:
                raise OSError("no free port on 127.0.0.1")
    return chosen


def reserve(preferred: int, count: int, held: ExitStack) -> int:
    """Returns the first of ``count`` free ports in a row: ``preferred`` if possible and not 0.

    The ports stay unbound, for child processes. Until ``held`` closes, no other call on this
    machine returns any of them.
    """
    others = (choose(["first"])["first"] for _ in range(_TRIES))
    for first in filter(None, chain([preferred], others)):
        with ExitStack() as attempt:
            ports = range(first, first + count)
            if all(port <= _HIGHEST and _lock(port, attempt) and is_free(port) for port in ports):
                held.enter_context(attempt.pop_all())
                return first
    raise OSError(f"no {count} free ports in a row on {LOOPBACK}")


def _lock(port: int, held: ExitStack) -> bool:
    """Takes an abstract socket named after the port. The kernel frees it when the process ends."""
    lock = held.enter_context(socket.socket(socket.AF_UNIX))
    try:
        lock.bind(f"\0notify-port-{port}")
    except OSError:
        return False
    return True


def _bind(port: int, held: ExitStack) -> int | None:
    """Holds the port until the stack closes; None when somebody has it."""
    listener = held.enter_context(socket.socket())
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    try:
        listener.bind((LOOPBACK, port))
        listener.listen(1)
    except OSError:
        return None
    return int(listener.getsockname()[1])
