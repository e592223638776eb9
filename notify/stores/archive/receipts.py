"""Stores the providers' delivery receipts, and matches each with its notification's record.

A receipt reports an event such as a delivery, a bounce or a complaint. It can arrive before the
archive has the record of its message, so every receipt is stored as a row, which stays *unmatched*
until the record comes. An id has one record for each *generation*: each time that it was sent anew.

The caller writes receipts and records under the same lock: the lock on all records, or on the id's
partition (a group of ids) if several writers divide the ids. So whichever of the two comes second
finds the other, however many archiver processes run. If a receipt must also change something in
Redis, such as suppressing an address, the same transaction marks it as *due*, and the archiver
applies it later.

These names are defined in other modules:

    OPEN, DISMISSED  states of a dead letter (the stored copy of a failed message): nobody has dealt
                     with it, or an operator has decided not to send it again
    generation_of    picks the record that a receipt is about, or None if that has no outcome yet
    settle           returns a record with the state that its receipts give it
    awaiting_run     the id of the workflow run that waits for a message's final receipt, or None
    receipt.tenant   the tenant (customer organization) whose own provider account it came from
    FIRST            the number of the first generation
"""

import hashlib
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, fields, replace
from operator import attrgetter
from typing import Any, Final, NamedTuple

from sqlalchemy import Connection, Row, bindparam, select, update

from notify.core.labels import InternalLabels
from notify.core.lifecycle.receipts import OPTIONAL_FIELDS, DeliveryReceipt, ReceiptState
from notify.core.lifecycle.record import NotificationRecord, State
from notify.core.lifecycle.second_tries import FIRST, is_second_try
from notify.core.lifecycle.settlement import (
    SharingProviders,
    awaiting_run,
    generation_of,
    is_complaint,
    provider_meant,
    settle,
    whom_to_suppress,
)
from notify.core.outcomes import Reason
from notify.core.time.times import instant, micros
from notify.stores.archive.columns import clean
from notify.stores.archive.database import among, insert_rows
from notify.stores.archive.letters.rows import DELIVERED, DISMISSED, OPEN
from notify.stores.archive.schema import DEAD_LETTERS, NOTIFICATIONS, RECEIPTS

_IDENTITY: Final = ("channel", "provider", "id", "generation", "provider_id", "state", "code")
_FIELDS: Final = tuple(each.name for each in fields(DeliveryReceipt))
_TIMES: Final = ("at", "received_at")
_TEXTS: Final = tuple(
    each.name for each in fields(DeliveryReceipt) if each.type in (str, str | None)
)
_get_identity: Final = attrgetter(*_IDENTITY)
_get_fields: Final = attrgetter(*_FIELDS)
_get_texts: Final = attrgetter(*_TEXTS)
_MAX_TEXT: Final = 256
_UNMATCHED: Final = select(RECEIPTS).where(RECEIPTS.c.unmatched)
_ANY_UNMATCHED: Final = _UNMATCHED.limit(1)
# Records by id and generation.
_Known = Mapping[str, Mapping[int, NotificationRecord]]
# Called with the record to which a complaint is attached.
_OnComplaint = Callable[[NotificationRecord], None]


@dataclass(frozen=True, kw_only=True, slots=True)
class DueReceipt:
    """A receipt whose effects on Redis are pending, and the record that it was matched with."""

    identity: str
    id: str
    generation: int
    receipt: DeliveryReceipt


class Stray(NamedTuple):
    """A receipt that has stayed without a matching record for too long.

    If it names a message that a different provider has sent, ``sent_by`` is that provider.
    """

    channel: str
    provider: str
    sent_by: str | None


class _Match(NamedTuple):
    """The columns that attach a receipt to its record."""

    id: str
    generation: int
    due: bool
    provider: str


def new_receipts(
    connection: Connection, receipts: Iterable[DeliveryReceipt]
) -> dict[str, DeliveryReceipt]:
    """Returns the receipts that are not stored yet, keyed by identity and cleaned for storing."""
    new: dict[str, DeliveryReceipt] = {}
    for receipt in map(_storable, sorted(receipts, key=lambda each: each.received_at)):
        new.setdefault(_identity(receipt), receipt)
    known = select(RECEIPTS.c.identity).where(among(connection, RECEIPTS.c.identity, new))
    for identity in connection.scalars(known).all():
        del new[identity]
    return new


def _storable(receipt: DeliveryReceipt) -> DeliveryReceipt:
    """Returns the receipt with its texts cleaned and cut, so that the database accepts them."""
    texts = _get_texts(receipt)
    together = "".join(filter(None, texts))
    if clean(together, _MAX_TEXT) == together:
        return receipt
    cleaned = (clean(text, _MAX_TEXT) for text in texts)
    return replace(receipt, **dict(zip(_TEXTS, cleaned, strict=True)))


def _identity(receipt: DeliveryReceipt) -> str:
    """Returns the hash that all repeats of one event share. It is stored, so it must not change."""
    values = [str(each) if isinstance(each, str) else each for each in _get_identity(receipt)]
    # ``refuses_marketing`` means that the message failed because its recipient has opted out of
    # marketing. Release 0.8 did not set ``unsubscribe`` on such a receipt, so the hash ignores that
    # flag, and still matches what 0.8 has stored. The receipt's code still distinguishes it from
    # other events.
    if receipt.refuses_marketing:
        receipt = replace(receipt, unsubscribe=False)
    optional = [(name, value) for name in OPTIONAL_FIELDS if (value := getattr(receipt, name))]
    return hashlib.sha256(ascii(values + optional).encode()).hexdigest()[:32]


def insert_receipts(
    connection: Connection,
    new: Mapping[str, DeliveryReceipt],
    known: _Known,
    on_complaint: _OnComplaint,
    sharing: SharingProviders,
) -> list[NotificationRecord]:
    """Inserts the result of ``new_receipts``, each attached to its record if that is ``known``.

    Returns the records that the receipts change, which the caller must save.

    ``sharing`` returns the other providers that use the same vendor account as a receipt's.
    """
    changed, matches = _settle_all(connection, new, known, on_complaint, sharing)
    rows = []
    for identity, receipt in new.items():
        match = matches.get(identity)
        row = dict(zip(_FIELDS, _get_fields(receipt), strict=True))
        row["at"], row["received_at"] = micros(receipt.at), micros(receipt.received_at)
        row.update(identity=identity, state=str(receipt.state), unmatched=not match, stray=False)
        row.update(match._asdict() if match else {"due": False})
        rows.append(row)
    insert_rows(connection, RECEIPTS, rows)
    return changed


def match_receipts(
    connection: Connection, known: _Known, on_complaint: _OnComplaint, sharing: SharingProviders
) -> list[NotificationRecord]:
    """Attaches the stored, unmatched receipts of these notifications.

    Returns the records that the receipts change, which the caller must save.
    """
    columns = RECEIPTS.c
    if connection.execute(_ANY_UNMATCHED).first() is None:
        return []
    provider_ids = [*{provider_id for _, _, provider_id, _ in _ids_by_provider(known)}]
    # The rows are locked: records in two partitions may have got the same id from their provider,
    # and only one of them may take the receipt.
    unmatched = _UNMATCHED.with_for_update()
    waiting = {
        row.identity: receipt_from_row(row)
        for keys, values in ((columns.id, [*known]), (columns.provider_id, provider_ids))
        if values
        for row in connection.execute(unmatched.where(among(connection, keys, values)))
    }
    changed, matches = _settle_all(connection, waiting, known, on_complaint, sharing)
    if matches:
        attach = update(RECEIPTS).where(columns.identity == bindparam("key"))
        rows = [{"key": identity, **match._asdict()} for identity, match in matches.items()]
        connection.execute(attach.values(unmatched=False, stray=False), rows)
    return changed


def any_unmatched(connection: Connection, identities: Collection[str]) -> bool:
    if not identities:
        return False
    query = _ANY_UNMATCHED.where(among(connection, RECEIPTS.c.identity, identities))
    return connection.execute(query).first() is not None


def _ids_by_provider(known: _Known) -> dict[tuple[str, str | None, str, str], str]:
    """Maps (channel, provider, the provider's message id, tenant) to the notification's id.

    Each record is listed with the tenant "" and with its own tenant, because a vendor may give the
    same message id to two tenants' accounts.
    """
    return {
        (each.channel, each.provider, each.provider_id, tenant): id
        for id, generations in known.items()
        for each in generations.values()
        if each.provider_id
        for tenant in ("", InternalLabels(each.labels).tenant or "")
    }


def _settle_all(
    connection: Connection,
    unmatched: Mapping[str, DeliveryReceipt],
    known: _Known,
    on_complaint: _OnComplaint,
    sharing: SharingProviders,
) -> tuple[list[NotificationRecord], dict[str, _Match]]:
    """Returns the records that these receipts change, and the match of each receipt that has one.

    Providers that share a vendor account may get each other's receipts, so a matched receipt gets
    the name of the provider that it really concerns. If a receipt shows that a notification has
    arrived after all, its dead letter is closed.
    """
    # First find each receipt's record: by the notification's id if the receipt names it, and
    # otherwise by the provider's message id.
    ids = {} if all(each.id for each in unmatched.values()) else _ids_by_provider(known)
    found: dict[tuple[str, int], dict[str, DeliveryReceipt]] = defaultdict(dict)
    for identity, receipt in unmatched.items():
        # ``others`` are the providers that share a vendor account with the receipt's provider. They
        # do not apply to a receipt from a tenant's own account.
        others = () if receipt.tenant else sharing(receipt)
        named = (
            (receipt.channel, e, receipt.provider_id or "", receipt.tenant)
            for e in (receipt.provider, *others)
        )
        id = receipt.id or next((ids[each] for each in named if each in ids), "")
        if record := generation_of(receipt, known.get(id, {}).values(), others):
            meant = provider_meant(receipt, record, others) if others else None
            own = replace(receipt, provider=meant) if meant else receipt
            found[id, record.generation][identity] = own

    # Then apply the receipts to each record, which ``settle`` does.
    changed, matches = [], {}
    for (id, generation), receipts in found.items():
        before = known[id][generation]
        # A long SMS can get a receipt for each part, so its state depends on the earlier ones too.
        in_parts = any(each.part for each in receipts.values())
        earlier = _matched_receipts(connection, before) if in_parts else []
        after = settle(before, [*earlier, *receipts.values()])
        if after is not before:
            changed.append(after)
        # Without ``sent_at``, no provider was known to have accepted the message. It may therefore
        # have a dead letter, although it has now been delivered.
        closes = after.state is State.DELIVERED and after.sent_at is None
        if closes:
            close_letter(connection, after)
        # The receipts are due if they close a dead letter, if a workflow or a second try waits for
        # them, or if they suppress an address.
        awaited = after.state != before.state and awaiting_run(after) is not None
        awaited |= _concerns_second_try(before, after, known[id])
        for identity, receipt in receipts.items():
            due = closes or awaited or whom_to_suppress(receipt, after) is not None
            matches[identity] = _Match(id, generation, due, receipt.provider)
            if is_complaint(receipt):
                on_complaint(after)
    return changed, matches


def close_letter(connection: Connection, delivered: NotificationRecord) -> None:
    """Marks a record's dead letter as delivered, because the message has arrived after all."""
    letters = DEAD_LETTERS.c
    own = letters.id == delivered.id, letters.generation == delivered.generation
    # A ``CONFLICT`` letter is another notification, which was refused for using the same id.
    unsent = letters.state.in_((OPEN, DISMISSED)), letters.reason != Reason.CONFLICT.value
    connection.execute(update(DEAD_LETTERS).where(*own, *unsent).values(state=DELIVERED))


def _concerns_second_try(
    before: NotificationRecord,
    after: NotificationRecord,
    generations: Mapping[int, NotificationRecord],
) -> bool:
    """Whether a record's new receipts may cause a second try, stop it, or report its delivery.

    A second try sends an undelivered message again through another provider. A record has
    ``second_try_until`` while an "undelivered" receipt can still cause one.
    """
    if after.second_try_until:
        return State.UNDELIVERED in (before.state, after.state)
    has_arrived = after.state is State.DELIVERED and before.state is not State.DELIVERED
    return has_arrived and is_second_try(after, generations.get(FIRST))


def _matched_receipts(connection: Connection, record: NotificationRecord) -> list[DeliveryReceipt]:
    columns = RECEIPTS.c
    own = columns.id == record.id, columns.generation == record.generation, ~columns.unmatched
    return [*map(receipt_from_row, connection.execute(select(RECEIPTS).where(*own)))]


def release_receipts(connection: Connection, record: NotificationRecord) -> None:
    """Makes the receipts that arrived since this record was created unmatched again.

    This is for a reused id: receipts that came before the new record were attached to the record of
    the id's earlier use.
    """
    columns = RECEIPTS.c
    early = columns.id == record.id, columns.received_at >= micros(record.created_at)
    connection.execute(update(RECEIPTS).where(*early).values(unmatched=True, due=False))


def other_senders(connection: Connection, strays: Collection[Row[Any]]) -> list[Stray]:
    """Returns a ``Stray`` for each unmatched receipt, and looks up who really sent its message."""
    records, senders = NOTIFICATIONS.c, {}
    query = select(records.id, records.provider_id, records.channel, records.provider).where(
        records.state != State.WAITING.value, records.provider.is_not(None)
    )
    for name, values in (
        ("id", {each.id for each in strays if each.id}),
        ("provider_id", {each.provider_id for each in strays if not each.id}),
    ):
        theirs = among(connection, records[name], values), records[name].is_not(None)
        for row in connection.execute(query.where(*theirs)) if values else ():
            senders[row.channel, name, getattr(row, name)] = row.provider
    found = []
    for each in strays:
        named = ("id", each.id) if each.id else ("provider_id", each.provider_id)
        sender = senders.get((each.channel, *named))
        found.append(
            Stray(each.channel, each.provider, None if sender == each.provider else sender)
        )
    return found


def receipt_from_row(row: Row[Any]) -> DeliveryReceipt:
    values = {name: getattr(row, name) for name in _FIELDS}
    values |= {name: instant(values[name]) for name in _TIMES}
    return DeliveryReceipt(**values | {"state": ReceiptState(row.state)})
