"""Keeps commands from using an archive that is not the site's. Functions raise ``Unavailable``."""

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
    """The archivers that work with another archive, or with one of this archive's ``copies``.

    A killed archiver leaves its note behind, and so does a snapshot. This therefore waits some
    seconds, until a note is renewed or expires.
    """
    identity, first = identity_of(meta), stores.archivers.read()
    if not any(copies or each.identity != identity for each in first.notes):
        return []
    location, roll = archive_location(stores.settings.archive.url), first
    while rivals := (roll.rivals if copies else roll.owners)(identity, location):
        if live := [each for each in rivals if each not in first.notes]:
            return live
        time.sleep(_PAUSE)
        roll = stores.archivers.read()
    return []


def find_conflict(stores: Stores, meta: Mapping[str, int], *, copies: bool = False) -> str:
    """Says why the archive with these rows of ``meta`` is not the site's, or returns ""."""
    has_waited = WAITED_FOR in meta and stores.archivers.read().needs_recover(
        meta, archive_location(stores.settings.archive.url)
    )
    rivals = live_rivals(stores, meta, copies=copies or has_waited)
    return OtherArchive(rivals=tuple(rivals)).reason if rivals or has_waited else ""


def require_site_archive(stores: Stores, *, copies: bool = False) -> None:
    """Call this before anything that adopts Redis, or moves its data to the archive."""
    if conflict := find_conflict(stores, read_meta(stores.database), copies=copies):
        raise StoreUnavailable(conflict)


def require_no_rival(stores: Stores) -> None:
    """The same for ``notify recover``, which may choose an archive whose archiver has waited."""
    if rivals := live_rivals(stores, read_meta(stores.database), copies=True):
        raise StoreUnavailable(OtherArchive(rivals=tuple(rivals)).reason)


def end_waiting(stores: Stores) -> None:
    """Lets the archivers of this archive start."""
    stores.archivers.record_location(archive_location(stores.settings.archive.url))
    delete_meta(stores.database, WAITED_FOR)
