"""The relay's two transactions around one request. It holds the lease between them."""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final

from notify_client.errors import NotifyError
from notify_client.outbox.changes import ChangeNotes, after_refusal, as_amended
from notify_client.outbox.choosing import RowChooser
from notify_client.outbox.exchange import RowResults
from notify_client.outbox.rows import (
    PERSON_CHANGES,
    SENDS,
    VERSION,
    AsideReason,
    PendingRow,
    RowKind,
    StoredRequest,
)
from notify_client.outbox.store import OutboxStore
from notify_client.outbox.verdicts import (
    RowVerdict,
    after_failure,
    aside,
    is_overdue,
    judge,
    one_line,
)

_EXPLANATIONS: Final = {
    AsideReason.UNCONFIRMED: "Notify may have accepted it, and may no longer remember its id",
    AsideReason.PERSON_NOT_CHANGED: "An earlier change to the person was set aside",
    AsideReason.CANCELLED: "Its send_at has passed, and a later row cancels it",
    AsideReason.NOT_STARTED: "Its sequence's start was set aside; it is sent once that succeeds",
}


@dataclass(kw_only=True)
class RelayTurn:
    """``begin`` chooses ``rows`` and their ``requests``. The fields after those are the results."""

    holder: str
    expires_at: float
    chooser: RowChooser
    rows: list[PendingRow] = field(default_factory=list)
    requests: list[StoredRequest] = field(default_factory=list)
    done: int = 0
    set_aside: dict[int, str] = field(default_factory=dict)
    """The reasons for the log, by key."""
    postponed: dict[int, str | None] = field(default_factory=dict)
    """The problems' types, by key."""
    outage: tuple[int, NotifyError] | None = None
    """The key of the first row that makes the relay wait, and why."""

    def begin(self, store: OutboxStore, now: float, limit: int, id_memory: float) -> bool:
        """Takes the lease, and records an attempt. Returns False if no row can be handled now."""
        if not store.take_lease(self.holder, now, self.expires_at):
            return False
        chosen = self.chooser.choose(store, now, limit)
        if chosen and chosen[0].version > VERSION:
            error = NotifyError("The row needs a newer release of notify-client")
            self.outage, chosen = (chosen[0].id, error), []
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
            rows = [each for each in rows if each.id in requests]
            self._withhold_cancelled(
                store, [e for e in rows if e.kind in SENDS and is_overdue(requests[e.id].body, now)]
            )
            self.rows = [each for each in rows if each.id not in self.set_aside]
            self.requests = [
                as_amended(e, requests[e.id]) if e.kind in PERSON_CHANGES else requests[e.id]
                for e in self.rows
            ]
        if not self.rows:
            store.release_lease(self.holder)
        return bool(chosen)

    def finish(self, store: OutboxStore, now: float, results: RowResults, *, shared: bool) -> None:
        """Stores the results, unless another relay has taken over and so repeats the request.

        An error that is ``shared`` by a whole batch is no evidence against any one row.
        """
        if not store.lock_lease(self.holder):
            return
        done = []
        changed: dict[tuple[tuple[str, Any], ...], list[int]] = defaultdict(list)
        for row, sent, error in zip(self.rows, self.requests, results.errors, strict=True):
            verdict = judge(row.kind, error)
            if _precedes_its_start(store, row, error):
                self._withhold(store, row, AsideReason.NOT_STARTED)
                continue
            if error is None or verdict is RowVerdict.DONE:
                if row.kind == RowKind.SEQUENCE:
                    store.reopen_acknowledgements(row.handles, after=row.id)
                if row.kind in PERSON_CHANGES:
                    _after_change(store, row, results.changed_at)
                if not self._keep_refused_fields(store, row, results.changed_at):
                    done.append(row.id)
                continue
            if notes := after_refusal(row, sent, error):
                store.update([row.id], handles=notes.encode(), attempted_at=row.attempted_at)
                continue
            changes = after_failure(row, RowVerdict.WAIT if shared else verdict, error, now)
            changed[tuple(changes.items())].append(row.id)
            if verdict is RowVerdict.WAIT:
                self.outage = self.outage or (row.id, error)
            elif "reason" in changes:
                self.set_aside[row.id] = _for_log(changes["reason"], error.type, [*error.fields])
            elif "retry_at" in changes:
                self.postponed[row.id] = error.type
        for values, keys in changed.items():
            store.update(keys, **dict(values))
        self.done = store.delete(done)
        store.release_lease(self.holder)

    def _withhold(self, store: OutboxStore, row: PendingRow, reason: AsideReason) -> None:
        store.update([row.id], **aside(reason), error_type="", error=_EXPLANATIONS[reason])
        self.set_aside[row.id] = reason

    def _withhold_cancelled(self, store: OutboxStore, overdue: Sequence[PendingRow]) -> None:
        """Notify would send these at once, before it gets their cancellation."""
        until = store.cancelled_until(after=overdue[0].id) if overdue else {}
        for row in overdue:
            if any(until.get(each, 0) > row.id for each in row.handles.split()):
                self._withhold(store, row, AsideReason.CANCELLED)
                store.update([row.id], superseded=True)

    def _keep_refused_fields(self, store: OutboxStore, row: PendingRow, stored_at: float) -> bool:
        """Sets a change aside, as a report, if it has succeeded only without some fields."""
        if row.kind != RowKind.CHANGE or not (notes := ChangeNotes.decode(row.handles)).refused:
            return False
        store.update(
            [row.id],
            **aside(AsideReason.FIELD_REFUSED),
            attempted_at=None,
            handles=replace(notes, follows=stored_at).encode(),
            error_type="invalid",
            error=one_line(f"Stored without {'; '.join(notes.problems)}"),
        )
        self.set_aside[row.id] = _for_log(AsideReason.FIELD_REFUSED, "invalid", notes.refused)
        return True


def _precedes_its_start(store: OutboxStore, row: PendingRow, error: NotifyError | None) -> bool:
    """Whether an acknowledgement has found no sequence, because the start is still in the outbox.

    Unlike a cancellation, it does not supersede the start: some steps may outlast it.
    """
    is_unknown = error is not None and error.type == "not-found" and not error.foreign
    is_early = row.kind == RowKind.ACKNOWLEDGEMENT and is_unknown
    return is_early and store.has_start(row.handles, before=row.id)


def _after_change(store: OutboxStore, row: PendingRow, stored_at: float) -> None:
    """Updates the person's other rows after a successful change or erasure."""
    others = store.set_aside_of(row.person)
    earlier = [each for each in others if each.id < row.id]
    if row.kind == RowKind.ERASURE:
        # These were not yet committed when the erasure was written. A retried one has later rows.
        erased = earlier if ChangeNotes.decode(row.handles).retried else others
        store.delete([each.id for each in erased])
    else:
        store.delete([each.id for each in earlier if each.reason == AsideReason.FIELD_REFUSED])
        store.update([each.id for each in earlier if each.kind in PERSON_CHANGES], superseded=True)
    later = [each for each in others if each.id > row.id and each.kind in PERSON_CHANGES]
    by_notes: dict[str, list[int]] = defaultdict(list)
    for each in (*later, *store.next_changes(row.person, after=row.id)):
        by_notes[each.handles].append(each.id)
    for text, keys in by_notes.items():
        store.update(keys, handles=replace(ChangeNotes.decode(text), follows=stored_at).encode())


def _for_log(reason: str, problem: str | None, fields: Sequence[str]) -> str:
    """Leaves out the error's text and the keys within a field, which the application has chosen."""
    names = ", ".join(dict.fromkeys(filter(None, (each.partition("/")[0] for each in fields))))
    return one_line(f"{reason} ({problem}: {names})" if names else f"{reason} ({problem})")
