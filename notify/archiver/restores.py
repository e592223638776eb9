"""The archiver's jobs that keep ``ledger.counters``, and that end the hold of an unmarked copy."""

import logging
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Final, TypeAlias

from notify.archive.meta import raise_meta, read_meta
from notify.core.archive_meta import COUNTED, COUNTER, LAST_CONSENT, LAST_RECORD
from notify.errors import Unavailable
from notify.stores import Stores
from notify.stores.loss_check import compare_with_archive
from notify.telemetry.jobs import Job, repeating
from notify.telemetry.logs import event, recurring

log = logging.getLogger(__name__)

RestoreRedis: TypeAlias = Callable[[Stores, Callable[[], None]], None]
"""Restores results and schedules, and ends the hold. It calls its second argument for each page."""

_INTERVAL: Final = 0.25


def advance_counters(stores: Stores) -> None:
    """Makes every earlier copy of Redis recognizable, if the archive has changed since the last
    call. Raises ``Unavailable``."""
    archived = read_meta(stores.database)
    changes = archived[LAST_CONSENT] + archived[LAST_RECORD]
    if changes > archived.get(COUNTED, 0):
        rows = stores.ledger.counters.advance(archived, stores.settings.redis)
        if COUNTER in rows:
            raise_meta(stores.database, rows | {COUNTED: changes})


def restore_jobs(stores: Stores, restore: RestoreRedis, stop: threading.Event) -> dict[str, Job]:
    def counting(on_alive: Callable[[], None]) -> None:
        repeating(lambda: advance_counters(stores), _INTERVAL, stop)(on_alive)
        with suppress(Unavailable):
            advance_counters(stores)

    def step(on_alive: Callable[[], None]) -> None:
        if not compare_with_archive(stores.ledger, read_meta(stores.database)):
            return
        if stores.ledger.consent.state().is_marked:
            log.error("Redis is from a backup; run: notify recover --yes", extra=recurring())
            return
        log.error("Redis is behind the archive; restoring results", extra=recurring())
        restore(stores, on_alive)
        log.warning("results and schedules are restored", extra=event())

    return {
        "counters": counting,
        "restores": lambda on_alive: repeating(lambda: step(on_alive), _INTERVAL, stop)(on_alive),
    }
