"""The addresses that get a copy of an email."""

from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Any

from notify.core.copies import SEPARATE, CopyRecord, LeftOut
from notify.core.fields.email_fields import COPY_FIELDS, Mailbox, read_mailboxes
from notify.core.notification import Notification
from notify.errors import InvalidNotification
from notify.formats.recipients.identity import canonical, hash_recipient
from notify.formats.recipients.masking import mask


def copies_of(notification: Notification) -> list[tuple[str, Mailbox]]:
    """Returns each copy with its field, ``cc`` or ``bcc``.

    An address gets an email once, so a repeat of the recipient or of an earlier copy is skipped.
    """
    if not notification.has_copies:
        return []
    channel, copies = notification.channel, []
    seen = {canonical(channel, notification.recipient)}
    for kind in COPY_FIELDS:
        for mailbox in map(Mailbox.parse, getattr(notification, kind)):
            if (spelling := canonical(channel, mailbox.address)) not in seen:
                seen.add(spelling)
                copies.append((kind, mailbox))
    return copies


def copy_records(
    notification: Notification, left_out: Iterable[LeftOut] = ()
) -> tuple[CopyRecord, ...]:
    """Returns the copies as the notification's record holds them."""
    channel = notification.channel
    failures = {hash_recipient(channel, each.address): each for each in left_out}
    records = []
    for kind, (address, _) in copies_of(notification):
        record = CopyRecord(
            kind=kind, recipient=mask(address), recipient_key=hash_recipient(channel, address)
        )
        if failure := failures.get(record.recipient_key):
            code = SEPARATE if failure.is_deferred else failure.code[:64] or None
            record = replace(record, reason=str(failure.reason), code=code)
        records.append(record)
    return tuple(records)


def stored_copies(values: Mapping[str, Any]) -> tuple[CopyRecord, ...]:
    """Returns the copies in a notification's JSON form; none if they are invalid."""
    fields = {name: values[name] for name in COPY_FIELDS if values.get(name)}
    if not fields:
        return ()
    try:
        recipient = values.get("recipient", "")
        return copy_records(
            Notification(channel="email", recipient=recipient, subject="-", body="-", **fields)
        )
    except InvalidNotification:
        return ()


def without_copies(values: Mapping[str, Any], keys: Collection[str]) -> dict[str, Any]:
    """Returns the JSON form of a notification or schedule without the copies to these hashes."""
    changed = dict(values)
    for kind in COPY_FIELDS:
        with suppress(InvalidNotification):
            listed = read_mailboxes(kind, values.get(kind))
            kept = [each for each in listed if _key_of(each) not in keys]
            if not kept and listed:
                del changed[kind]
            elif len(kept) < len(listed):
                changed[kind] = kept
    return changed


def _key_of(mailbox: str) -> str:
    return hash_recipient("email", Mailbox.parse(mailbox).address)
