"""Lets a process that has seen nothing of Redis yet notice that Redis is behind the archive."""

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

    Sending does not depend on the archive, so one that cannot be read is only logged. Raises
    ``LedgerUnavailable``.
    """
    # Redis is read after the archive, so a working archiver causes no alarm.
    found, page = probe.result, redis.read()
    problem = found.problem
    if found.meta and _is_wrong_archive(archivers, found.meta, probe.url):
        problem = "the site uses another archive than this host"
    if problem:
        if found.is_missing and page.archive is None:
            log.info("no archive has been created yet", extra=event())
        else:
            log.warning(_NOT_COMPARED, extra=event(problem=problem))
        ledger.restore.check()
        return
    # A change that is still in the log may be archived without being counted in the position yet.
    pending = {(each.subject, each.entry) for each in page.changes}
    counted = (seq for seq, subject, entry in found.changes if (subject, entry) not in pending)
    ledger.restore.remember(max(counted, default=0), ledger.restore.waiting)
    compare_with_archive(ledger, found.meta, page.archive)


def compare_with_archive(ledger: Ledger, meta: Mapping[str, int], noted: int | None = None) -> bool:
    """Begins a hold if Redis is behind the archive, or has ``noted`` another one's identity.

    Returns whether there is a hold. Raises ``LedgerUnavailable``.
    """
    watch = ledger.restore
    watch.remember_durable(meta.get(COUNTER, 0))
    if is_another_archive(noted, meta) or (
        ledger.partitions.cluster and ledger.counters.behind(meta)
    ):
        watch.hold()
    watch.check()
    return watch.is_held


def _is_wrong_archive(archivers: ArchiverNotes, meta: Mapping[str, int], url: str) -> bool:
    """Whether the site uses another archive, so that this one proves nothing about Redis.

    Raises ``LedgerUnavailable``.
    """
    roll, address = archivers.read(), archive_address(url)
    # Only a file's address tells the archive from its copies.
    others = roll.rivals if sqlite_file(url) else roll.owners
    return roll.needs_recover(meta, address) or bool(others(identity_of(meta), address))
