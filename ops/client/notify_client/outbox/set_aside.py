"""Lists, retries and deletes the rows that the relay has set aside."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from typing import Any

from notify_client.errors import InvalidRequest, NotFound
from notify_client.outbox.changes import ChangeNotes
from notify_client.outbox.rows import PERSON_CHANGES, SECOND_VERSION, SENDS, AsideReason, RowKind
from notify_client.outbox.store import OutboxDatabase, OutboxStore


@dataclass(frozen=True, kw_only=True)
class SetAsideRow:
    """A row that the relay no longer tries to send."""

    key: int
    kind: str
    """One of "notification", "email", "broadcast", "event", "sequence", "acknowledgement",
    "cancellation", "change" and "erasure"."""
    id: str | None
    """The id of a send."""
    person: str | None
    target: str
    """The request's path and query, which name what a cancellation covers."""
    created_at: datetime
    reason: str
    """One of "refused", "retries_exhausted", "person_not_changed", "unconfirmed", "cancelled",
    "field_refused" and "not_started"."""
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
        """Gives a row back to the relay. A send that is "unconfirmed" may then arrive twice.

        Notify refuses a retried change or erasure if the person has been changed since.

        Raises ``NotFound``. Raises ``InvalidRequest`` for a cancellation, for a row that a later
        one has cancelled or superseded, and for a send whose person's latest change is set aside.
        """
        values = self._database.read(partial(_values_for_retry, key))
        if not self._database.commit(lambda store: store.reopen(key, **values)):
            raise InvalidRequest(f"Row {key} was cancelled, retried or deleted meanwhile")

    def retry_all(self) -> Sequence[int]:
        """Retries each row that ``retry`` takes, unless it is "unconfirmed". Returns their keys."""
        rows = [each for each in self.list() if each.reason != AsideReason.UNCONFIRMED]
        retried = []
        # Changes come first, because they block their people's sends.
        for row in sorted(rows, key=lambda each: each.kind not in PERSON_CHANGES):
            with suppress(InvalidRequest, NotFound):
                self.retry(row.key)
                retried.append(row.key)
        return sorted(retried)

    def delete(self, key: int) -> None:
        """Deletes a row, even one at which the relay still waits. Raises ``NotFound``."""
        if not self._database.commit(lambda store: store.delete([key])):
            raise NotFound(f"There is no row {key}")


def _values_for_retry(key: int, store: OutboxStore) -> dict[str, Any]:
    """Returns the columns that differ from those of a new row, or raises."""
    row = next(store.set_aside_rows(after=key - 1, limit=1), None)
    if row is None or row["id"] != key:
        raise NotFound(f"No row {key} is set aside")
    values: dict[str, Any] = {}
    if row["reason"] == AsideReason.UNCONFIRMED:
        values["attempted_at"] = None
    if row["kind"] in PERSON_CHANGES:
        if row["superseded"]:
            raise InvalidRequest(f"Row {key} was superseded by a later change to its person")
        notes = ChangeNotes(retried=True, follows=ChangeNotes.decode(row["handles"]).follows)
        # An earlier relay would send it without its time.
        return values | {"handles": notes.encode(), "version": SECOND_VERSION}
    if row["kind"] == RowKind.ACKNOWLEDGEMENT:  # It is safe to repeat at any time.
        return {"attempted_at": None}
    if row["kind"] not in SENDS:
        raise InvalidRequest(f"Row {key} could cancel later sends; write it again")
    if row["superseded"] or store.has_cancellation(row["handles"], after=key):
        raise InvalidRequest(f"Row {key} was cancelled by a later row")
    if store.with_failed_change([row["person"]]):
        raise InvalidRequest(f"Row {key} needs a successful change to its person first")
    return values
