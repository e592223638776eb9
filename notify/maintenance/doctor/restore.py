"""Checks that neither Redis nor the archive is behind the other, and that the tenants' senders are
allowed. The check itself is pure."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from notify.archiver.health import is_archive_restored
from notify.config import EmailSettings, Settings
from notify.config.platform import sqlite_file
from notify.core.time.times import utc
from notify.errors import StoreUnavailable
from notify.maintenance.doctor.checks import Finding, critical, fine, note, warning
from notify.operations.restore import needs_restore
from notify.stores import Stores
from notify.stores.archive import SCHEMA
from notify.stores.archive.meta import read_meta
from notify.stores.directory.loss_watch import HOLD_REMEDY, RestoreState

_MAX_BACKLOG: Final = 10_000
_PAGE: Final = 500
_COMPLETE: Final = "Redis has every archived change to people and suppressions"


@dataclass(frozen=True, kw_only=True, slots=True)
class RestoreFacts:
    """The input of the checks that compare Redis with the archive.

    ``lacking`` says whether Redis lacks archived changes; None if the archive cannot tell.
    ``backlog`` counts the changes that wait for the archiver.
    """

    state: RestoreState
    lacking: bool | None
    backlog: int
    refused_tenants: Sequence[str] = ()
    """Those whose sender the email channel does not allow."""
    is_redis_behind: bool = False
    is_archive_behind: bool = False


def gather(settings: Settings, *, compare: bool = True) -> RestoreFacts:
    """Collects the facts that show whether Redis or the archive was restored.

    Raises ``LedgerUnavailable``. Makes neither tables nor a file.

    ``compare`` is false if the archive is not the site's, and so proves nothing about Redis.
    """
    path, lacking = sqlite_file(settings.archive.url), None
    redis_behind = archive_behind = False
    with Stores(settings, create_tables=False) as stores:
        with suppress(StoreUnavailable):
            if path is not None and not path.exists():
                lacking = False
            elif compare and (version := stores.dead_letters.version()) in (None, SCHEMA):
                lacking = version is not None and needs_restore(stores)
                if version is not None:
                    redis_behind = bool(stores.ledger.counters.behind(read_meta(stores.database)))
                    archive_behind = is_archive_restored(stores)
        state = stores.ledger.restore.state()
        backlog, refused = len(stores.changes), [*_with_refused_senders(stores)]
        return RestoreFacts(
            state=state,
            lacking=lacking,
            backlog=backlog,
            refused_tenants=refused,
            is_redis_behind=redis_behind,
            is_archive_behind=archive_behind,
        )


def _with_refused_senders(stores: Stores) -> Iterator[str]:
    email, after = stores.settings.channels.get("email"), None
    while isinstance(email, EmailSettings):
        tenants, after = stores.tenants.page(after, _PAGE)
        yield from (each.id for each in tenants if email.senders.problem(each.sender))
        if after is None:
            return


def _check_restores(facts: RestoreFacts) -> Iterator[Finding]:
    state, remedy = facts.state, f"run: {HOLD_REMEDY}"
    if state.is_held or facts.is_redis_behind:
        cause = "is being merged with an archive that has changed"
        if state.is_marked:
            cause = "was restored from a backup"
        elif state.is_restored or facts.is_redis_behind:
            cause = "was restored to a state behind the archive"
        effect = "all but new urgent notifications are" if state.waiting else "nothing is"
        yield critical("restore-hold", f"Redis {cause}, and {effect} on hold; {remedy}")
    else:
        yield fine("restore-hold", "nothing shows that Redis is a restored copy")
    if facts.is_archive_behind:
        cause = "the archive was restored or replaced (if it is empty, restore its backup first)"
        yield critical("archive-restored", f"{cause}; {remedy}")
    else:
        yield fine("archive-restored", "nothing shows that the archive is a restored copy")


def check(facts: RestoreFacts) -> Iterator[Finding]:
    state, lost = facts.state, "Redis lacks people or suppressions that the archive has"
    remedy = f"run: {HOLD_REMEDY}"
    ignored = f"opt-outs are being ignored; {remedy}"
    if state.is_held and facts.lacking is False:
        yield fine("consent-restored", _COMPLETE)
    elif state.lost_at and state.waiting:
        waiting = f"what is not urgent has been on hold since {utc(state.lost_at)}"
        yield critical("consent-restored", f"{lost}; {waiting}; {remedy}")
    elif state.lost_at:
        ended = f"{state.ended_by} has ended the hold"
        yield critical("consent-restored", f"{lost}, and {ended}: {ignored}")
    elif facts.lacking:
        unnoticed = "no worker or archiver has noticed it"
        yield critical("consent-restored", f"{lost}, and {unnoticed}: {ignored}")
    elif facts.lacking is None:
        yield note("consent-restored", "no loss was noticed; not compared with the archive")
    else:
        yield fine("consent-restored", _COMPLETE)
    yield from _check_restores(facts)
    backlog = f"{facts.backlog} changes to people and suppressions wait for the archiver"
    yield (warning if facts.backlog > _MAX_BACKLOG else fine)("consent-backlog", backlog)
    if refused := facts.refused_tenants:
        names = ", ".join(refused[:10]) + (", …" if refused[10:] else "")
        yield warning(
            "tenant-senders", f"senders.allowed lacks the sender of these tenants: {names}"
        )
    else:
        yield fine("tenant-senders", "no tenant has a sender that is not allowed")
