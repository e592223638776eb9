"""Finds ports for processes, and tells whether one is in use."""

import socket
from collections import deque
from contextlib import ExitStack

from notify.config import PROCESSES
from notify.local.servers.ports import choose, reserve

# Each reserved port costs a file descriptor, and older sites have started or ended by then.
_MOST_HELD = 4
_held: deque[ExitStack] = deque()


def first_of(size: int) -> int:
    """Reserves so many free ports in a row, and returns the first."""
    _held.append(ExitStack())
    if len(_held) > _MOST_HELD:
        _held.popleft().close()
    return reserve(0, size, _held[-1])


def refused_port() -> int:
    """A port on which nobody listens."""
    return choose(["refused"])["refused"]


def port_of(first: int, *process: str) -> int:
    """Where a process shows its metrics."""
    return first + PROCESSES[process]


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0
