"""Reads and writes the SQL copy of the change log, from which Redis can be restored.

The change log is the history of people, preferences, suppressions and the like. Each change
concerns one *subject*, which is one hash in Redis, and has the id of its *entry* in Redis's stream.
The archiver process moves changes from that stream to this table. Replaying a subject's changes
gives its current fields.

The history has no retention limit, and only an erasure removes it. The exception is subjects that
expire, such as cancellations, which are purged.

Each row has a number, ``seq``. A writer locks a counter until it commits, and numbers its rows from
that counter, so the numbers follow the order of the commits.
"""

import json
from collections import defaultdict
from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import Any, Final

from sqlalchemy import Connection, Row, delete, exists, select, update

from notify.core.directory.changes import Change, ChangeMode, SubjectState, fold
from notify.core.storage.archive_meta import LAST_CHANGE
from notify.core.time.times import instant, micros
from notify.stores.archive.columns import clean
from notify.stores.archive.database import among, insert_rows
from notify.stores.archive.schema import CHANGE_LOG, META

_COUNTER: Final = META.c.name == LAST_CHANGE
_COLUMNS: Final = CHANGE_LOG.c


def last_change(connection: Connection, *, lock: bool = False) -> int:
    """Returns the number of the last change. ``lock`` keeps other writers out until the commit."""
    query = select(META.c.value).where(_COUNTER)
    return int(connection.execute(query.with_for_update() if lock else query).scalar_one())


def histories(connection: Connection, subjects: Collection[str]) -> dict[str, list[Change]]:
    """Returns the changes of each subject, oldest first. An unknown subject has an empty list."""
    found: dict[str, list[Change]] = defaultdict(list)
    query = select(CHANGE_LOG).where(among(connection, _COLUMNS.subject, subjects))
    for row in sorted(connection.execute(query), key=lambda row: row.seq):
        found[row.subject].append(_change(row))
    return found


def latest_changes(connection: Connection, subject: str, limit: int) -> list[Change]:
    """Returns a subject's changes, newest first, by their entry ids, which begin with a time."""
    query = select(CHANGE_LOG).where(_COLUMNS.subject == subject).limit(limit)
    return [*map(_change, connection.execute(query.order_by(_COLUMNS.entry.desc())))]


def current_states(connection: Connection, subjects: Collection[str]) -> list[SubjectState]:
    """Returns each subject's current fields, and the times of its first and last change."""
    found = histories(connection, subjects) if subjects else {}
    return [
        SubjectState(
            subject=each,
            fields=fold(found[each]),
            at=found[each][-1].at if found[each] else None,
            first_at=found[each][0].at if found[each] else None,
        )
        for each in subjects
    ]


def has_others(connection: Connection, seq: int, changes: Collection[Change]) -> bool:
    """Whether there is a change after number ``seq`` that is not among these."""
    known = {(each.subject, each.entry) for each in changes}
    later = changes_after(connection, seq, len(known) + 1)
    return any((row.subject, row.entry) not in known for row in later)


def changes_after(connection: Connection, seq: int, limit: int) -> Sequence[Row[int, str, str]]:
    """Returns ``seq``, ``subject`` and ``entry`` of the changes that follow number ``seq``."""
    query = select(_COLUMNS.seq, _COLUMNS.subject, _COLUMNS.entry).where(_COLUMNS.seq > seq)
    return connection.execute(query.order_by(_COLUMNS.seq).limit(limit)).all()


def changed_subjects(connection: Connection, seq: int, limit: int) -> Sequence[Row[int, str]]:
    """Returns the subjects that have changed after number ``seq``, in the order of the changes.

    Each subject is listed once, with the number of its last change.
    """
    later = CHANGE_LOG.alias().c
    is_last = ~exists().where(later.subject == _COLUMNS.subject, later.seq > _COLUMNS.seq)
    query = select(_COLUMNS.seq, _COLUMNS.subject).where(_COLUMNS.seq > seq, is_last)
    return connection.execute(query.order_by(_COLUMNS.seq).limit(limit)).all()


def subjects_after(connection: Connection, family: str, after: str, limit: int) -> list[str]:
    """Returns a sorted page of the subjects that follow the subject ``after``.

    Only those with the prefix ``family`` are returned. That prefix must end with a colon.
    """
    query = select(_COLUMNS.subject).distinct().order_by(_COLUMNS.subject).limit(limit)
    # A semicolon is the character after the colon, so it ends the range of the prefix.
    within = _COLUMNS.subject > max(after, family), _COLUMNS.subject < f"{family[:-1]};"
    return [*connection.scalars(query.where(*within))]


def save_changes(connection: Connection, changes: Sequence[Change], last: int) -> int:
    """Adds the changes that are new, numbered after ``last``, and returns the last number.

    A change that erases personal data deletes its subject's earlier rows. If any fields survive the
    erasure, one row with those fields replaces them.
    """
    known = histories(connection, {each.subject for each in changes})
    new: dict[tuple[str, str], Change] = {}
    for change in changes:
        history = known[change.subject]
        if not is_new(change, history):
            continue
        if change.mode is ChangeMode.FORGET:
            # This change is an erasure. ``fold`` replays changes, and so gives the fields that
            # survive it. They become the change's ``set``, the fields that it writes.
            earlier = [each for each in history if _order(each) < _order(change)]
            change = replace(change, set=fold([*earlier, change]), keep=())
            for each in earlier:
                history.remove(each)
                new.pop((each.subject, each.entry), None)
            entries = among(connection, _COLUMNS.entry, [each.entry for each in earlier])
            connection.execute(
                delete(CHANGE_LOG).where(_COLUMNS.subject == change.subject, entries)
            )
            if not change.set:
                continue
        history.append(change)
        new[change.subject, change.entry] = change
    rows = [_row(seq, change) for seq, change in enumerate(new.values(), last + 1)]
    insert_rows(connection, CHANGE_LOG, rows)
    connection.execute(update(META).where(_COUNTER).values(value=last + len(rows)))
    return last + len(rows)


def is_new(change: Change, history: Sequence[Change]) -> bool:
    """Whether a change still has to be stored: the history has neither it nor a later erasure."""
    return not any(
        each.entry == change.entry
        or (each.mode is ChangeMode.FORGET and _order(each) > _order(change))
        for each in history
    )


def _order(change: Change) -> tuple[int, ...]:
    """Returns a sort key from the entry id, which is "MILLISECONDS-NUMBER"."""
    return tuple(map(int, change.entry.split("-")))


def _row(seq: int, change: Change) -> dict[str, Any]:
    return {
        "seq": seq,
        "subject": change.subject,
        "entry": change.entry,
        "at": micros(change.at),
        "action": clean(change.action),
        "actor": clean(change.by),
        "mode": change.mode.value,
        "fields": json.dumps(dict(change.set), sort_keys=True),
        "unset": json.dumps(change.unset),
    }


def _change(row: Row[Any]) -> Change:
    return Change(
        subject=row.subject,
        entry=row.entry,
        at=instant(int(row.at)),
        action=row.action,
        by=row.actor,
        mode=ChangeMode(row.mode),
        set=json.loads(row.fields),
        unset=tuple(json.loads(row.unset)),
    )
