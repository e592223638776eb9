"""Runs ``notify`` with a short lifetime for connections, and a short wait for probes."""

from unittest.mock import patch

from notify.__main__ import run

if __name__ == "__main__":
    with (
        patch("notify.core.time.lifetimes.LIFETIME", 0.5),
        patch("notify.worker.watchdog.RECONNECT_AFTER", 3.0),
    ):
        run()
