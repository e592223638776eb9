"""Receipts in SQL: every event is a row, which waits there until its notification has a record.

Receipts and records are written under one lock (``lock_records``). Whichever of the two
comes second finds the other, however many archivers run. What a receipt changes in Redis is marked
as due in the same transaction, and the archiver carries it out.
"""

import hashlib
from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import asdict, dataclass, fields
from typing import Any, Final

from sqlalchemy import Connection, Row, bindparam, select, update

from notify.archive.columns import clean, instant, micros
from notify.archive.database import chunks, insert_rows
from notify.archive.letters import DELIVERED, DISMISSED, OPEN
from notify.archive.schema import DEAD_LETTERS, RECEIPTS
from notify.core.outcomes import Reason
from notify.core.receipts import OPTIONAL_FIELDS, DeliveryReceipt, ReceiptState
from notify.core.record import NotificationRecord, State
from notify.core.settlement import awaiting_run, generation_of, settle, whom_to_suppress

_IDENTITY: Final = ("channel", "provider", "id", "generation", "provider_id", "state", "code")
_FIELDS: Final = tuple(each.name for each in fields(DeliveryReceipt))
_TIMES: Final = ("at", "received_at")
_MAX_TEXT: Final = 256


@dataclass(frozen=True, kw_only=True, slots=True)
class DueReceipt:
    """A receipt whose effects on Redis are pending, and the record that it was matched with."""

    identity: str
    id: str
    generation: int
    receipt: DeliveryReceipt


def insert_receipts(
    connection: Connection, receipts: Iterable[DeliveryReceipt]
) -> list[dict[str, Any]]:
    """Insert the events that are not there yet as unmatched, and return their rows."""
    rows: dict[str, dict[str, Any]] = {}
    for receipt in sorted(receipts, key=lambda each: each.received_at):
        row = {
            name: clean(str(value), _MAX_TEXT) if isinstance(value, str) else value
            for name, value in asdict(receipt).items()
        }
        row |= {name: micros(row[name]) for name in _TIMES}
        optional = [(name, row[name]) for name in OPTIONAL_FIELDS if row[name]]
        event = ascii([row[name] for name in _IDENTITY] + optional)
        identity = hashlib.sha256(event.encode()).hexdigest()[:32]
        flags = {"unmatched": True, "stray": False, "due": False}
        rows.setdefault(identity, {"identity": identity, **row, **flags})
    known = select(RECEIPTS.c.identity).where(RECEIPTS.c.identity.in_(rows))
    for identity in connection.scalars(known).all():
        del rows[identity]
    insert_rows(connection, RECEIPTS, [*rows.values()])
    return [*rows.values()]


def match_receipts(
    connection: Connection, known: Mapping[str, Mapping[int, NotificationRecord]]
) -> list[NotificationRecord]:
    """Attach the unmatched receipts of these notifications, given by id and generation.

    Returns the records that the receipts change, which the caller must save. The dead letter of a
    notification that has arrived after all is closed.
    """
    columns = RECEIPTS.c
    unmatched = select(RECEIPTS).where(columns.unmatched)
    if connection.execute(unmatched.limit(1)).first() is None:
        return []
    ids = {
        (each.channel, each.provider, each.provider_id): id
        for id, generations in known.items()
        for each in generations.values()
        if each.provider_id
    }
    conditions = [columns.id.in_(chunk) for chunk in chunks(known)]
    conditions += [columns.provider_id.in_(chunk) for chunk in chunks([key[2] for key in ids])]
    found: dict[tuple[str, int], dict[str, DeliveryReceipt]] = defaultdict(dict)
    for condition in conditions:
        for row in connection.execute(unmatched.where(condition)):
            receipt = receipt_from_row(row)
            id = row.id or ids.get((row.channel, row.provider, row.provider_id), "")
            if record := generation_of(receipt, known.get(id, {}).values()):
                found[id, record.generation][row.identity] = receipt

    changed, matches = [], []
    for (id, generation), receipts in found.items():
        before = known[id][generation]
        in_parts = any(each.part for each in receipts.values())
        earlier = _matched_receipts(connection, before) if in_parts else []
        after = settle(before, [*earlier, *receipts.values()])
        if after != before:
            changed.append(after)
        closes = after.state is State.DELIVERED and after.sent_at is None
        if closes:
            letters = DEAD_LETTERS.c
            letter = update(DEAD_LETTERS).where(letters.id == id, letters.generation == generation)
            unsent = letters.state.in_((OPEN, DISMISSED))
            letter = letter.where(unsent, letters.reason != Reason.CONFLICT.value)
            connection.execute(letter.values(state=DELIVERED))
        awaited = after.state != before.state and awaiting_run(after) is not None
        for identity, receipt in receipts.items():
            due = closes or awaited or whom_to_suppress(receipt, after) is not None
            matches.append({"key": identity, "id": id, "generation": generation, "due": due})
    if matches:
        match = update(RECEIPTS).where(columns.identity == bindparam("key"))
        connection.execute(match.values(unmatched=False, stray=False), matches)
    return changed


def _matched_receipts(connection: Connection, record: NotificationRecord) -> list[DeliveryReceipt]:
    columns = RECEIPTS.c
    own = columns.id == record.id, columns.generation == record.generation, ~columns.unmatched
    return [*map(receipt_from_row, connection.execute(select(RECEIPTS).where(*own)))]


def release_receipts(connection: Connection, record: NotificationRecord) -> None:
    """Take back the early receipts of a record that went to an earlier use of its id."""
    columns = RECEIPTS.c
    early = columns.id == record.id, columns.received_at >= micros(record.created_at)
    connection.execute(update(RECEIPTS).where(*early).values(unmatched=True, due=False))


def receipt_from_row(row: Row[Any]) -> DeliveryReceipt:
    values = {name: getattr(row, name) for name in _FIELDS}
    values |= {name: instant(values[name]) for name in _TIMES}
    return DeliveryReceipt(**values | {"state": ReceiptState(row.state)})
