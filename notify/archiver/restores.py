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
    # The archive's table ``meta`` has named integers. ``COUNTER`` is its copy of the counter, and
    # ``COUNTED`` is the value of ``_changes`` when that copy was last raised.
    archived = read_meta(stores.database)
    if _has_changed(archived):
        rows = stores.ledger.counters.advance(archived, stores.settings.redis)
        # ``rows`` has only the values that Redis has stored durably.
        if COUNTER in rows:
            raise_meta(stores.database, rows | {COUNTED: _changes(archived)})


def _changes(archived: Mapping[str, int]) -> int:
    """Returns a number that grows with each change in the archive.

    It is the sum of two sequence numbers: that of the changes to people, preferences and the like,
    and that of the changes to notifications' records.
    """
    return archived[LAST_CHANGE] + archived[LAST_RECORD]


def _has_changed(archived: Mapping[str, int]) -> bool:
    return _changes(archived) > archived.get(COUNTED, 0)


def restore_jobs(
    stores: Stores, restore: RestoreRedis, poller: Poller, require_standing: Callable[[], None]
) -> dict[str, Job]:
    """Returns the job that raises the counters, and the job that restores Redis.

    ``require_standing`` raises if this Redis is paired with a different archive database.

    ``poller.job`` makes a job that repeats its first argument, and sleeps in between until its
    second argument finds work in the poller's latest reading of the stores. A job calls
    ``on_alive`` to show that it is not stuck.
    """
    advancing = poller.job(
        lambda: advance_counters(stores), lambda poll: _has_changed(poll.archive.meta)
    )

    def counting(on_alive: Callable[[], None]) -> None:
        advancing(on_alive)
        # The job above returns when the archiver stops. Cover the last changes too.
        with suppress(Unavailable):
            advance_counters(stores)

    def step(on_alive: Callable[[], None]) -> None:
        require_standing()
        # This begins a hold if Redis is behind the archive, and returns whether there is a hold.
        if not compare_with_archive(stores.ledger, read_meta(stores.database)):
            return
        # Every backup of Redis contains a mark, by which a restored backup is recognized.
        if (state := stores.ledger.restore.state()).is_marked:
            log.error("Redis is from a backup; run: notify recover --yes", extra=recurring())
            return
        # ``is_restored`` says that the main Redis has lost data, and ``behind`` also finds such a
        # loss in a cluster's shard. Otherwise the hold is for a switch to a different archive.
        if state.is_restored or stores.ledger.counters.behind(read_meta(stores.database)):
            log.error("Redis is behind the archive; restoring results", extra=recurring())
        else:
            log.warning("the archive has changed; merging it with Redis", extra=recurring())
        restore(stores, on_alive)
        # Poll at once to wake the job ``changes``, which restores people and their preferences.
        # Sending resumes only when that job has seen the hold end.
        poller.poll_now()
        log.warning("results and schedules are restored", extra=event())

    def restoring(on_alive: Callable[[], None]) -> None:
        poller.job(lambda: step(on_alive), lambda poll: poll.may_be_behind)(on_alive)

    return {"counters": counting, "restores": restoring}
