"""Removes personal data that earlier releases left in the archive, in short transactions.

Functions raise ``StoreUnavailable``.
"""

from typing import Final

from sqlalchemy import delete, func, select, update

from notify.stores.archive.actions import WITH_NAME, masked_detail
from notify.stores.archive.database import Database, among
from notify.stores.archive.schema import ACTIONS, NOTIFICATIONS, RESULT_CALLBACKS

_PAGE: Final = 1000


def delete_orphans(archive: Database) -> None:
    """Deletes the events of runs whose records 0.5 or earlier has pruned or erased."""
    records, events = NOTIFICATIONS.c, RESULT_CALLBACKS.c
    same = records.id == events.id, records.generation == events.generation
    query = select(events.seq, select(func.count()).where(*same).scalar_subquery())
    for rows in archive.pages(query, events.seq, _PAGE):
        if orphans := [seq for seq, count in rows if not count]:
            with archive.writing() as connection:
                own = among(connection, events.seq, orphans)
                connection.execute(delete(RESULT_CALLBACKS).where(own))


def mask_stored_names(archive: Database) -> None:
    """Removes people's names from the audit entries of 0.4 and earlier."""
    actions = ACTIONS.c
    named = select(ACTIONS).where(
        actions.action == WITH_NAME,
        actions.detail.contains("--name "),
        ~(actions.detail + " --").contains("--name *** --"),
    )
    for rows in archive.pages(named, actions.seq, _PAGE):
        with archive.writing() as connection:
            for row in rows:
                own = update(ACTIONS).where(actions.seq == row.seq)
                connection.execute(own.values(detail=masked_detail(row)))
