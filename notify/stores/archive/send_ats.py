"""Reads and purges the waiting ``send_at``s in the change log.

``core.lifecycle.logged_send_at`` describes them.
"""

from collections.abc import Callable, Iterator, Mapping
from typing import Final

from sqlalchemy import Connection, delete

from notify.core.lifecycle.logged_send_at import SEND_ATS, LoggedSendAt
from notify.stores.archive.changes import current_states, last_change, subjects_after
from notify.stores.archive.database import Database, among
from notify.stores.archive.schema import CHANGE_LOG

_PAGE: Final = 500


def logged_send_ats(archive: Database) -> Iterator[dict[str, LoggedSendAt]]:
    """Yields pages of them by their subjects."""
    after = ""
    while True:
        with archive.reading() as connection:
            subjects = subjects_after(connection, SEND_ATS, after, _PAGE)
            page = _read(connection, subjects)
        yield page
        if len(subjects) < _PAGE:
            return
        after = subjects[-1]


def stopped_among(connection: Connection, page: Mapping[str, LoggedSendAt]) -> list[str]:
    """Returns the subjects of those that the archive shows as removed or erased."""
    stops = {name for subject, each in page.items() for name in each.stops(subject)}
    known = {each.subject: each.fields for each in current_states(connection, stops)}
    return [subject for subject, each in page.items() if each.is_stopped(subject, known)]


def purge_stopped_send_ats(archive: Database, stop: Callable[[], bool]) -> int:
    """Deletes those that were removed or erased without a logged end, and returns their number.

    That happens under release 0.8, after a loss of Redis, and in a restored archive.
    """
    total = 0
    for page in logged_send_ats(archive):
        with archive.reading() as connection:
            stopped = stopped_among(connection, page)
        if stopped:
            with archive.writing() as connection:
                last_change(connection, lock=True)
                # An id may have been used again meanwhile.
                stopped = stopped_among(connection, _read(connection, stopped))
                chosen = among(connection, CHANGE_LOG.c.subject, stopped)
                connection.execute(delete(CHANGE_LOG).where(chosen))
            total += len(stopped)
        if stop():
            break
    return total


def _read(connection: Connection, subjects: list[str]) -> dict[str, LoggedSendAt]:
    return {
        each.subject: logged
        for each in current_states(connection, subjects)
        if (logged := LoggedSendAt.from_fields(each.fields))
    }
