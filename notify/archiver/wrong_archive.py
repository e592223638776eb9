"""Keeps commands from using an archive (SQL database) that is not the site's.

A site's Redis belongs to exactly one archive. A command that runs with another one, such as a
second host's own SQLite file, could move the site's data into the wrong database. Commands that
restore, move or erase data therefore call these checks first. The checks rely on the notes that
running archiver processes keep renewing in Redis, each of which names an archive. Functions raise
``Unavailable``.
"""

import time
from collections.abc import Mapping
from typing import Final

from notify.archiver.ownership import OtherArchive
from notify.core.storage.archive_meta import WAITED_FOR
from notify.errors import StoreUnavailable
from notify.stores import Stores
from notify.stores.archive.meta import delete_meta, read_meta
from notify.stores.losses.archivers import ArchiverNote, identity_of
from notify.stores.losses.sharing import archive_location

_PAUSE: Final = 0.2


def live_rivals(stores: Stores, meta: Mapping[str, int], *, copies: bool) -> list[ArchiverNote]:
    """Returns the running archivers that use another archive than the configured one.

    ``meta`` holds the rows of the configured archive's table ``meta``. With ``copies``, archivers
    that use a copy of the configured archive count too. A killed archiver leaves its note behind,
    and a snapshot of Redis contains old notes. A note alone therefore proves nothing, and this
    function waits some seconds, until each note is renewed or expires.
    """
    # An archive's identity is a number that its copies share, and its location stands for its file
    # or database. ``read`` returns the archivers' notes, and which archive Redis belongs to.
    identity, first = identity_of(meta), stores.archivers.read()
    if not any(copies or each.identity != identity for each in first.notes):
        return []
    location, roll = archive_location(stores.settings.archive.url), first
    # Both methods list the notes of working archivers at other locations. ``owners`` lists those of
    # the archive that Redis belongs to, if the configured archive has another identity. ``rivals``
    # also lists those that use a copy of the configured archive.
    while rivals := (roll.rivals if copies else roll.owners)(identity, location):
        # A note that differs from the first reading has been renewed, so its archiver is alive.
        if live := [each for each in rivals if each not in first.notes]:
            return live
        time.sleep(_PAUSE)
        roll = stores.archivers.read()
    return []


def find_conflict(stores: Stores, meta: Mapping[str, int], *, copies: bool = False) -> str:
    """Returns why the configured archive is not the site's, or "" if there is no conflict.

    ``meta`` holds the rows of the archive's ``meta`` table.
    """
    # An archiver stores the row ``WAITED_FOR`` in its archive if it had to stand by because another
    # archive was in use. ``needs_recover`` is true as long as Redis does not name the configured
    # archive as its own. So the conflict remains after the other archiver has stopped, until an
    # operator runs ``notify recover``.
    has_waited = WAITED_FOR in meta and stores.archivers.read().needs_recover(
        meta, archive_location(stores.settings.archive.url)
    )
    rivals = live_rivals(stores, meta, copies=copies or has_waited)
    return OtherArchive(rivals=tuple(rivals)).reason if rivals or has_waited else ""


def require_site_archive(stores: Stores, *, copies: bool = False) -> None:
    """Raises ``StoreUnavailable`` if the configured archive is not the site's.

    Call this before anything that stores the archive's identity in Redis, or moves Redis's data to
    the archive.
    """
    if conflict := find_conflict(stores, read_meta(stores.database), copies=copies):
        raise StoreUnavailable(conflict)


def require_no_rival(stores: Stores) -> None:
    """Raises ``StoreUnavailable`` if an archiver is running with another archive, or with a copy.

    This is the check for ``notify recover``. It ignores past conflicts, because that command is how
    an operator makes such an archive the site's.
    """
    if rivals := live_rivals(stores, read_meta(stores.database), copies=True):
        raise StoreUnavailable(OtherArchive(rivals=tuple(rivals)).reason)


def end_waiting(stores: Stores) -> None:
    """Clears the configured archive's stored conflict, so that its waiting archivers can start.

    The stored conflict is the row ``WAITED_FOR``; see ``find_conflict``. The archive's location is
    also stored in Redis, as that of the site's archive.
    """
    stores.archivers.record_location(archive_location(stores.settings.archive.url))
    delete_meta(stores.database, WAITED_FOR)
