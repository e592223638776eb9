"""Tells a copy of a stored dead letter from the letter of an id that was used again."""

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
    """Returns the identity under which each letter is stored. The caller has locked the records.

    A letter has its ordinary identity, unless that belongs to another use of its id.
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
            key = next(same, None) or (identity(letter, accepted=at) if known else key)
            known.setdefault(key, at)
        found.append(key)
    return found


def _stored_uses(
    connection: Connection, letters: Sequence[DeadLetter], ordinary: Sequence[str]
) -> dict[str, dict[str, datetime]]:
    """By ordinary identity: the identities of the stored letters, and when those were accepted."""
    columns = DEAD_LETTERS.c
    parts = columns.id, columns.generation, columns.digest, columns.reason
    keys = {
        (each.id, each.generation, each.content_hash, each.reason): key
        for each, key in zip(letters, ordinary, strict=True)
    }
    uses: dict[str, dict[str, datetime]] = defaultdict(dict)
    query = select(columns.identity, columns.first_queued, *parts)
    # An erased letter has only its identity.
    for wanted in (
        among(connection, columns.identity, ordinary),
        among(connection, columns.id, {clean(each.id) for each in letters if each.id}),
    ):
        for row in connection.execute(query.where(wanted)):
            if at := instant(row.first_queued):
                key = keys.get((row.id, row.generation, row.digest, row.reason), row.identity)
                uses[key][row.identity] = at
    return uses
