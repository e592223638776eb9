"""Finds ports for processes, and tells whether one is in use."""

import socket

from notify.config import PROCESSES
from notify.local.servers.ports import choose, is_free

_TRIES = 100


def first_of(size: int) -> int:
    """The first of so many free ports in a row."""
    for _ in range(_TRIES):
        first = choose(["first"])["first"]
        if all(is_free(port) for port in range(first, first + size)):
            return first
    raise OSError(f"no {size} free ports in a row")


def port_of(first: int, *process: str) -> int:
    """Where a process shows its metrics."""
    return first + PROCESSES[process]


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0
