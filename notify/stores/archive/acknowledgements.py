"""Stores the callbacks that tell an application that a sequence was acknowledged or declined.

A sequence is a series of timed notifications, such as reminders, which a recipient can end by
answering. That ending is written to the change log, a stream in Redis. The archiver process moves
the log's changes to SQL, and in the same transaction it adds the callback (a webhook to the
application) to the outbox, a table of callbacks that are published from there.

Other rows of the outbox are deleted with the record of their notification. A sequence has no
record, so its rows have ids that no notification can have, and are purged here.
"""

import json
from collections.abc import Callable, Iterator, Sequence
from datetime import datetime, timedelta
from typing import Final

from sqlalchemy import Connection, delete, select

from notify.core.directory.changes import SEQUENCES, Change, apply_change, fold
from notify.core.lifecycle.callbacks import ACKNOWLEDGED, DECLINED, sequence_callback_for
from notify.core.time.times import micros
from notify.core.workflows.runs import PERSON
from notify.core.workflows.sequences import SequenceEnding, SequencePlan, sequence_key
from notify.stores.archive.changes import histories
from notify.stores.archive.database import Database, insert_rows
from notify.stores.archive.schema import CALLBACKS
from notify.stores.archive.subscriptions import Subscriptions

_PREFIX: Final = "sequence/"
_ARE_OURS: Final = CALLBACKS.c.id.between(_PREFIX, f"{_PREFIX}g")  # a hash follows, in hex
_PAGE: Final = 500
# The fields of a stored sequence that hold its endings. A decline is stored as a cancellation that
# came by a reply. The field "plan" has the sequence's id, steps and callback.
_FIELDS: Final = ("acknowledged", "cancelled")
# If the archive lacks changes that Redis has, the stored sequences are copied into the change log
# again. An ending that is logged more than a day after it happened is taken for such a copy, whose
# callback was sent already. It is not reported again, because Redis may no longer recognize the
# second callback as a duplicate.
_COPIES_REPORTED_FOR: Final = timedelta(days=1)


def insert_acknowledgements(
    connection: Connection, changes: Sequence[Change], subscriptions: Subscriptions
) -> None:
    """Stores a webhook for each sequence that these changes acknowledge or decline.

    ``plan.callback`` names one of the configured callbacks, and only the events that it subscribes
    to are stored. Call this before the changes are saved, because changes that the archive has are
    skipped.
    """
    # A sequence is not a notification, so ``generation`` and ``channel`` have fixed values.
    rows = [
        {
            "id": _PREFIX + sequence_key(plan.id),
            "generation": 0,
            "name": plan.callback,
            "channel": PERSON,
            "state": state,
            "at": micros(ending.at),
            "webhook": json.dumps(sequence_callback_for(plan, ending, state).to_dict()),
        }
        for plan, ending, state in _new_endings(connection, changes)
        if subscriptions.wants(plan.callback, state, PERSON)
    ]
    insert_rows(connection, CALLBACKS, rows)


def _new_endings(
    connection: Connection, changes: Sequence[Change]
) -> Iterator[tuple[SequencePlan, SequenceEnding, str]]:
    """Yields the sequence's plan, its ending and the event to report, for each new ending."""
    # A change's ``subject`` is the Redis key that it changes, ``set`` has the fields that it
    # writes, and ``entry`` is its id in the log. First rebuild the fields of each ended sequence
    # from the changes that the archive already has.
    ending_changes = (each for each in changes if each.set.keys() & _FIELDS)
    subjects = {each.subject for each in ending_changes if each.subject.startswith(SEQUENCES)}
    known = histories(connection, subjects) if subjects else {}
    saved = {(each.subject, each.entry) for history in known.values() for each in history}
    states = {subject: fold(known[subject]) for subject in subjects}
    # Then apply the unsaved changes in order, and see which of them add an ending.
    for change in changes:
        if change.subject not in subjects or (change.subject, change.entry) in saved:
            continue
        before = states[change.subject]
        after = states[change.subject] = apply_change(before, change)
        if "plan" not in after:
            continue
        # An ending that was there before is not new, unless it belonged to another plan.
        reported = before if before.get("plan") == after["plan"] else {}
        new = (None if each in reported else change.set.get(each) for each in _FIELDS)
        # Build the plan with only the new endings, so that the others are None.
        plan = SequencePlan.from_json(after["plan"], *new)
        # ``while_cancelled`` marks an answer that came while a broader cancellation, such as one by
        # label, covered the sequence. Such an answer is not reported.
        for state, ending in ((ACKNOWLEDGED, plan.acknowledged), (DECLINED, plan.declined)):
            if (
                ending
                and change.at - ending.at < _COPIES_REPORTED_FOR
                and not ending.while_cancelled
            ):
                yield plan, ending, state


def purge_acknowledgements(archive: Database, before: datetime, stop: Callable[[], bool]) -> None:
    """Deletes the sequences' callbacks that were published before this time.

    It deletes one page in each transaction, and ends early if ``stop`` returns true.
    """
    old = select(CALLBACKS.c.seq).where(_ARE_OURS, CALLBACKS.c.published_at < micros(before))
    page = delete(CALLBACKS).where(CALLBACKS.c.seq.in_(old.limit(_PAGE)))
    while not stop():
        with archive.writing() as connection:
            if connection.execute(page).rowcount < _PAGE:
                return
