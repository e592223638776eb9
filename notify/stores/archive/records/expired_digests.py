"""Marks the items of a digest as failed if the digest has expired without being sent.

A digest collects several workflow runs for one person, its *items*, and sends them combined later.
If Redis has dropped the items by then, the digest ends as expired, and only the archive still knows
which items it had. The module ``writing`` calls ``unsent_items`` whenever it saves records, so that
those items do not go on looking as if they were handled.
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Final

from sqlalchemy import Connection, select

from notify.core.family import joined_digest
from notify.core.kinds import Kind
from notify.core.lifecycle.guard_retention import Guard
from notify.core.lifecycle.record import NotificationRecord, State
from notify.core.outcomes import Reason
from notify.stores.archive.columns import clean
from notify.stores.archive.database import among
from notify.stores.archive.records.rows import record_from_row
from notify.stores.archive.records.turns import NeedsAllPartitions, current_turn
from notify.stores.archive.schema import NOTIFICATIONS

_RECORDS: Final = NOTIFICATIONS.c
_MAY_ARRIVE: Final = (State.WAITING, State.SENT, State.DELIVERED, State.UNKNOWN)


def lacks_its_items(record: NotificationRecord) -> bool:
    """Whether the notification has ended because a digest's items had expired in Redis."""
    return record.reason == Reason.EXPIRED and record.code == Guard.DIGEST_ITEMS


def unsent_items(
    connection: Connection, written: Iterable[NotificationRecord]
) -> list[NotificationRecord]:
    """Returns the records to save, as failed, for the items of expired digests.

    ``written`` are the records that were just saved. Both digests and items among them are
    examined, because either may be archived first.
    """
    # Find the digests to examine: those just saved as expired, and those that a just saved run has
    # joined. A run that has joined a digest is in the state ``routed``.
    ids = set[str]()
    for each in written:
        if lacks_its_items(each) and each.kind is Kind.DIGEST:
            ids.add(each.id)
        elif each.state is State.ROUTED and (digest := joined_digest(each.id, each.attempts)):
            ids.add(clean(digest))
    if not ids:
        return []
    query = select(NOTIFICATIONS).where(among(connection, _RECORDS.id, ids))
    # An id has a row for each time that it was sent, and ``latest`` marks the newest.
    digests = (record_from_row(row) for row in connection.execute(query) if row.latest)
    expired = [*filter(lacks_its_items, digests)]
    # A writer in a "turn" has locked only some of the ids, and the items may have any. Raising
    # makes it roll back, and repeat its work with all ids locked.
    if expired and current_turn(connection):
        raise NeedsAllPartitions
    return [item for each in expired for item in _failed_items(connection, each)]


def _failed_items(
    connection: Connection, digest: NotificationRecord
) -> Iterator[NotificationRecord]:
    """Yields the digest's items as failed, unless a message of the digest may have gone out."""
    # A message's id is the digest's id, a colon and a suffix. ";" is the character after ":".
    messages = select(_RECORDS.state).where(_RECORDS.id.between(f"{digest.id}:", f"{digest.id};"))
    if any(state in _MAY_ARRIVE for state in connection.scalars(messages).all()):
        return
    for row in connection.execute(select(NOTIFICATIONS).where(_RECORDS.digest == digest.id)).all():
        item = record_from_row(row)
        if row.latest and item.state is State.ROUTED:
            yield replace(
                item,
                state=State.FAILED,
                reason=digest.reason,
                code=digest.code,
                changed_at=max(item.changed_at, digest.changed_at),
            )
