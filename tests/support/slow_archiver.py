"""Delays the archiver's transactions, to find tests that assume how soon it commits.

``NOTIFY_TEST_SLOW_ARCHIVER`` is the average delay in seconds. The delays vary, so the archiver's
jobs also commit in other orders than usual.
"""

import os
import random
import time
from contextlib import contextmanager

from notify.stores.archive.database import Database

DELAY = float(os.environ.get("NOTIFY_TEST_SLOW_ARCHIVER") or 0)


def delay_commits(seconds: float) -> None:
    """Delays every write transaction of this process."""
    writing = Database.writing

    @contextmanager
    def slowly(database):
        delay = seconds * random.uniform(0.5, 1.5)
        time.sleep(0.8 * delay)
        with writing(database) as connection:
            yield connection
            # What arrives now misses this commit. A longer wait would starve other writers.
            time.sleep(0.2 * delay)

    Database.writing = slowly
