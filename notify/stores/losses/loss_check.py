"""Checks, when a process starts, whether Redis has lost data that the archive still has.

A running process notices such a loss because Redis's counters go backwards. A worker or scheduler
that has just started remembers no earlier values, so it takes them from the archive (the SQL
database) instead. If Redis is behind, a *hold* begins: all but new urgent notifications wait until
Redis is restored, because lost opt-outs or outcomes could otherwise cause unwanted or duplicate
messages.
"""

import logging
from collections.abc import Mapping
from typing import Final

from notify.config.platform import sqlite_file
from notify.core.storage.archive_meta import COUNTER
from notify.runtime.telemetry.logs import event
from notify.stores.ledger import Ledger
from notify.stores.losses.archive_identity import is_another_archive
from notify.stores.losses.archive_probe import ArchiveProbe
from notify.stores.losses.archivers import ArchiverNotes, identity_of
from notify.stores.losses.sharing import archive_address
from notify.stores.losses.sync import ChangeSync

log = logging.getLogger(__name__)

_NOT_COMPARED: Final = "cannot compare Redis with the archive; a restore could go unnoticed"


def notice_loss(
    probe: ArchiveProbe, redis: ChangeSync, ledger: Ledger, archivers: ArchiverNotes
) -> None:
    """Begins a hold if the archive has changes or results that Redis lacks.

    Sending does not depend on the archive, so an archive that cannot be read is only logged. Raises
    ``LedgerUnavailable``.

    ``probe`` has read the archive's counters (``meta``), and the newest rows of its copy of the
    *change log*, the history of people, preferences and so on. ``redis`` reads the changes that
    Redis has yet to hand to the archive (``page.changes``), and the identity of the archive that
    Redis belongs to (``page.archive``). ``archivers`` says which archives the running archiver
    processes use.

    ``ledger.restore`` watches for losses. It remembers the highest values that Redis's counters are
    known to have reached, and its ``check`` makes notifications wait if Redis has lower ones.
    """
    # Redis is read after the archive. Otherwise changes that were archived between the two reads
    # would look like a loss.
    found, page = probe.result, redis.read()
    problem = found.problem
    if found.meta and _is_wrong_archive(archivers, found.meta, probe.url):
        problem = "the site uses another archive than this host"
    if problem:
        if found.is_missing and page.archive is None:
            log.info("no archive has been created yet", extra=event())
        else:
            log.warning(_NOT_COMPARED, extra=event(problem=problem))
        # Even without the archive, Redis can show that it was restored from a backup, or that
        # another process has noticed a loss.
        ledger.restore.check()
        return
    # Redis counts the changes that were archived, and should have reached the number of the
    # archive's newest one. But a change that is still in Redis's log may be archived and not yet
    # counted, so it is ignored. ``remember`` also takes the flag ``waiting``, which stays as it is.
    pending = {(each.subject, each.entry) for each in page.changes}
    counted = (seq for seq, subject, entry in found.changes if (subject, entry) not in pending)
    ledger.restore.remember(max(counted, default=0), ledger.restore.waiting)
    compare_with_archive(ledger, found.meta, page.archive)


def compare_with_archive(ledger: Ledger, meta: Mapping[str, int], noted: int | None = None) -> bool:
    """Begins a hold if Redis is behind the archive, or belongs to a different archive.

    ``meta`` has the archive's counters, and ``noted`` is the identity of the archive that Redis was
    last used with. Returns whether there is a hold. Raises ``LedgerUnavailable``.
    """
    watch = ledger.restore
    # The archive's row ``COUNTER`` has a value that Redis's own counter has durably reached. If
    # that counter is lower now, Redis has lost data, and ``check`` begins a hold. The shards of a
    # cluster have counters of their own.
    watch.remember_durable(meta.get(COUNTER, 0))
    if is_another_archive(noted, meta) or (
        ledger.partitions.cluster and ledger.counters.behind(meta)
    ):
        watch.hold()
    watch.check()
    return watch.is_held


def _is_wrong_archive(archivers: ArchiverNotes, meta: Mapping[str, int], url: str) -> bool:
    """Whether the installation uses another archive, so that this one proves nothing about Redis.

    Raises ``LedgerUnavailable``.
    """
    roll, address = archivers.read(), archive_address(url)
    # An SQLite file's address distinguishes the archive from its copies. A PostgreSQL address
    # differs between hosts, so there only a different identity counts.
    # ``owners`` are the working archivers of the archive that Redis belongs to, if that is not this
    # one, and ``rivals`` also include those that use a copy of this one.
    others = roll.rivals if sqlite_file(url) else roll.owners
    # ``needs_recover`` says that this archive has had to yield to another one in the past.
    return roll.needs_recover(meta, address) or bool(others(identity_of(meta), address))
