"""Fails the items of a digest that has expired. Only the archive still knows which those were."""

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
    """Whether the notification has ended because Redis no longer had a digest's items."""
    return record.reason == Reason.EXPIRED and record.code == Guard.DIGEST_ITEMS


def unsent_items(
    connection: Connection, written: Iterable[NotificationRecord]
) -> list[NotificationRecord]:
    """Returns the failed records that follow from these. A digest may come before its items."""
    ids = set[str]()
    for each in written:
        if lacks_its_items(each) and each.kind is Kind.DIGEST:
            ids.add(each.id)
        elif each.state is State.ROUTED and (digest := joined_digest(each.id, each.attempts)):
            ids.add(clean(digest))
    if not ids:
        return []
    query = select(NOTIFICATIONS).where(among(connection, _RECORDS.id, ids))
    digests = (record_from_row(row) for row in connection.execute(query) if row.latest)
    expired = [*filter(lacks_its_items, digests)]
    if expired and current_turn(connection):  # the items are in other partitions
        raise NeedsAllPartitions
    return [item for each in expired for item in _failed_items(connection, each)]


def _failed_items(
    connection: Connection, digest: NotificationRecord
) -> Iterator[NotificationRecord]:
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
