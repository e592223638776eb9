"""Lists, retries and deletes the rows that the relay has set aside."""

from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial

from notify_client.errors import InvalidRequest, NotFound
from notify_client.outbox.rows import SENDS, AsideReason
from notify_client.outbox.store import OutboxDatabase, OutboxStore


@dataclass(frozen=True, kw_only=True)
class SetAsideRow:
    """A row that the relay no longer tries to send."""

    key: int
    kind: str
    """One of "notification", "broadcast", "event", "cancellation", "change" and "erasure"."""
    id: str | None
    """The id of a send."""
    person: str | None
    target: str
    """The request's path and query, which name what a cancellation covers."""
    created_at: datetime
    reason: str
    """One of "refused", "retries_exhausted", "person_not_changed" and "unconfirmed"."""
    error_type: str | None
    """The API's name for the problem."""
    error: str


class SetAside:
    """The rows that the relay has set aside. ``outbox.set_aside`` creates it."""

    def __init__(self, database: OutboxDatabase) -> None:
        self._database = database

    def list(self) -> Iterator[SetAsideRow]:
        """Iterates over the rows, oldest first."""
        after = 0
        while page := [*self._database.read(partial(OutboxStore.set_aside_rows, after=after))]:
            for row in page:
                yield SetAsideRow(
                    key=row["id"],
                    kind=row["kind"],
                    id=row["send_id"] or None,
                    person=row["person"] or None,
                    target=f"{row['path']} {row['query']}".strip(),
                    created_at=datetime.fromtimestamp(row["created_at"], UTC),
                    reason=row["reason"],
                    error_type=row["error_type"] or None,
                    error=row["error"],
                )
            after = page[-1]["id"]

    def retry(self, key: int) -> None:
        """Gives a send back to the relay. One that is "unconfirmed" may then arrive twice.

        Raises ``NotFound``. Raises ``InvalidRequest`` if the row is no send, if a later row has
        cancelled it, or if the latest change to its person is set aside.
        """
        in_doubt = self._database.read(partial(_check_retry, key)) == AsideReason.UNCONFIRMED
        if not self._database.commit(lambda store: store.reopen(key, forget_attempt=in_doubt)):
            raise InvalidRequest(f"Row {key} was cancelled, retried or deleted meanwhile")

    def delete(self, key: int) -> None:
        """Deletes a row, even one at which the relay still waits. Raises ``NotFound``."""
        if not self._database.commit(lambda store: store.delete([key])):
            raise NotFound(f"There is no row {key}")


def _check_retry(key: int, store: OutboxStore) -> str:
    """Returns why the row was set aside."""
    row = next(store.set_aside_rows(after=key - 1, limit=1), None)
    if row is None or row["id"] != key:
        raise NotFound(f"No row {key} is set aside")
    if row["kind"] not in SENDS:
        raise InvalidRequest(f"Row {key} is no send, and could undo later rows; write it again")
    if row["superseded"] or store.has_cancellation(row["handles"], after=key):
        raise InvalidRequest(f"Row {key} was cancelled by a later row")
    if store.with_failed_change([row["person"]]):
        raise InvalidRequest(f"Row {key} needs a successful change to its person first")
    return str(row["reason"])
