"""Reads and updates the records of undelivered messages that another provider may still try.

If a receipt reports an SMS or WhatsApp message as undelivered, Notify can send it once more through
another provider. That is the *second try*. Until it has been made or ruled out, the record of the
first try has a deadline in ``second_try_until``. The archiver process uses these queries to find
such records, and to end their wait.
"""

import json
from collections.abc import Collection, Iterable
from typing import Any, Final

from sqlalchemy import Connection, select, update

from notify.core.lifecycle.record import NotificationRecord
from notify.core.lifecycle.second_tries import FIRST, SECOND
from notify.stores.archive.database import among
from notify.stores.archive.records.rows import record_from_row
from notify.stores.archive.records.sums import count_failures, new_failures
from notify.stores.archive.records.turns import current_turn
from notify.stores.archive.schema import AWAITS_SECOND_TRY, NOTIFICATIONS

_RECORDS: Final = NOTIFICATIONS.c
_AWAITING: Final = select(NOTIFICATIONS).where(AWAITS_SECOND_TRY).order_by(_RECORDS.id)


def read_awaiting(connection: Connection, after: str, limit: int) -> list[NotificationRecord]:
    """Returns a page of the records that await a second try, in the order of their ids."""
    rows = connection.execute(_AWAITING.where(_RECORDS.id > after).limit(limit))
    return [*map(record_from_row, rows)]


def clear_deadlines(connection: Connection, ids: Collection[str]) -> None:
    """Records that no second try will follow for these ids.

    The state stays the same, so the records get no new change number, and the jobs that follow
    changes do not read them again.
    """
    own = update(NOTIFICATIONS).where(among(connection, _RECORDS.id, ids), AWAITS_SECOND_TRY)
    connection.execute(own.values(second_try_until=None))


def add_unsent_attempts(connection: Connection, unsent: Iterable[NotificationRecord]) -> None:
    """Adds the failed attempts of second tries to the records of their first tries.

    A second try that no provider has accepted gets no record of its own. The caller must hold
    ``lock_records``. Repeating the call changes nothing, and an erased record is not created again.

    Each send of an id is a *generation* with its own record. ``FIRST`` and ``SECOND`` are the
    generation numbers of the two tries.
    """
    for each in unsent:
        own = _RECORDS.id == each.id, _RECORDS.generation == FIRST
        if (row := connection.execute(select(NOTIFICATIONS).where(*own)).first()) is None:
            continue
        first = record_from_row(row)
        # Drop the second try's attempts that an earlier call has added, so that none is doubled.
        attempts: list[dict[str, Any]] = [e for e in first.attempts if e["generation"] != SECOND]
        text = json.dumps([*attempts, *each.attempts], separators=(",", ":"))
        connection.execute(update(NOTIFICATIONS).where(*own).values(attempts=text))
        # Add the new failed attempts to the providers' error counts. A transaction that runs in
        # parallel with other writers (a ``turn``) collects them, and writes them just before its
        # commit.
        if turn := current_turn(connection):
            turn.failures += new_failures(each, first)
        else:
            count_failures(connection, new_failures(each, first))
