"""Stores which digest each workflow run was collected into, with lookups in both directions.

A *run* is one workflow sent to one person. A *digest* collects several runs, its *items*, and sends
their messages combined. A *broadcast* starts one run for each of many people. Status lookups,
cancellations and withdrawals need to get from an item to its digest and back.

The *link* is a few columns of the item's record in the archive, so it is purged, erased and copied
with that record. The columns are derived from the event histories of the item and the digest, and
are updated when either is written. Release 0.4 and earlier left them empty, and the package
``upgrade`` fills them. Functions raise ``StoreUnavailable``.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from typing import Any, Final

from sqlalchemy import ColumnElement, Connection, Select, case, func, select

from notify.core.family import (
    departed_items,
    joined_digest,
    message_channel,
    message_id,
    messages_without,
    moved_to,
)
from notify.core.kinds import Kind
from notify.core.labels import BROADCAST_LABEL, RUN_LABEL, InternalLabels
from notify.core.lifecycle.record import NotificationRecord
from notify.core.workflows.inbox import INBOX_CHANNEL
from notify.stores.archive.columns import clean
from notify.stores.archive.database import Database, among, update_rows
from notify.stores.archive.records.rows import MAX_TEXT, label_key, record_from_row
from notify.stores.archive.records.turns import NeedsAllPartitions, current_turn
from notify.stores.archive.schema import DEAD_LETTERS, INBOX_ITEMS, NOTIFICATIONS, UNLINKED

_RECORDS: Final = NOTIFICATIONS.c
_PAGE: Final = 1000


def items_of(archive: Database, digest: str, limit: int | None = None) -> list[NotificationRecord]:
    """Returns a digest's items, newest first. Items that were taken out of it are ``cancelled``."""
    query = select(NOTIFICATIONS).where(_RECORDS.digest == clean(digest))
    query = query.order_by(_RECORDS.created_at.desc()).limit(limit)
    with archive.reading() as connection:
        # Unlinked items are read first, so that an item that gets its link meanwhile is not missed.
        found = {each.id: each for each in _unlinked_items(connection, digest)}
        found |= {row.id: record_from_row(row) for row in connection.execute(query)}
    return sorted(found.values(), key=lambda each: each.created_at, reverse=True)[:limit]


def _unlinked_items(connection: Connection, digest: str) -> list[NotificationRecord]:
    """Returns the digest's items that have no link yet, by searching the runs of its person."""
    if connection.execute(select_unlinked(1)).first() is None:
        return []
    person = connection.scalar(select(_RECORDS.recipient_key).where(_RECORDS.id == clean(digest)))
    query = select(NOTIFICATIONS).where(_RECORDS.recipient_key == (person or ""), UNLINKED)
    runs = map(record_from_row, connection.execute(query))
    return [each for each in runs if joined_digest(each.id, each.attempts) == digest]


def digests_of(archive: Database, items: Collection[str]) -> dict[str, str]:
    """Returns the digest that each of these runs is in, or was taken out of, if any."""
    with archive.reading() as connection:
        query = select(_RECORDS.id, _RECORDS.digest).where(among(connection, _RECORDS.id, items))
        return {id: digest for id, digest in connection.execute(query) if digest}


def digests_of_broadcast(
    archive: Database, id: str, *, after: str = "", limit: int = _PAGE
) -> list[str]:
    """Returns a sorted page of the ids of the digests that have one of a broadcast's runs."""
    query = select(_RECORDS.digest).where(_is_of_broadcast(id), _RECORDS.digest > after)
    with archive.reading() as connection:
        return [*connection.scalars(query.order_by(_RECORDS.digest).limit(limit))]


def select_links(broadcast: str) -> Select[Any]:
    """Selects the links of those runs of a broadcast that have joined a digest.

    No digest occurs twice, because a digest is for one person, and a broadcast has only one run for
    each person.
    """
    # The columns are wrapped in expressions that no index fits. This makes the planner read the
    # links first when a caller joins them with another table.
    columns = (
        func.coalesce(_RECORDS.digest, "").label("digest"),
        (_RECORDS.digest_label + 0).label("digest_label"),
        _RECORDS.digest_missed,
    )
    return select(*columns).where(_is_of_broadcast(broadcast))


def _is_of_broadcast(id: str) -> ColumnElement[bool]:
    return _RECORDS.digest_broadcast == label_key(BROADCAST_LABEL, id)


def has_no_needed_link() -> ColumnElement[bool]:
    """Returns the condition that a record can be purged without losing a link that is needed.

    It is false for an item whose digest still has a dead letter or an inbox item, because
    cancelling or withdrawing the item finds those through the link.
    """
    digest, letter = _RECORDS.digest, DEAD_LETTERS.c.id
    # Count the digest's own dead letters, those of its messages, and its inbox item. A message's id
    # is the digest's id, a colon and a suffix, and ";" is the character after ":".
    own, of_messages, in_inbox = (
        select(func.count()).where(each).correlate(NOTIFICATIONS).scalar_subquery()
        for each in (
            letter == digest,
            letter.between(digest + ":", digest + ";"),
            INBOX_ITEMS.c.id == digest + message_id("", INBOX_CHANNEL),
        )
    )
    return case((digest != "", own + of_messages + in_inbox), else_=0) == 0


def link_written(connection: Connection, records: Iterable[NotificationRecord]) -> None:
    """Updates the links that these records affect. The caller has locked and written the records.

    Raises ``NeedsAllPartitions`` if the transaction has locked only some ids, and a digest has
    dropped items, or moved them to a digest that was split off from it.
    """
    ids = set[str]()
    for record in records:
        if record.kind is Kind.RUN and joined_digest(record.id, record.attempts):
            ids.add(record.id)
        elif record.kind is Kind.DIGEST and (items := departed_items(record.attempts)):
            # A turn is a transaction that has locked only some partitions (groups of ids), and the
            # items may be in others. The exception has the write repeated with all locked.
            if current_turn(connection):
                raise NeedsAllPartitions
            ids.update(map(clean, items))
    if ids:
        link_items(connection, select(NOTIFICATIONS).where(among(connection, _RECORDS.id, ids)))


def select_unlinked(limit: int) -> Select[Any]:
    """Selects the newest items that 0.4 or earlier has stored without a link."""
    return select(NOTIFICATIONS).where(UNLINKED).order_by(_RECORDS.changed_at.desc()).limit(limit)


def link_items(connection: Connection, query: Select[Any]) -> None:
    """Writes the links of the selected records. The caller has locked them."""
    # An id has one row for each time that it was sent. Only the latest gets the link.
    items = {row.seq: record_from_row(row) for row in connection.execute(query) if row.latest}
    digests = {seq: joined_digest(item.id, item.attempts) or "" for seq, item in items.items()}
    rows = []
    while digests:  # Repeat for the items that were moved to a split-off digest (a ``part``).
        digests = {seq: clean(id, MAX_TEXT) for seq, id in digests.items()}
        histories, parts = _histories(connection, {*digests.values()}), {}
        for seq, id in digests.items():
            if part := moved_to(items[seq].id, id, histories[id]):
                parts[seq] = part
            else:
                rows.append({"seq": seq} | _columns(items[seq], id, histories[id]))
        digests = parts
    update_rows(connection, NOTIFICATIONS, rows)


def _histories(connection: Connection, ids: Collection[str]) -> dict[str, list[dict[str, Any]]]:
    query = select(NOTIFICATIONS).where(among(connection, _RECORDS.id, ids))
    histories: dict[str, list[dict[str, Any]]] = defaultdict(list)
    for row in connection.execute(query.order_by(_RECORDS.generation)):
        histories[row.id] += record_from_row(row).attempts
    return histories


def _columns(
    item: NotificationRecord, digest: str, history: Sequence[dict[str, Any]]
) -> dict[str, Any]:
    """Returns an item's link columns. ``history`` is the digest's.

    They are the digest's id, the hash of the label by which the digest's messages name the digest,
    the hash of the label of the item's broadcast, and the channels whose messages were rendered
    without the item.
    """
    broadcast = digest and InternalLabels(item.labels).origin
    missed = {*map(message_channel, messages_without(item.id, history))}
    return {
        "digest": digest,
        "digest_label": label_key(RUN_LABEL, digest),
        "digest_broadcast": label_key(BROADCAST_LABEL, broadcast) if broadcast else None,
        "digest_missed": clean(",".join(sorted(missed)), MAX_TEXT),
    }
