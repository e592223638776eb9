"""Rebuilds from the archive the notes about erasures that Redis has lost.

When a person is erased, Redis keeps a note with the hashes of their id and addresses, so that the
erasure can be applied again. ``notify recover`` rebuilds missing notes here.

The archive's list of erasures has no such hashes, only *proofs*: slow, salted hashes of them. The
change log in the archive does have the hashes of erased people and addresses, so computing the
proof of each shows to which erasure it belongs. A rebuilt note cannot identify the dead letters
(archived, unsent messages) that had no channel, or that only mentioned the person. Functions raise
``StoreUnavailable``.
"""

import json
from collections.abc import Callable, Collection, Iterator
from datetime import datetime
from itertools import groupby
from typing import Final

from sqlalchemy import or_, select

from notify.core.directory.changes import ERASURE_MARKS, PEOPLE, ChangeMode, ErasureNote
from notify.core.time.times import micros
from notify.stores.archive.erasing import PrivacyStore, proof
from notify.stores.archive.schema import CHANGE_LOG, ERASURES

# An erasure first marks each address as erased, and writes its proofs last. This is the longest
# time between the two, in microseconds.
_LONGEST_ERASURE: Final = 6 * 3600 * 1_000_000


def rebuild_notes(
    archive: PrivacyStore,
    period: tuple[datetime, datetime],
    known: Collection[int],
    examined: Callable[[int], None],
) -> Iterator[ErasureNote]:
    """Yields a note for each erasure in the period, except those whose times are in ``known``.

    ``examined`` is called for each hash that was tried, to report progress.
    """
    # The list has a row for each proof, and the rows of one erasure share its time, ``at``.
    query = select(ERASURES).where(ERASURES.c.at.between(micros(period[0]), micros(period[1])))
    with archive.reading() as connection:
        listed = connection.execute(query.order_by(ERASURES.c.at, ERASURES.c.seq)).all()
    if not (rows := [each for each in listed if each.at not in known]):
        return
    subjects, salts = _erased_since(archive, rows[0].at - _LONGEST_ERASURE), archive.salts()
    # Compute the proof of every erased hash with every salt, to find the hash behind each proof.
    proved: dict[str, tuple[str, str]] = {}
    for key in {each.partition(":")[2] for each in subjects}:
        proved |= {proof(key, salt): (key, salt) for salt in salts}
        examined(1)
    # Build one note for each erasure, from the hashes whose proofs it lists.
    for at, group in groupby(rows, lambda row: row.at):
        own = [*group]
        found = [proved[each.proof] for each in own if each.proof in proved]
        # Devices and inboxes have no proofs, but were marked at the same instant as the addresses.
        # A mark's fields hold that instant, so add every hash whose mark has the same fields.
        keys = {key for key, _ in found}
        marks = {subjects.get(ERASURE_MARKS + key) for key in keys}
        keys.update(each.partition(":")[2] for each, fields in subjects.items() if fields in marks)
        # ``keys`` are all erased hashes, and ``people`` those of people's ids. ``mentions``, the
        # dead letters that only mentioned the person, cannot be rebuilt.
        yield ErasureNote(
            at=at,
            actor=own[0].actor,
            counts={"letters": own[0].letters} | json.loads(own[0].details),
            salt=found[0][1] if found else salts[0],
            proofs=[each.proof for each in own],
            keys=sorted(keys),
            people=[key for key, _ in found if PEOPLE + key in subjects],
            mentions=(),
        )


def _erased_since(archive: PrivacyStore, since: int) -> dict[str, str]:
    """Returns the change log's entries that mark an address or a person as erased since then.

    The result maps each entry's subject (its key in Redis) to its fields as JSON.

    A subject is a prefix and a hash: ``ERASURE_MARKS`` for the mark that says when that hash was
    erased, or ``PEOPLE`` for a stored person. A change in the mode ``FORGET`` has erased a person's
    fields.
    """
    columns = CHANGE_LOG.c
    is_erasure = or_(
        columns.subject.startswith(ERASURE_MARKS),
        columns.subject.startswith(PEOPLE) & (columns.mode == ChangeMode.FORGET.value),
    )
    query = select(columns.subject, columns.fields).where(is_erasure, columns.at >= since)
    with archive.reading() as connection:
        return {row.subject: row.fields for row in connection.execute(query.order_by(columns.seq))}
