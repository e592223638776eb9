"""Decides whether an archiver may work, or waits because Redis belongs to another archive."""

import logging
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Final

from notify.archive.meta import delete_meta, ensure_identity, raise_meta
from notify.archiver.health import ArchiveHealth
from notify.archiver.wrong_archive import describe_conflict
from notify.core.archive_meta import IDENTITY, LAST_CHANGE, WAITED_FOR
from notify.directory.restore.archive_identity import has_history
from notify.errors import StoreUnavailable, Unavailable
from notify.stores import Stores
from notify.stores.archivers import LIVE_FOR, RENEW_EVERY, ArchiverNote, ArchiverRoll
from notify.stores.sharing import archive_address, archive_location
from notify.telemetry.jobs import Job, repeating
from notify.telemetry.logs import event, recurring

log = logging.getLogger(__name__)

LOOKING: Final = "looking for an archiver that uses another archive"
NEEDS_REDIS: Final = "Redis is unavailable, and must confirm that this new archive is the site's"
_LOOK_EVERY: Final = 1.0


class ArchiverStanding:
    """One archiver's right to work.

    That it has waited is stored in its archive, to survive its restart and a loss of Redis.
    """

    def __init__(
        self, stores: Stores, process: str, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self.health = ArchiveHealth(lambda: stores.dead_letters.check(), clock)
        self._stores = stores
        self._process = process
        self._clock = clock
        self._first_look: tuple[float, ArchiverRoll] | None = None
        self._reason = ""
        self._has_seen_outage = False
        self._working: ArchiverNote | None = None
        self._admitting = threading.Lock()

    def wait(self, stop: threading.Event, on_waiting: Callable[[str], None]) -> bool:
        """Returns True once the archiver may work, or False if it is stopped first."""
        while reason := self.look():
            if reason != LOOKING:
                log.error("archiver waits", extra=recurring(problem=reason))
            on_waiting(reason)
            if stop.wait(_LOOK_EVERY):
                return False
        return True

    def look(self) -> str:
        """Returns the reason to wait, or "".

        Dead letters do not need Redis, so an archiver starts without it if its archive has been in
        use, and it has never waited.
        """
        with suppress(Unavailable), self._admitting:
            self._reason = self._admit()
        return self._reason

    def check(self) -> str:
        """Returns why an archiver that works must stop, or "". Raises ``Unavailable``."""
        with self._admitting:
            if self._working is None:
                return self._admit()
        stores, own = self._stores, self._working
        if stores.change_sync.read(limit=1).archive in (None, own.identity):
            return ""
        self._working = own = self._describe(ensure_identity(self._stores.database))
        owners = stores.archivers.read().owners(own.identity, own.location)
        return describe_conflict(owners) if owners else ""

    def require(self) -> None:
        """Raises ``Unavailable`` unless this archiver may adopt Redis."""
        if reason := self.check():
            raise StoreUnavailable(reason)

    def require_admission(self) -> None:
        """Like ``require``, but asks no server once the archiver has been admitted."""
        if self._working is None:
            self.require()

    def renew(self) -> None:
        """Shows that the archiver lives, and its archive's health, also while that is down."""
        if own := self._working:
            note = replace(own, problem=self.health.problem, is_restored=self.health.is_restored)
            with suppress(Unavailable):
                self._stores.archivers.renew(note)

    def jobs(self, stop: threading.Event) -> dict[str, Job]:
        """If Redis passes to another archive, these end the process, which waits at its restart."""

        def checking(on_alive: Callable[[], None]) -> None:
            reason = ""
            while reason in ("", LOOKING) and not stop.wait(RENEW_EVERY):
                on_alive()
                with suppress(Unavailable):
                    self._follow_database()
                    reason = self.check()
            if reason not in ("", LOOKING):
                log.error("archiver stops", extra=event(problem=reason))
                raise StoreUnavailable(reason)

        return {"sign of life": repeating(self.renew, RENEW_EVERY, stop), "standing": checking}

    def close(self) -> None:
        self._working = None
        with suppress(Unavailable):
            self._stores.archivers.forget(self._process)

    def _follow_database(self) -> None:
        """PostgreSQL's URL can lead to another server without a restart of this process."""
        if (own := self._working) and self._stores.database.dialect == "postgresql":
            self._working = replace(own, location=self._location())

    def _admit(self) -> str:
        stores, meta = self._stores, ensure_identity(self._stores.database)
        if WAITED_FOR in meta:  # This holds even if Redis does not answer.
            self._reason = self._reason or describe_conflict(())
        elif not has_history(meta):
            self._reason = self._reason or NEEDS_REDIS
        try:
            own, roll = self._describe(meta), stores.archivers.read()
        except Unavailable:  # Other archivers could not renew their notes either.
            self._first_look, self._has_seen_outage = None, True
            raise
        began, first = self._first_look = self._first_look or (self._clock(), roll)
        rivals = roll.rivals(own.identity, own.location)
        # Only a renewal proves life. An archiver of 0.6 may be upgraded before its next one.
        live = [
            each
            for each in rivals
            if each not in first.notes
            or (each.is_earlier_release and each.identity != own.identity)
        ]
        if live and WAITED_FOR not in meta:
            raise_meta(stores.database, {WAITED_FOR: live[0].identity})
        if live or roll.needs_recover(meta, own.location):
            stores.archivers.renew(replace(own, waits=True))
            return describe_conflict(rivals)
        if rivals or (self._clock() < began + LIVE_FOR and self._expects_other(own, meta, roll)):
            return LOOKING
        if WAITED_FOR in meta:
            delete_meta(stores.database, WAITED_FOR)
        if not stores.archivers.claim(own, roll):
            return LOOKING
        self._working = own
        return ""

    def _expects_other(
        self, own: ArchiverNote, meta: Mapping[str, int], roll: ArchiverRoll
    ) -> bool:
        """Whether Redis shows signs of an archive elsewhere, whose archiver may be starting too."""
        if roll.location == own.location:
            return False
        if roll.identity is not None:
            return roll.identity != own.identity or roll.has_silent or self._has_seen_outage
        state = self._stores.change_sync.read(limit=1)
        return meta[LAST_CHANGE] < state.position or (state.lost and not has_history(meta))

    def _describe(self, meta: Mapping[str, int]) -> ArchiverNote:
        return ArchiverNote(
            process=self._process,
            identity=meta[IDENTITY],
            location=self._location(),
            address=archive_address(self._stores.settings.archive.url),
        )

    def _location(self) -> str:
        return archive_location(self._stores.settings.archive.url, self._stores.database)
