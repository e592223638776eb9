"""An archiver that kills itself between commit and acknowledgement.

python -m tests.stores.archive.killed BROKER_URL STORE_URL
"""

import os
import signal
import sys
import threading
from collections.abc import Sequence

from notify.archiver.archiver import Archiver, ArchiverOptions
from notify.config import BrokerSettings
from notify.core.deadletter import DeadLetter
from notify.stores.archive import DeadLetterStore


class Deadly(DeadLetterStore):
    """Dies when the third batch is safely stored."""

    batches = 0

    def add(self, letters: Sequence[DeadLetter]) -> int:
        added = super().add(letters)
        self.batches += bool(letters)
        if self.batches == 3:
            os.kill(os.getpid(), signal.SIGKILL)
        return added


if __name__ == "__main__":
    settings = BrokerSettings(urls=(sys.argv[1],))
    options = ArchiverOptions(batch_size=20, batch_wait=0.05)
    stop = threading.Event()
    Archiver(settings, Deadly(sys.argv[2]), stop=stop, options=options).run()
