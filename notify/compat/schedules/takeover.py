"""Decides when the schedules of release 0.1 are taken over: once its beat has stopped.

``entries`` can read its schedules in Redis at any time. But that release had more, mostly in the
archive: the history, the batches that were running, and by default the authoritative copy of each
schedule, from which it restored Redis. ``moving`` brings that into today's entries.
"""

import logging
import threading
import time
from contextlib import closing, suppress
from typing import Final

from notify.compat.ledger import BOOKKEEPING
from notify.config import Settings
from notify.config.platform import sqlite_file
from notify.errors import LedgerUnavailable, NotifyError
from notify.redis_client.connection import translated
from notify.schedules.store import Schedules
from notify.stores.archive_probe import ArchiveProbe
from notify.telemetry.logs import event, safe_traceback

log = logging.getLogger(__name__)

# Set by the first beat of this release that has looked for schedules in the archive.
_LOOKED: Final = ":looked-in-archive"
_LOOK_EVERY: Final = 60.0
# The beat waits this long for a takeover before it fires. Migrating the archive may take minutes.
_PATIENCE: Final = 5.0


def is_pending(schedules: Schedules) -> bool:
    """Whether Redis has schedules of 0.1. Raises ``LedgerUnavailable``."""
    with translated(schedules.redis):
        return bool(schedules.redis.exists(*(schedules.prefix + key for key in BOOKKEEPING)))


def take_over_unless_led(schedules: Schedules) -> None:
    """For commands. A beat that leads is either the old one, or does the takeover itself.

    Without any schedule in Redis, the archive may have some that Redis has lost. If the archive is
    unavailable, the command goes on with what is in Redis.
    """
    # The command reports an unavailable Redis itself, after it has checked its input.
    with suppress(LedgerUnavailable), translated(schedules.redis):
        led = schedules.redis.exists(f"{schedules.prefix}:lock")
        stored = schedules.redis.exists(f"{schedules.prefix}:schedule")
        if not led and (not stored or is_pending(schedules)):
            _attempt(schedules.settings)


class BeatTakeover:
    """The leading beat calls ``look`` before it fires."""

    def __init__(self, schedules: Schedules) -> None:
        self._schedules = schedules
        self._look_at = 0.0
        self._thread: threading.Thread | None = None

    @property
    def is_due(self) -> bool:
        return time.monotonic() >= self._look_at and not (self._thread and self._thread.is_alive())

    def look(self) -> None:
        """Starts a takeover if one is due. Raises ``LedgerUnavailable``."""
        if not self.is_due:
            return
        schedules = self._schedules
        with translated(schedules.redis):
            first = schedules.redis.set(schedules.prefix + _LOOKED, 1, nx=True)
        if first or is_pending(schedules):
            self._thread = threading.Thread(
                target=_attempt, args=(schedules.settings, True), name="takeover", daemon=True
            )
            self._thread.start()
            self._thread.join(_PATIENCE)
        self._look_at = time.monotonic() + _LOOK_EVERY


def _attempt(settings: Settings, in_child: bool = False) -> None:
    file = sqlite_file(settings.archive.url)
    has_archive = file is None or file.exists()
    try:
        with closing(Schedules(settings)) as schedules:
            if is_pending(schedules) or _may_have_schedules(settings.archive.url, in_child):
                # Imported late: it brings in the archive's database, which a beat does not need.
                from notify.compat.schedules.moving import move_schedules

                move_schedules(schedules, has_archive=has_archive)
    except NotifyError as error:
        log.warning("could not look for schedules of 0.1", extra=event(why=str(error)))
    except Exception as error:  # the schedules in Redis can still be read and fired
        log.error("schedules of 0.1 not taken over", extra=event(error=safe_traceback(error)))


def _may_have_schedules(url: str, in_child: bool) -> bool:
    """False for an archive without that release's table. That saves a new beat 18 MB."""
    found = ArchiveProbe(url, in_child=in_child).result
    return found.has_schedules or bool(found.problem and not found.is_missing)
