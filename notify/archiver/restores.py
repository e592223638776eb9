"""The archiver's jobs that detect when Redis has lost data, and restore it from the SQL archive.

One job raises a counter in both stores whenever the archive has changed, so a Redis that was
emptied or rolled back has a lower value than the archive. Most sending then pauses (a hold),
because Redis may have forgotten what was already sent. The other job restores the results of
notifications and the schedules, and ends the hold. If Redis is marked as coming from a backup, that
job only logs an error, and an operator must run ``notify recover``.
"""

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
    """Raises the counter in Redis and in the archive, if the archive has changed since last time.

    Every earlier copy of Redis is then recognizable by its lower value. Raises ``Unavailable``.
    """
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
    """Returns the job that raises the counters, and the job that restores Redis.

    ``require_standing`` raises if this Redis is paired with a different archive database.
    """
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
        # Poll at once, because sending resumes only when the job ``changes`` has seen the hold end.
        poller.poll_now()
        log.warning("results and schedules are restored", extra=event())

    def restoring(on_alive: Callable[[], None]) -> None:
        poller.job(lambda: step(on_alive), lambda poll: poll.may_be_behind)(on_alive)

    return {"counters": counting, "restores": restoring}
