"""Decides which rows the next request carries."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final

from notify_client.outbox.rows import ENDINGS, SENDS, VERSION, PendingRow, RowKind

# Below nginx's default limit. A larger notification travels alone.
_BATCH_BYTES: Final = 1_000_000
# In seconds. A request states one time of writing, by which Notify judges each ``send_at``.
_BATCH_SPAN: Final = 300.0


def next_rows(pending: Iterable[PendingRow], now: float, limit: int) -> list[PendingRow]:
    """Returns up to ``limit`` consecutive notifications, or one other row, or nothing."""
    return _one_request(_sendable(pending, lambda row: row.retry_at > now), limit)


def next_urgent_rows(pending: Sequence[PendingRow], now: float, limit: int) -> list[PendingRow]:
    """Like ``next_rows``, if only urgent rows, and the changes that they need, were due.

    Such a change takes its person's earlier sends along, because it must not pass them. A sequence
    with roles stays in its place, since changes to its other people may precede it.
    """
    last_change: dict[str, int] = {}
    needed_until: dict[str, int] = {}
    for row in pending:
        if row.kind == RowKind.CHANGE:
            last_change[row.person] = row.id
        elif row.is_urgent:
            needed_until[row.person] = last_change.get(row.person, 0)

    def has_to_wait(row: PendingRow) -> bool:
        is_needed = row.is_urgent or row.id <= needed_until.get(row.person, 0)
        return row.retry_at > now or row.kind == RowKind.ERASURE or row.has_roles or not is_needed

    return _one_request(_sendable(pending, has_to_wait), limit)


def _one_request(rows: Iterable[PendingRow], limit: int) -> list[PendingRow]:
    batch: list[PendingRow] = []
    size = 0
    for row in rows:
        if row.kind != RowKind.NOTIFICATION:
            return batch or [row]
        size += row.size
        if batch and (
            size > _BATCH_BYTES
            or len(batch) == limit
            or abs(row.created_at - batch[0].created_at) > _BATCH_SPAN
        ):
            break
        batch.append(row)
    return batch


def _sendable(
    pending: Iterable[PendingRow], has_to_wait: Callable[[PendingRow], bool]
) -> Iterator[PendingRow]:
    """Yields rows in order. Once a row has to wait, only independent sends and changes follow."""
    waiting = _WaitingRows()
    for row in pending:
        if row.version > VERSION:
            return
        if has_to_wait(row) or waiting.hold_up(row):
            waiting.add(row)
        else:
            yield row


class _WaitingRows:
    def __init__(self) -> None:
        self._kinds: set[str] = set()
        self._people: set[str] = set()
        self._recipients: set[str] = set()
        self._handles: set[str] = set()

    def add(self, row: PendingRow) -> None:
        self._kinds.add(row.kind)
        if row.kind in ENDINGS:
            self._handles.update(row.handles.split())
        elif row.kind in SENDS:
            self._recipients.add(row.person)
        else:
            self._people.add(row.person)

    def hold_up(self, row: PendingRow) -> bool:
        if row.kind == RowKind.CHANGE:
            is_awaited = row.person in self._people or row.person in self._recipients
            return is_awaited or RowKind.BROADCAST in self._kinds
        if row.kind not in SENDS:
            return bool(self._kinds)
        if not self._handles.isdisjoint(row.handles.split()):
            return True
        if row.kind == RowKind.BROADCAST or row.has_roles:  # It may include anybody.
            return bool(self._people)
        if row.kind in (RowKind.NOTIFICATION, RowKind.EMAIL) and not row.person:
            # An erasure also drops what waits for the person's addresses, which only Notify knows.
            return RowKind.ERASURE in self._kinds
        return row.person in self._people
