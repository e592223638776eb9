"""Computes the key by which the archive recognizes a dead letter that it has stored already.

A dead letter is a notification that was given up. RabbitMQ may deliver it to the archive twice, so
each is stored under a unique *identity*. Ordinarily that is a hash of its id, generation (the
number of the send under that id), content and reason.

But an id may be used for a new notification once its *retention* (the time for which Notify
recognizes duplicates) has ended, and the new one may fail in just the same way. Such a letter is no
duplicate, so its identity also includes the time at which it was accepted.
"""

from collections import defaultdict
from collections.abc import Callable, Sequence
from datetime import datetime

from sqlalchemy import Connection, select

from notify.core.deadletter import DeadLetter, identity
from notify.core.lifecycle.guard_retention import is_later_use
from notify.core.time.times import instant
from notify.stores.archive.columns import clean
from notify.stores.archive.database import among
from notify.stores.archive.schema import DEAD_LETTERS


def letter_identities(
    connection: Connection, letters: Sequence[DeadLetter], retention: Callable[[str | None], float]
) -> list[str]:
    """Returns the identity under which to store each letter.

    A letter that was accepted within the retention of a stored letter with the same ordinary
    identity is a duplicate, and gets that letter's identity. ``retention(channel)`` is in seconds.
    The caller must have called ``lock_records``, which keeps other writers out of the archive.
    """
    ordinary, found = [*map(identity, letters)], []
    uses = _stored_uses(connection, letters, ordinary)
    for letter, key in zip(letters, ordinary, strict=True):
        known, at = uses[key], letter.first_queued
        if letter.id is not None and at is not None:
            kept = retention(letter.channel)
            same = (
                name
                for name, other in known.items()
                if not is_later_use(max(at, other), min(at, other), kept)
            )
            # A duplicate takes the stored identity. A later use of a known id gets an identity with
            # its time of acceptance, and the first use keeps the ordinary one.
            key = next(same, None) or (identity(letter, accepted=at) if known else key)
            known.setdefault(key, at)
        found.append(key)
    return found


def _stored_uses(
    connection: Connection, letters: Sequence[DeadLetter], ordinary: Sequence[str]
) -> dict[str, dict[str, datetime]]:
    """Returns the stored letters that these letters could be duplicates of.

    The result maps each ordinary identity to the stored letters' actual identities, each with its
    time of acceptance.
    """
    columns = DEAD_LETTERS.c
    parts = columns.id, columns.generation, columns.digest, columns.reason
    keys = {
        (each.id, each.generation, each.content_hash, each.reason): key
        for each, key in zip(letters, ordinary, strict=True)
    }
    uses: dict[str, dict[str, datetime]] = defaultdict(dict)
    query = select(columns.identity, columns.first_queued, *parts)
    # Search by identity, because an erased letter has lost its id. Search by id too, because the
    # letter of a reused id does not have the ordinary identity.
    for wanted in (
        among(connection, columns.identity, ordinary),
        among(connection, columns.id, {clean(each.id) for each in letters if each.id}),
    ):
        for row in connection.execute(query.where(wanted)):
            if at := instant(row.first_queued):
                key = keys.get((row.id, row.generation, row.digest, row.reason), row.identity)
                uses[key][row.identity] = at
    return uses
