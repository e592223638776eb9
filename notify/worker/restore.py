"""Keeps a worker informed of how many changes Redis should have, so that it notices a loss.

A claim compares Redis's position with the highest that its worker has seen. An idle worker makes no
claims, so a thread reads the position every second. A worker that has just started has seen
nothing, so it takes the numbers from the archive, if it can read that.
"""

import threading
from contextlib import suppress
from typing import Final

from notify.core.archive_meta import LAST_CHANGE
from notify.errors import LedgerUnavailable
from notify.stores import Stores
from notify.stores.loss_check import (
    CHILD_TIMEOUT,
    TIMEOUT,
    compare_with_archive,
    is_wrong_archive,
    read_meta_lightly,
)
from notify.telemetry.jobs import Jobs, repeating

_EVERY: Final = 1.0
_FIRST_LOOK_TIMEOUT: Final = 2.0


def start_watching(stores: Stores, jobs: Jobs, stop: threading.Event) -> None:
    """Starts the job, and waits for its first look."""
    watch, changes, looked = stores.ledger.restore, stores.changes, threading.Event()
    archived: list[dict[str, int]] = []
    url, loaded = stores.settings.archive.url, threading.Event()
    # This is not part of the job, which would then hang on a dead disk and end the worker.
    reading = threading.Thread(
        target=lambda: archived.append(read_meta_lightly(url, loaded)), daemon=True
    )

    def compare(meta: dict[str, int]) -> None:
        last = meta.get(LAST_CHANGE, 0)
        # Changes that are still in the log may be archived without being counted yet.
        watch.note(min(1, last) if len(changes) else last, watch.waiting)
        compare_with_archive(stores.ledger, meta, stores.change_sync.read(limit=1).archive)

    def look() -> None:
        with suppress(LedgerUnavailable):
            if any(archived):
                if not is_wrong_archive(stores.archivers, archived[0], url):
                    compare(archived[0])
                archived.clear()
            watch.check()
        looked.set()

    reading.start()
    loaded.wait(CHILD_TIMEOUT)
    reading.join(TIMEOUT)
    jobs.start("restore", repeating(look, _EVERY, stop))
    looked.wait(_FIRST_LOOK_TIMEOUT)
