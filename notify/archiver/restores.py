"""The archiver's jobs that keep the ledger's counters, and end the hold of an unmarked copy."""

import logging
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import TypeAlias

from notify.archiver.poller import Poller
from notify.core.storage.archive_meta import COUNTED, COUNTER, LAST_CHANGE, LAST_RECORD
from notify.errors import Unavailable
from notify.runtime.telemetry.jobs import Job
from notify.runtime.telemetry.logs import event, recurring
from notify.stores import Stores
from notify.stores.archive.meta import raise_meta, read_meta
from notify.stores.losses.loss_check import compare_with_archive

log = logging.getLogger(__name__)

RestoreRedis: TypeAlias = Callable[[Stores, Callable[[], None]], None]
"""Restores results and schedules, and ends the hold. It calls its second argument for each page."""


def advance_counters(stores: Stores) -> None:
    """Makes every earlier copy of Redis recognizable, if the archive has changed since the last
    call. Raises ``Unavailable``."""
    archived = read_meta(stores.database)
    if _has_changed(archived):
        rows = stores.ledger.counters.advance(archived, stores.settings.redis)
        if COUNTER in rows:
            raise_meta(stores.database, rows | {COUNTED: _changes(archived)})


def _changes(archived: Mapping[str, int]) -> int:
    return archived[LAST_CHANGE] + archived[LAST_RECORD]


def _has_changed(archived: Mapping[str, int]) -> bool:
    return _changes(archived) > archived.get(COUNTED, 0)


def restore_jobs(
    stores: Stores, restore: RestoreRedis, poller: Poller, require_standing: Callable[[], None]
) -> dict[str, Job]:
    advancing = poller.job(
        lambda: advance_counters(stores), lambda poll: _has_changed(poll.archive.meta)
    )

    def counting(on_alive: Callable[[], None]) -> None:
        advancing(on_alive)
        with suppress(Unavailable):
            advance_counters(stores)

    def step(on_alive: Callable[[], None]) -> None:
        require_standing()
        if not compare_with_archive(stores.ledger, read_meta(stores.database)):
            return
        if (state := stores.ledger.restore.state()).is_marked:
            log.error("Redis is from a backup; run: notify recover --yes", extra=recurring())
            return
        if state.is_restored or stores.ledger.counters.behind(read_meta(stores.database)):
            log.error("Redis is behind the archive; restoring results", extra=recurring())
        else:
            log.warning("the archive has changed; merging it with Redis", extra=recurring())
        restore(stores, on_alive)
        poller.poll_now()  # Sending waits until the job for changes has seen the hold end.
        log.warning("results and schedules are restored", extra=event())

    def restoring(on_alive: Callable[[], None]) -> None:
        poller.job(lambda: step(on_alive), lambda poll: poll.may_be_behind)(on_alive)

    return {"counters": counting, "restores": restoring}
