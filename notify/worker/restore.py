"""Keeps a worker informed of how many changes Redis should have, so that it notices a loss.

A claim compares Redis's position with the highest that its worker has seen. An idle worker makes no
claims, so a thread reads the position every second. A worker that has just started has seen
nothing, so it takes the numbers from the archive, if it can read that.
"""

import threading
from contextlib import suppress
from typing import Final

from notify.errors import LedgerUnavailable
from notify.runtime.telemetry.jobs import Jobs, repeating
from notify.stores import Stores
from notify.stores.losses.archive_probe import ArchiveProbe, ArchiveProgress
from notify.stores.losses.loss_check import notice_loss

_EVERY: Final = 1.0
_FIRST_LOOK_TIMEOUT: Final = 2.0


def start_watching(stores: Stores, jobs: Jobs, stop: threading.Event) -> None:
    """Starts the job, and waits for its first look."""
    probe, looked = ArchiveProbe(stores.settings.archive.url, in_child=True), threading.Event()
    compared: ArchiveProgress | None = None

    def look() -> None:
        nonlocal compared
        with suppress(LedgerUnavailable):
            if (result := probe.result) is compared:
                stores.ledger.restore.check()
            else:
                notice_loss(probe, stores.change_sync, stores.ledger, stores.archivers)
                compared = result
        looked.set()

    jobs.start("restore", repeating(look, _EVERY, stop))
    looked.wait(_FIRST_LOOK_TIMEOUT)
