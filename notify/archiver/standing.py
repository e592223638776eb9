"""Makes sure that an archiver process works only while its archive is the site's.

An archiver moves data from Redis and RabbitMQ into the archive, an SQL database. The Redis of a
site (one installation of Notify) belongs to exactly one archive, and stores that archive's
identity. An archiver that is configured with another archive would split the site's data between
the two. This module gathers what Redis and the archive know, asks the module ``ownership`` for a
verdict, and lets the archiver start, wait or stop. It also renews the archiver's note in Redis, a
sign of life by which other archivers detect a conflict.

The verdicts are:

    MayWork       Redis belongs to no other archive
    KeepLooking   another archiver may be alive or starting, so check again shortly
    NeedsRedis    the archive is new, and Redis, which must confirm it, is unavailable
    OtherArchive  Redis belongs to another archive; ``rivals`` are the archivers that use that one
"""

import logging
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Final

from notify.archiver.health import ArchiveHealth
from notify.archiver.ownership import (
    AdmissionFacts,
    AdmissionVerdict,
    KeepLooking,
    MayWork,
    OtherArchive,
    judge_admission,
    judge_without_redis,
)
from notify.core.storage.archive_meta import IDENTITY, WAITED_FOR
from notify.errors import StoreUnavailable, Unavailable
from notify.runtime.telemetry.jobs import Job, repeating
from notify.runtime.telemetry.logs import event, recurring
from notify.stores import Stores
from notify.stores.archive.meta import delete_meta, ensure_identity, raise_meta
from notify.stores.losses.archivers import RENEW_EVERY, ArchiverNote, ArchiverRoll
from notify.stores.losses.sharing import archive_address, archive_location

log = logging.getLogger(__name__)

_LOOK_EVERY: Final = 1.0


class ArchiverStanding:
    """Checks, at the start and then periodically, whether one archiver may work.

    An archiver that has to wait stores the conflict in its own archive, so that neither a restart
    nor a loss of Redis's data lets it begin. ``process`` is the name in its note.

    An archive's *identity* is a random number that its backups and copies share. Its *location* is
    a hash that stands for its file or database.
    """

    def __init__(
        self, stores: Stores, process: str, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self.health = ArchiveHealth(lambda: stores.dead_letters.check(), clock)
        self._stores = stores
        self._process = process
        self._clock = clock
        # When this archiver first read the archivers' notes, and what it read. A note that has
        # changed since then belongs to an archiver that is alive.
        self._first_look: tuple[float, ArchiverRoll] | None = None
        self._verdict: AdmissionVerdict = MayWork()
        self._has_seen_outage = False
        # This archiver's note once it has been admitted (allowed to work), and None before.
        self._working: ArchiverNote | None = None
        self._admitting = threading.Lock()

    def wait(self, stop: threading.Event, on_waiting: Callable[[str], None]) -> bool:
        """Returns True once the archiver may work, or False if it is stopped first."""
        while not isinstance(verdict := self.look(), MayWork):
            if not isinstance(verdict, KeepLooking):
                log.error("archiver waits", extra=recurring(problem=verdict.reason))
            on_waiting(verdict.reason)
            if stop.wait(_LOOK_EVERY):
                return False
        return True

    def look(self) -> AdmissionVerdict:
        """Checks once whether the archiver may start.

        While a store is unavailable, the last verdict stands.
        """
        with suppress(Unavailable), self._admitting:
            self._verdict = self._admit()
        return self._verdict

    def check(self) -> AdmissionVerdict:
        """Returns whether a working archiver may go on, as a verdict. Raises ``Unavailable``."""
        with self._admitting:
            if self._working is None:
                return self._admit()
        stores, own = self._stores, self._working
        # All is well if Redis belongs to this archive, or to none yet.
        if stores.change_sync.read(limit=1).archive in (None, own.identity):
            return MayWork()
        # Redis names another archive. Read this archive's identity again, in case it has been
        # replaced. This archiver must stop only if there are ``owners``: archivers that are working
        # elsewhere with the archive to which Redis belongs.
        self._working = own = self._describe(ensure_identity(self._stores.database))
        owners = stores.archivers.read().owners(own.identity, own.location)
        return OtherArchive(rivals=tuple(owners)) if owners else MayWork()

    def require(self) -> None:
        """Raises ``Unavailable`` unless this archiver may work.

        Jobs call this before they store the archive's identity in Redis, which binds Redis to it.
        """
        if not isinstance(verdict := self.check(), MayWork):
            raise StoreUnavailable(verdict.reason)

    def require_admission(self) -> None:
        """Like ``require``, but asks no server once the archiver has been admitted."""
        if self._working is None:
            self.require()

    def renew(self) -> None:
        """Renews the archiver's note in Redis, which includes the archive's health.

        This does not use the archive, so it works while the archive is down.
        """
        if own := self._working:
            note = replace(own, problem=self.health.problem, is_restored=self.health.is_restored)
            with suppress(Unavailable):
                self._stores.archivers.renew(note)

    def jobs(self, stop: threading.Event) -> dict[str, Job]:
        """Returns the jobs that renew the note and repeat the check.

        If Redis is taken over by archivers that use another archive, the check ends this process.
        After its restart, the process waits.
        """

        def checking(on_alive: Callable[[], None]) -> None:
            verdict: AdmissionVerdict = MayWork()
            while not isinstance(verdict, OtherArchive):
                if stop.wait(RENEW_EVERY):
                    return
                on_alive()
                with suppress(Unavailable):
                    self._follow_database()
                    verdict = self.check()
            log.error("archiver stops", extra=event(problem=verdict.reason))
            raise StoreUnavailable(verdict.reason)

        return {"sign of life": repeating(self.renew, RENEW_EVERY, stop), "standing": checking}

    def close(self) -> None:
        self._working = None
        with suppress(Unavailable):
            self._stores.archivers.forget(self._process)

    def _follow_database(self) -> None:
        """Updates the archive's location, since PostgreSQL's URL may now reach another server."""
        if (own := self._working) and self._stores.database.dialect == "postgresql":
            self._working = replace(own, location=self._location())

    def _admit(self) -> AdmissionVerdict:
        """Decides whether the archiver may start, and records that in its archive and in Redis."""
        stores, meta = self._stores, ensure_identity(self._stores.database)
        # Judge by the archive alone first. ``look`` returns that verdict if Redis does not respond.
        if isinstance(self._verdict, MayWork):
            self._verdict = judge_without_redis(meta)
        facts = self._gather(meta)
        match verdict := judge_admission(facts):
            case OtherArchive(remember=other):
                # ``other`` is the other archive's identity, if the conflict is not stored yet.
                # ``WAITED_FOR`` is the row of the archive's table ``meta`` that stores it.
                if other is not None:
                    raise_meta(stores.database, {WAITED_FOR: other})
                stores.archivers.renew(replace(facts.own, waits=True))
            case MayWork():
                if WAITED_FOR in meta:
                    delete_meta(stores.database, WAITED_FOR)
                # The claim writes this archiver's note. It fails if an archiver at another location
                # has begun to work since the notes were read.
                if not stores.archivers.claim(facts.own, facts.roll):
                    return KeepLooking()
                self._working = facts.own
        return verdict

    def _gather(self, meta: Mapping[str, int]) -> AdmissionFacts:
        """Collects the input for a verdict. ``meta`` has the rows of the archive's table ``meta``.

        The ``roll`` is all unexpired notes, with the identity of the archive to which Redis
        belongs.
        """
        try:
            own, roll = self._describe(meta), self._stores.archivers.read()
        # Other archivers cannot renew their notes during the outage either, so an unchanged note
        # would not show that its archiver is dead. Start watching the notes afresh.
        except Unavailable:
            self._first_look, self._has_seen_outage = None, True
            raise
        began, first = self._first_look = self._first_look or (self._clock(), roll)
        facts = AdmissionFacts(
            own=own,
            meta=meta,
            roll=roll,
            first=first.notes,
            looked_for=self._clock() - began,
            has_seen_outage=self._has_seen_outage,
        )
        if roll.identity is not None:
            return facts
        # Redis names no archive. Look for other signs that it has had one: the number of the last
        # change that an archive has saved, and a recorded loss of data.
        state = self._stores.change_sync.read(limit=1)
        return replace(facts, position=state.position, has_lost=bool(state.lost))

    def _describe(self, meta: Mapping[str, int]) -> ArchiverNote:
        return ArchiverNote(
            process=self._process,
            identity=meta[IDENTITY],
            location=self._location(),
            address=archive_address(self._stores.settings.archive.url),
        )

    def _location(self) -> str:
        return archive_location(self._stores.settings.archive.url, self._stores.database)
