"""Erases a person from other people's emails, of which they got a copy (cc or bcc).

The module ``erasing`` calls these functions. The archived record or dead letter of such an email
belongs to its main recipient, so it stays, and only the person's address is removed. A record keeps
an anonymous entry for the copy, so that a later bounce of that copy is not attributed to the main
recipient.

``keys`` are always the hashes that identify the person.
"""

import json
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final

from sqlalchemy import Connection, delete, or_, select, update

from notify.core.fields.mime import read_headers
from notify.core.lifecycle.record import NotificationRecord
from notify.core.workflows.broadcasts import without_people
from notify.errors import InvalidNotification
from notify.formats.recipients.addressees import addressee_keys, without_addressee
from notify.formats.recipients.copies import stored_copies, without_copies
from notify.stores.archive.records.rows import copies_column, record_from_row
from notify.stores.archive.records.writing import lock_records
from notify.stores.archive.schema import DEAD_LETTERS, NOTIFICATIONS, RECEIPTS

COPY_MARKS: Final = ('cc":', '"broadcast":', '"mime":')
"""Substrings for a quick check: a notification's JSON without any of them has no copy."""


def records_with_copy(connection: Connection, keys: Sequence[str]) -> list[NotificationRecord]:
    """Returns the records that have a copy to the person, oldest first. This reads all records."""
    columns = NOTIFICATIONS.c
    query = select(NOTIFICATIONS).where(or_(*(columns.copies.contains(f'"{key}"') for key in keys)))
    return [*map(record_from_row, connection.execute(query.order_by(columns.created_at)))]


def erase_in_records(connection: Connection, keys: Sequence[str], ids: Sequence[str]) -> None:
    """Anonymizes the person's copies in these ids' records, and deletes those copies' receipts."""
    lock_records(connection)
    columns, receipts = NOTIFICATIONS.c, RECEIPTS.c
    for row in connection.execute(select(NOTIFICATIONS).where(columns.id.in_(ids))).all():
        copies = [
            replace(each, recipient="erased", recipient_key="", code=None)
            if each.recipient_key in keys
            else each
            for each in record_from_row(row).copies
        ]
        change = update(NOTIFICATIONS).where(columns.seq == row.seq)
        connection.execute(change.values(copies=copies_column(copies)))
    theirs = receipts.id.in_(ids), receipts.recipient_key.in_(keys)
    connection.execute(delete(RECEIPTS).where(*theirs))


def letter_without_copy(notification: str | None, keys: Sequence[str]) -> str | None:
    """Returns a dead letter's notification JSON without the person's copy, or None if it has none.

    The person's id in the list of a broadcast counts as a copy. So does their address in the To or
    Cc header of a finished email, which is a MIME message that another program has built.
    """
    if notification is None or not any(each in notification for each in COPY_MARKS):
        return None
    values = json.loads(notification)
    changed = without_copies(values, keys)
    if "broadcast" in changed:
        changed["broadcast"] = without_people(changed["broadcast"], keys)
    if message := _finished(values):
        changed["mime"] = without_addressee(message, keys)
    return None if changed == values else json.dumps(changed, separators=(",", ":"))


def copy_keys(values: Mapping[str, Any]) -> tuple[str, ...]:
    """Returns the hashes of the addresses that ``letter_without_copy`` can remove."""
    copies = (each.recipient_key for each in stored_copies(values))
    return (*copies, *addressee_keys(_finished(values)))


def _finished(values: Mapping[str, Any]) -> str:
    """Returns the notification's MIME message, or "" if it has none with readable headers."""
    message = values.get("mime")
    if isinstance(message, str):
        with suppress(InvalidNotification, UnicodeError):
            # This only tests the headers: it raises if they are too large or are not Latin-1.
            message[: read_headers(message)[1]].encode("latin-1")
            return message
    return ""


def erase_in_letters(connection: Connection, keys: Sequence[str], seqs: Sequence[int]) -> None:
    """Removes the person's copy from these letters, which can still be replayed to the others."""
    columns = DEAD_LETTERS.c
    for seq in seqs:  # one by one, because each may be large
        query = select(columns.notification).where(columns.seq == seq).with_for_update()
        if changed := letter_without_copy(connection.scalar(query), keys):
            letter = update(DEAD_LETTERS).where(columns.seq == seq)
            connection.execute(letter.values(notification=changed))
