"""Keeps a durable copy in SQL of the data that lives in Redis, and restores Redis from that copy.

The data are people, preferences, suppressions (addresses that must not be contacted), and expiring
entries such as cancellations. Each such item is called a subject, and Redis appends every change of
a subject to a change log. The archiver process runs both classes here as jobs.

``ChangeKeeper`` moves changes from the log to the archive (the SQL database), and restores what
Redis has lost. ``Copier`` finds data in Redis that has no change in the log: what release 0.4 or
earlier has stored, and everything that is newer than an archive that was restored from a backup.

``ChangeSync``, the Redis side of both classes, has these methods among others:

    adopt_archive    stores the archive's identity, and begins a restore if Redis has used another
    compare_counter  pauses sending if Redis is from a backup, or its counter is behind the copy in
                     the archive
    mark_lost        pauses sending until the subjects are restored
    settle           ends a step in Redis, and returns False if the step must be repeated
    request_recopy   sets or clears the flag ``recopy``, which makes ``Copier`` compare all subjects
    removed          lists the subjects that a recent change has deleted
    adopt            updates the subjects of erasure marks or providers' modes from the separate
                     keys that workers read, and returns those subjects
"""

import logging
import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Final

from notify.archiver.poller import Poll, Poller
from notify.core.channels import CHANNELS
from notify.core.directory.changes import PROVIDER_MODES, erased_with, suppressions_erased_with
from notify.core.lifecycle.logged_send_at import SEND_ATS
from notify.core.storage.archive_meta import COUNTER, IDENTITY, LAST_CHANGE, LAST_RECORD
from notify.runtime.telemetry.jobs import Job
from notify.runtime.telemetry.logs import event
from notify.stores.archive.acknowledgements import insert_acknowledgements
from notify.stores.archive.changes import (
    changes_after,
    current_states,
    has_others,
    last_change,
    save_changes,
    subjects_after,
)
from notify.stores.archive.database import Database
from notify.stores.archive.meta import ensure_identity, identify
from notify.stores.archive.records.counter import move_checkpoint
from notify.stores.losses.sync import INDEXED, PAGE, ChangeSync, LogPage

log = logging.getLogger(__name__)

# Seconds to wait after a commit, so that the next commit takes several changes.
_GATHERING: Final = 0.1
_RETRY_PAUSE: Final = 0.05
_COPY_RECENT_EVERY: Final = 10.0
_COPY_ALL_EVERY: Final = 86400.0
_REINDEXED_AT_ONCE: Final = 200
# Suppressions are dated by Redis's clock, which may be behind ours.
_CLOCK_MARGIN: Final = timedelta(seconds=30)


class ChangeKeeper:
    """Moves changes from Redis's log to the archive, and writes back what Redis has lost.

    Several keepers may run at once. ``archiver=True`` notes in Redis that an archiver has run, so
    that workers wait for it after a later loss. A one-off command passes False. Methods raise
    ``Unavailable``.

    The archive numbers the changes, and Redis stores its *position*: the number up to which it has
    them all. A ``LogPage`` has the log's oldest changes, that position, and the identity of the
    archive to which it refers. Its ``lost`` is set while sending is paused because Redis has lost
    data. With ``is_held``, the pause also lasts until the results of sends and the schedules are
    restored.
    """

    def __init__(self, redis: ChangeSync, archive: Database, *, archiver: bool) -> None:
        self._redis = redis
        self._archive = archive
        self._archiver = archiver

    def step(self) -> bool:
        """Archives a page of changes, and restores a page of subjects if Redis lacks any.

        Returns whether another step is needed.
        """
        if not self.has_work(self._redis.read(limit=1), ensure_identity(self._archive)):
            return False
        with self._archive.writing() as connection:
            # Reading under the lock keeps us from saving what was erased since we read it.
            last = last_change(connection, lock=True)
            page, archived = self._redis.read(), identify(connection)
            if page.archive != archived[IDENTITY]:
                self._redis.adopt_archive(archived)
                page = self._redis.read()
            # Check now whether Redis has lost delivery results too, because the pause in sending
            # that follows a loss must not end before that is known.
            self._redis.compare_counter(archived.get(COUNTER, 0))
            # If the archive has changes beyond Redis's position that are not in the log, Redis has
            # lost them. If the archive ends before that position, it is the archive that lacks
            # changes.
            if restoring := has_others(connection, page.position, page.changes):
                self._redis.mark_lost()
                if not page.lost:
                    log.error("Redis has lost people or suppressions; restoring", extra=event())
            if last < page.position:
                log.warning("the archive is older than Redis; copying changes", extra=event())
                self._redis.request_recopy(True)
            # Archive the log's changes.
            insert_acknowledgements(connection, page.changes, self._archive.subscriptions)
            position = last = save_changes(connection, page.changes, max(last, page.position))
            # Collect the current state of the subjects in the next page of lost changes. The
            # summaries of scheduled notifications (``SEND_ATS``) are left out, because Redis never
            # has them.
            rows = changes_after(connection, page.position, PAGE) if restoring else []
            if len(rows) == PAGE:
                position = rows[-1].seq
            subjects = {row.subject for row in rows if not row.subject.startswith(SEND_ATS)}
            restored = current_states(connection, subjects)
            # Add what was deleted together with an erased person or address, or a deleted tenant.
            # Such a deletion may have no change of its own in the archive. A suppression without
            # any archived change (``at`` is None) gets the time of its address's erasure.
            restored += current_states(connection, erased_with(restored))
            erased_at = suppressions_erased_with(restored)
            unknown = (e for e in current_states(connection, erased_at) if e.at is None)
            restored += (replace(each, at=erased_at[each.subject]) for each in unknown)
        # After the commit, remove the page from the log, and write the restored subjects to Redis.
        complete = position == last
        settled = self._redis.settle(
            page, restored, position=position, complete=complete, archiver=self._archiver
        )
        if settled and complete and (restoring or (page.lost and not page.is_held)):
            log.warning("people and suppressions are restored", extra=event(position=position))
        if page.lost and not settled:
            time.sleep(_RETRY_PAUSE)
        return not settled or not complete or len(page.changes) == PAGE

    def catch_up(self) -> None:
        """Repeats ``step`` until the archive has every earlier change, and Redis lacks nothing."""
        while self.step():
            time.sleep(self._archive.write_pause)

    def has_work(self, page: LogPage, archived: Mapping[str, int]) -> bool:
        """Whether Redis has changes to archive, or disagrees with the archive.

        ``archived`` holds the rows of the archive's ``meta`` table.
        """
        # An archiver also has work if Redis has yet to note that an archiver has run.
        unannounced = self._archiver and page.position and not page.has_archiver
        if page.changes or (page.lost and not page.is_held) or unannounced:
            return True
        return page.archive != archived.get(IDENTITY, 0) or archived[LAST_CHANGE] != page.position


def adopt_archive(redis: ChangeSync, archive: Database) -> None:
    """Registers this archive in Redis as the site's archive, as ``ChangeKeeper.step`` would."""
    ensure_identity(archive)
    with archive.writing() as connection:
        last_change(connection, lock=True)
        redis.adopt_archive(identify(connection))


def copy_subjects(redis: ChangeSync, archive: Database, subjects: list[str]) -> bool:
    """Logs a change for each of the subjects whose state in Redis differs from the archive's.

    Returns False if ``ChangeKeeper`` must catch up first.
    """
    with archive.writing() as connection:
        # Under the lock, every change is either in the archive or still in the log.
        last = last_change(connection, lock=True)
        return redis.copy(current_states(connection, subjects), position=last)


class Copier:
    """Compares Redis with the archive, a page at a time, and logs what differs as a change.

    A full pass runs at the start and once a day. It reads all suppressions, the marks that record
    erasures of personal data, and the modes that operators have set for providers. It also rebuilds
    derived keys, such as the lists of tenants and subscriptions. The passes in between read only
    the recent suppressions, and the providers' modes that the archive has.
    """

    def __init__(
        self, redis: ChangeSync, archive: Database, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._redis = redis
        self._archive = archive
        self._clock = clock
        self._pages: Iterator[list[str]] | None = None
        self._page: list[str] | None = None
        self._next_recent = self._next_all = clock()
        self._compared_until: datetime | None = None

    def has_work(self) -> bool:
        """Whether a pass is due or under way."""
        return self._clock() >= self._next_recent

    def step(self) -> bool:
        """Compares one page, and returns whether the next is ready. Raises ``Unavailable``."""
        if self._page is None:
            # A generator that has raised is finished, so the pass then begins again.
            pages, self._pages = self._pages or self._pass(), None
            self._page = next(pages, None)
            if self._page is None:
                return False
            self._pages = pages
        if self._page and not copy_subjects(self._redis, self._archive, self._page):
            return False
        self._page = None
        return True

    def _pass(self) -> Iterator[list[str]]:
        now, began = self._clock(), datetime.now(UTC)
        if now < self._next_recent:
            return
        # ``ChangeKeeper`` sets this flag when it finds that the archive is older than Redis.
        recopy = self._redis.read(limit=1).recopy
        everything = recopy or now >= self._next_all
        if recopy:
            yield from self._redis.everything()
            yield from filter(None, self._redis.removed())
            self._redis.request_recopy(False)
        else:
            for channel in CHANNELS:
                yield from self._redis.suppressions(
                    channel, None if everything else self._compared_until
                )
        # Release 0.4 and earlier enabled a provider by deleting the key of its mode. A scan of
        # Redis cannot find a deleted key, so check the modes that the archive knows.
        yield from map(self._redis.adopt, self._archived(PROVIDER_MODES))
        if everything:
            yield from self._redis.marks_and_modes()
            yield from self._reindex()
            self._next_all = now + _COPY_ALL_EVERY
        self._next_recent = self._clock() + _COPY_RECENT_EVERY
        self._compared_until = began - _CLOCK_MARGIN

    def _reindex(self) -> Iterator[list[str]]:
        """Rebuilds the archived subjects' derived keys in Redis, and yields after each page.

        It yields empty lists, because these subjects need no comparison.
        """
        # ``INDEXED`` has the name prefixes of the subjects that have derived keys.
        for family in INDEXED:
            for subjects in self._archived(family):
                self._redis.reindex(subjects)
                yield []

    def _archived(self, family: str) -> Iterator[list[str]]:
        subjects = [""]
        while subjects:
            with self._archive.reading() as connection:
                subjects = subjects_after(connection, family, subjects[-1], _REINDEXED_AT_ONCE)
            if subjects:
                yield subjects


def record_checkpoint(redis: ChangeSync, archive: Database) -> bool:
    """Copies the archive's checkpoint, the number of its latest change of a record, to Redis.

    An archive whose checkpoint is below Redis's must have been restored from a backup. Always
    returns False, which tells the job that no work remains.
    """
    known = redis.records_checkpoint()
    if (checkpoint := move_checkpoint(archive, known)) != known:
        redis.store_records_checkpoint(checkpoint)
    return False


def change_jobs(
    redis: ChangeSync, archive: Database, poller: Poller, require_standing: Callable[[], None]
) -> dict[str, Job]:
    """Returns the jobs that archive changes, compare both stores and copy the checkpoint.

    They keep running through outages of Redis and of the archive. ``require_standing`` raises if
    Redis belongs to another archive.
    """
    keeper, copier = ChangeKeeper(redis, archive, archiver=True), Copier(redis, archive)

    def keep() -> bool:
        require_standing()
        return keeper.step()

    def job(step: Callable[[], bool], has_work: Callable[[Poll], bool]) -> Job:
        pause = archive.write_pause
        return poller.job(lambda: step() and not poller.stop.wait(pause), has_work, _GATHERING)

    return {
        "changes": job(keep, lambda poll: keeper.has_work(poll.log, poll.archive.meta)),
        "copies of changes": job(copier.step, lambda _: copier.has_work()),
        "checkpoints": job(
            lambda: record_checkpoint(redis, archive),
            lambda poll: poll.log.records_checkpoint != poll.archive.meta[LAST_RECORD],
        ),
    }
