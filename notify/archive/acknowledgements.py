"""The rows in the outbox of callbacks that report acknowledged sequences.

The transaction that moves an acknowledgement from the change log also stores its row. A sequence
has no record, so these rows have ids that no notification can have, and a purge of their own.
"""

import json
from collections.abc import Callable, Iterator, Sequence
from datetime import datetime, timedelta
from typing import Final

from sqlalchemy import Connection, delete, select

from notify.archive.changes import histories
from notify.archive.database import Database, insert_rows
from notify.archive.schema import CALLBACKS
from notify.archive.subscriptions import Subscriptions
from notify.core.callbacks import ACKNOWLEDGED, acknowledged_callback_for
from notify.core.changes import SEQUENCES, Change, apply_change, fold
from notify.core.runs import PERSON
from notify.core.sequences import SequenceEnding, SequencePlan, sequence_key
from notify.core.times import micros

_PREFIX: Final = "sequence/"
_ARE_OURS: Final = CALLBACKS.c.id.between(_PREFIX, f"{_PREFIX}g")  # a hash follows, in hex
_PAGE: Final = 500
# An archive that is behind Redis gets copies of the plans. An acknowledgement in them that is older
# than this was reported already, and the ledger may no longer know its callback.
_COPIES_REPORTED_FOR: Final = timedelta(days=1)


def insert_acknowledgements(
    connection: Connection, changes: Sequence[Change], subscriptions: Subscriptions
) -> None:
    """Stores a webhook for each sequence that these changes acknowledge, before they are saved."""
    rows = [
        {
            "id": _PREFIX + sequence_key(plan.id),
            "generation": 0,
            "name": plan.callback,
            "channel": PERSON,
            "state": ACKNOWLEDGED,
            "at": micros(ending.at),
            "webhook": json.dumps(acknowledged_callback_for(plan, ending).to_dict()),
        }
        for plan, ending in _newly_acknowledged(connection, changes)
        if subscriptions.wants(plan.callback, ACKNOWLEDGED, PERSON)
    ]
    insert_rows(connection, CALLBACKS, rows)


def _newly_acknowledged(
    connection: Connection, changes: Sequence[Change]
) -> Iterator[tuple[SequencePlan, SequenceEnding]]:
    subjects = {e.subject for e in changes if e.subject.startswith(SEQUENCES) and _acknowledges(e)}
    known = histories(connection, subjects) if subjects else {}
    saved = {(each.subject, each.entry) for history in known.values() for each in history}
    states = {subject: fold(known[subject]) for subject in subjects}
    for change in changes:
        if change.subject not in subjects or (change.subject, change.entry) in saved:
            continue
        before = states[change.subject]
        after = states[change.subject] = apply_change(before, change)
        was_reported = ACKNOWLEDGED in before and before.get("plan") == after.get("plan")
        if _acknowledges(change) and "plan" in after and not was_reported:
            ending = SequenceEnding.from_json(after[ACKNOWLEDGED])
            if change.at - ending.at < _COPIES_REPORTED_FOR and not ending.while_cancelled:
                yield SequencePlan.from_json(after["plan"], None, None), ending


def _acknowledges(change: Change) -> bool:
    return ACKNOWLEDGED in change.set


def purge_acknowledgements(archive: Database, before: datetime, stop: Callable[[], bool]) -> None:
    """Deletes the rows that were published before this time. It asks ``stop`` between pages."""
    old = select(CALLBACKS.c.seq).where(_ARE_OURS, CALLBACKS.c.published_at < micros(before))
    page = delete(CALLBACKS).where(CALLBACKS.c.seq.in_(old.limit(_PAGE)))
    while not stop():
        with archive.writing() as connection:
            if connection.execute(page).rowcount < _PAGE:
                return
