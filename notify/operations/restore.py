"""Compares the directory in Redis with its history in the archive, and restores either of them.

Functions raise ``Unavailable`` unless both Redis and the archive answer.
"""

from collections.abc import Iterator
from itertools import chain

from notify.archiver.changes import ChangeKeeper, copy_subjects
from notify.archiver.wrong_archive import require_site_archive
from notify.errors import LedgerUnavailable
from notify.stores import Stores
from notify.stores.archive.changes import current_states, has_others, last_change
from notify.stores.archive.meta import meta_rows
from notify.stores.losses.archive_identity import is_another_archive


def needs_restore(stores: Stores) -> bool:
    """Whether Redis lacks changes that the archive has, noticed by a worker or not."""
    with stores.database.snapshot() as connection:
        # This fixes the snapshot before Redis is read, so a working archiver causes no alarm.
        archived = meta_rows(connection)
        page = stores.change_sync.read()
        if is_another_archive(page.archive, archived):
            return True
        return has_others(connection, page.position, page.changes)


def require_restored(stores: Stores) -> None:
    """Raises ``LedgerUnavailable`` if Redis has lost people or suppressions."""
    require_site_archive(stores)
    if needs_restore(stores):
        raise LedgerUnavailable(
            "Redis has lost people or suppressions: see notify runbook redis-restore"
        )


def restore(stores: Stores) -> None:
    """Writes every person and suppression in the archive to Redis, and ends the wait."""
    require_site_archive(stores, copies=True)
    keeper = ChangeKeeper(stores.change_sync, stores.database, archiver=False)
    # Nothing starts to wait unless the archive answers.
    keeper.catch_up()
    for _ in copy_to_archive(stores, apply=True):  # An older archive must not undo a change.
        pass
    stores.change_sync.mark_lost(everything=True)
    keeper.catch_up()


def copy_to_archive(stores: Stores, *, apply: bool) -> Iterator[tuple[int, list[str]]]:
    """Gives an archive that was restored from a backup the changes that only Redis has.

    Yields the size of each page of subjects, and those of them that differ.
    """
    redis, archive = stores.change_sync, stores.database
    keeper = ChangeKeeper(redis, archive, archiver=False)
    state = redis.read(limit=1)
    with archive.reading() as connection:
        is_older = state.recopy or last_change(connection) < state.position
    if is_older and apply:
        keeper.catch_up()
    for subjects in filter(None, chain(redis.everything() if is_older else (), redis.removed())):
        with archive.reading() as connection:
            differing = redis.differing(current_states(connection, subjects))
        copied = not (apply and differing)
        while not copied:
            copied = copy_subjects(redis, archive, differing)
            keeper.catch_up()
        yield len(subjects), differing
    if is_older and apply:
        redis.request_recopy(False)
