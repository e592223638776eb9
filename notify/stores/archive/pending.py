"""Finds out with one cheap query which of the archiver's background jobs have work to do.

The archiver is the process that maintains the archive. Its jobs publish callbacks, apply the
providers' delivery receipts, and so on. They poll often, so they share this one statement, which
reads only the table ``meta`` and one entry of each relevant index.
"""

import math
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Final

from sqlalchemy import Select, func, literal, literal_column, select, union_all

from notify.stores.archive.callbacks import OUTBOXES
from notify.stores.archive.database import Database
from notify.stores.archive.schema import (
    AWAITS_SECOND_TRY,
    DEAD_LETTERS,
    META,
    NOTIFICATIONS,
    RECEIPTS,
    UNLINKED,
)

# The seconds for which a result is cached. It is just below a second, so that every fourth poll of
# the archiver reads the archive.
_REREAD_AFTER: Final = 0.95
_ONE: Final[Select[Any]] = select(literal_column("1")).limit(1)
# One subquery for each kind of work. Each is ordered like an index, so that the query planner uses
# that index and not the table.
_PROBES: Final[dict[str, Select[Any]]] = {
    "last letter": select(func.max(DEAD_LETTERS.c.seq)),
    "receipts": _ONE.select_from(RECEIPTS).order_by(RECEIPTS.c.id),
    "due receipts": _ONE.where(RECEIPTS.c.due).order_by(RECEIPTS.c.received_at),
    # ``unmatched``: no record of its message was found. ``stray``: it has waited so long that its
    # message counts as unknown.
    "unmatched receipt": (
        select(RECEIPTS.c.received_at)
        .where(RECEIPTS.c.unmatched, ~RECEIPTS.c.stray)
        .order_by(RECEIPTS.c.stray.desc(), RECEIPTS.c.received_at.desc())
        .limit(1)
    ),
    "unlinked items": (
        _ONE.select_from(NOTIFICATIONS).where(UNLINKED).order_by(NOTIFICATIONS.c.changed_at.desc())
    ),
    "second tries": (
        _ONE.select_from(NOTIFICATIONS).where(AWAITS_SECOND_TRY).order_by(NOTIFICATIONS.c.id)
    ),
    **{
        f"outbox {each.name}": _ONE.where(each.c.published_at.is_(None)).order_by(
            each.c.name, each.c.seq
        )
        for each in OUTBOXES
    },
}
_QUERY: Final = union_all(
    select(META.c.name, META.c.value),
    *(select(literal(name), probe.scalar_subquery()) for name, probe in _PROBES.items()),
)


@dataclass(frozen=True, kw_only=True, slots=True)
class Pending:
    """The archive's unfinished work, whichever process has written it."""

    meta: Mapping[str, int]
    """The rows of the table ``meta``, which has the counters and the jobs' positions."""
    last_letter: int
    """The number of the newest dead letter, or 0."""
    last_unmatched_receipt: int
    """The arrival time of the newest receipt that still waits for its message's record, or 0."""
    has_receipts: bool
    has_due_receipts: bool
    """Whether any receipt has effects that have yet to be applied in Redis."""
    has_unlinked_items: bool
    """Whether any digest item that release 0.4 or earlier stored lacks the link to its digest."""
    awaits_second_tries: bool
    """Whether any undelivered message may still be sent through another provider."""
    has_callbacks: bool


def read_pending(archive: Database) -> Pending:
    """Returns the archive's unfinished work. Raises ``StoreUnavailable``."""
    meta = {name: value or 0 for name, value in archive.query(_QUERY)}
    found = {name: meta.pop(name) for name in _PROBES}
    return Pending(
        meta=meta,
        last_letter=found["last letter"],
        last_unmatched_receipt=found["unmatched receipt"],
        has_receipts=bool(found["receipts"]),
        has_due_receipts=bool(found["due receipts"]),
        has_unlinked_items=bool(found["unlinked items"]),
        awaits_second_tries=bool(found["second tries"]),
        has_callbacks=any(found[f"outbox {each.name}"] for each in OUTBOXES),
    )


class RecentPending:
    """A cache of ``read_pending``, for one thread.

    It shows this process's commits at once, and those of other processes within a second.
    """

    def __init__(self, archive: Database, clock: Callable[[], float] = time.monotonic) -> None:
        self._archive = archive
        self._clock = clock
        self._last: Pending | None = None
        self._valid_until = -math.inf
        archive.on_write(self._expire)

    def read(self) -> Pending:
        """Returns the pending work, from a short-lived cache.

        Raises ``StoreUnavailable``; a failure is not cached.
        """
        if self._last is None or self._clock() >= self._valid_until:
            # The expiry is set before the query, so that a commit during the query resets it.
            self._last, self._valid_until = None, self._clock() + _REREAD_AFTER
            self._last = read_pending(self._archive)
        return self._last

    def _expire(self) -> None:
        self._valid_until = -math.inf
