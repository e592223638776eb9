"""The relay's two transactions around one request. It holds the lease between them."""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from notify_client.errors import NotifyError
from notify_client.outbox.ordering import next_rows
from notify_client.outbox.rows import (
    SENDS,
    VERSION,
    AsideReason,
    PendingRow,
    RowKind,
    StoredRequest,
)
from notify_client.outbox.store import OutboxStore
from notify_client.outbox.verdicts import RowVerdict, after_failure, aside, judge

# Reading more rows is worthwhile only for a long batch, or to pass rows that wait.
_WINDOWS: Final = (8, 500, 5000)
_EXPLANATIONS: Final = {
    AsideReason.UNCONFIRMED: "Notify may have accepted it, and may no longer remember its id",
    AsideReason.PERSON_NOT_CHANGED: "An earlier change to the person was set aside",
}


@dataclass(kw_only=True)
class RelayTurn:
    """``begin`` chooses ``rows`` and their ``requests``. The fields after those are the results."""

    holder: str
    expires_at: float
    rows: list[PendingRow] = field(default_factory=list)
    requests: list[StoredRequest] = field(default_factory=list)
    done: int = 0
    set_aside: dict[int, str] = field(default_factory=dict)
    """The reasons, by key."""
    postponed: dict[int, str | None] = field(default_factory=dict)
    """The problems' types, by key."""
    outage: tuple[int, NotifyError] | None = None
    """The key of the first row that makes the relay wait, and why."""

    def begin(self, store: OutboxStore, now: float, limit: int, id_memory: float) -> bool:
        """Takes the lease, and records an attempt. Returns False if no row can be handled now."""
        if not store.take_lease(self.holder, now, self.expires_at):
            return False
        chosen = self._choose(store, now, limit)
        unchanged = store.with_failed_change({e.person for e in chosen if e.kind in SENDS})
        for row in chosen:
            if row.kind == RowKind.CANCELLATION:
                store.supersede_sends(row.handles)
            if row.attempted_at is not None and now - row.attempted_at > id_memory:
                self._withhold(store, row, AsideReason.UNCONFIRMED)
            elif row.person in unchanged:
                self._withhold(store, row, AsideReason.PERSON_NOT_CHANGED)
        if rows := [each for each in chosen if each.id not in self.set_aside]:
            store.update([each.id for each in rows if each.attempted_at is None], attempted_at=now)
            # An erasure may have deleted some meanwhile.
            requests = store.requests([each.id for each in rows])
            self.rows = [each for each in rows if each.id in requests]
            self.requests = [requests[each.id] for each in self.rows]
        if not self.rows:
            store.release_lease(self.holder)
        return bool(chosen)

    def finish(
        self, store: OutboxStore, now: float, errors: Sequence[NotifyError | None], *, shared: bool
    ) -> None:
        """Stores the results, unless another relay has taken over and so repeats the request.

        An error that is ``shared`` by a whole batch is no evidence against any one row.
        """
        if not store.lock_lease(self.holder):
            return
        done = []
        changed: dict[tuple[tuple[str, Any], ...], list[int]] = defaultdict(list)
        for row, error in zip(self.rows, errors, strict=True):
            verdict = judge(row.kind, error)
            if error is None or verdict is RowVerdict.DONE:
                done.append(row.id)
                _after_success(store, row)
                continue
            changes = after_failure(row, RowVerdict.WAIT if shared else verdict, error, now)
            changed[tuple(changes.items())].append(row.id)
            if verdict is RowVerdict.WAIT:
                self.outage = self.outage or (row.id, error)
            elif "reason" in changes:
                self.set_aside[row.id] = changes["reason"]
            elif "retry_at" in changes:
                self.postponed[row.id] = error.type
        for values, keys in changed.items():
            store.update(keys, **dict(values))
        self.done = store.delete(done)
        store.release_lease(self.holder)

    def _choose(self, store: OutboxStore, now: float, limit: int) -> list[PendingRow]:
        for window in _WINDOWS:
            pending = store.pending(now, window)
            chosen = next_rows(pending, now, limit)
            if len(chosen) == limit or len(pending) < window:
                break
            keys = {each.id for each in chosen}
            if next_rows((each for each in pending if each.id not in keys), now, 1):
                break  # That row ends the request.
        if not chosen and (newer := [each.id for each in pending if each.version > VERSION]):
            self.outage = newer[0], NotifyError("The row needs a newer release of notify-client")
        return chosen

    def _withhold(self, store: OutboxStore, row: PendingRow, reason: AsideReason) -> None:
        store.update([row.id], **aside(reason), error_type="", error=_EXPLANATIONS[reason])
        self.set_aside[row.id] = reason


def _after_success(store: OutboxStore, row: PendingRow) -> None:
    if row.kind == RowKind.CHANGE:
        store.supersede_changes(row.person)
    elif row.kind == RowKind.ERASURE:
        # These were not yet committed when the erasure was written.
        store.delete_set_aside_of(row.person)
