"""Reports a process's state to systemd, as sd_notify(3) does. Does nothing without systemd.

``Reporter`` and ``tell_stopping`` also keep the answers to the process's probes up to date.
"""

import os
import socket
import time
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime
from typing import Final

from notify.runtime.telemetry.vitals import VITALS

_STATUS_LENGTH: Final = 200
# The watchdog is fed no more often than this.
_ALIVE_EVERY: Final = 1.0
# As in systemd/notify-worker@.service; a drop-in that allows more sets NOTIFY_STOP_TIMEOUT.
STOP_TIMEOUT: Final = 90.0


def supervised() -> bool:
    """Whether systemd started this process and expects its reports."""
    return bool(os.environ.get("NOTIFY_SOCKET"))


def tell_supervisor(*lines: str) -> None:
    """Sends ``READY=1``, ``STATUS=…``, ``WATCHDOG=1`` or ``STOPPING=1`` in one datagram.

    An address that starts with "@" is in Linux's abstract namespace.
    """
    address = os.environ.get("NOTIFY_SOCKET", "")
    if not address:
        return
    if address.startswith("@"):
        address = "\0" + address[1:]
    with suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as out:
        out.connect(address)
        out.sendall("\n".join(lines).encode())


def tell_ready(status: str) -> None:
    """Reports that start-up, or a reload, is complete."""
    tell_supervisor("READY=1", _status(status))


def tell_status(status: str, *, alive: bool = False) -> None:
    """Sets the line that ``systemctl status`` shows; ``alive`` also feeds the watchdog."""
    tell_supervisor(*(["WATCHDOG=1"] if alive else []), _status(status))


def tell_stopping(status: str) -> None:
    """The process is about to end."""
    VITALS.mark_not_ready("stopping")
    tell_supervisor("STOPPING=1", _status(status))


def tell_reloading() -> None:
    """The configuration is being read again; ``tell_ready`` must follow."""
    tell_supervisor("RELOADING=1", f"MONOTONIC_USEC={time.monotonic_ns() // 1000}")


def stop_timeout() -> float:
    """How many seconds a worker has between SIGTERM and SIGKILL."""
    value = os.environ.get("NOTIFY_STOP_TIMEOUT", "")
    return float(value) if value.isdecimal() else STOP_TIMEOUT


def since(moment: datetime) -> str:
    """Formats a time for a status line; the time of day is enough for whoever is on call."""
    return f"since {moment.astimezone(UTC):%H:%M:%S} UTC"


class Reporter:
    """Reports for a process with one loop: READY with its first status, then each change.

    ``begins`` is a start-up status such as "connecting". It does not count as ready, and is not
    reported once the process is.
    """

    def __init__(self, begins: str = "", clock: Callable[[], float] = time.monotonic) -> None:
        self._begins = begins
        self._clock = clock
        self._ready = False
        self._last_status = ""
        self._last_fed = float("-inf")

    def status(self, text: str, *, working: bool = True) -> None:
        """Reports what the process does or waits for.

        For systemd, a process that waits is ready too. For ``GET /ready`` it must be ``working``.
        """
        VITALS.mark_not_ready("" if working else text)
        beginning = text == self._begins
        if text == self._last_status or (beginning and self._ready):
            return
        (tell_status if beginning or self._ready else tell_ready)(text)
        self._ready, self._last_status = not beginning, text

    def alive(self) -> None:
        """Feeds the watchdog. Only the main loop calls this, so that a stuck loop is noticed."""
        VITALS.record_round()
        now = self._clock()
        if now - self._last_fed >= _ALIVE_EVERY:
            self._last_fed = now
            tell_supervisor("WATCHDOG=1")

    def resumed(self, note: str) -> None:
        """Reports that a reload is over, with a ``note`` for the operator."""
        tell_ready("; ".join(part for part in (self._last_status, note) if part))


def _status(text: str) -> str:
    """Joins the text into one line, because systemd reads each line as an assignment."""
    return "STATUS=" + " ".join(text.split())[:_STATUS_LENGTH]
