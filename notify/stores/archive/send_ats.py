"""Reads and purges the archive's entries about notifications that are scheduled with ``send_at``.

Such a notification waits in Redis until its time comes. So that a loss of Redis can be reported, a
summary of it is also written to the change log, which the archive keeps. The summary's key there is
called its *subject*; the module ``core.lifecycle.logged_send_at`` describes its fields. ``notify
recover`` reads the summaries, and the archiver process purges those that are obsolete.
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
    """Yields pages of the summaries of scheduled notifications, each keyed by subject."""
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
    """Returns the page's subjects whose notification was removed or whose person was erased."""
    # ``stops`` names the other subjects in which the log would show such a removal or erasure.
    stops = {name for subject, each in page.items() for name in each.stops(subject)}
    known = {each.subject: each.fields for each in current_states(connection, stops)}
    return [subject for subject, each in page.items() if each.is_stopped(subject, known)]


def purge_stopped_send_ats(archive: Database, stop: Callable[[], bool]) -> int:
    """Deletes the leftover summaries of removed or erased notifications, and returns their number.

    Normally, removing a scheduled notification also logs the end of its summary. That end can be
    missing under release 0.8, after a loss of Redis, and in a restored archive.
    """
    total = 0
    for page in logged_send_ats(archive):
        with archive.reading() as connection:
            stopped = stopped_among(connection, page)
        if stopped:
            with archive.writing() as connection:
                last_change(connection, lock=True)
                # That call has locked the change log. Check again under the lock, because an id may
                # have been scheduled anew meanwhile.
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
