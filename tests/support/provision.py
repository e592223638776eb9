"""Opens a single store for a test. Closing it closes its connection."""

from collections.abc import Iterator
from contextlib import contextmanager

from notify.batches.replay import Replays
from notify.config import Settings
from notify.schedules.failed.replaying import replays_on
from notify.stores import Stores
from notify.stores.directory.suppressions import SuppressionList
from notify.stores.ledger import Ledger
from notify.stores.limits import Limits


def ledger(settings: Settings) -> Ledger:
    return Stores(settings).ledger


def limits(settings: Settings) -> Limits:
    return Stores(settings).limits


def suppressions(settings: Settings) -> SuppressionList:
    return Stores(settings).suppressions


@contextmanager
def open_replays(settings: Settings) -> Iterator[Replays]:
    with Stores(settings) as stores:
        yield replays_on(stores)
