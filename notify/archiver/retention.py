"""Deletes old data from the archive (the SQL database), as the ``[archive]`` settings say.

Notifications' records and other history are purged by age, and dead letters (messages that could
not be delivered) by age and number. In-app inbox items are purged by age too, if the caller gives
``keep_inbox``, in seconds.

The archiver process does this hourly in a background thread, which pauses between transactions so
that other writers get their turn. Several archivers may purge at once: each deletes what it still
finds. The setting ``archive.writers`` says how many can delete records in parallel.
"""

import logging
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import Final

from notify.config import ArchiveSettings, Settings, load_settings
from notify.core.time.months import USAGE_MONTHS, Month
from notify.core.workflows.inbox import INBOX_CHANNEL
from notify.errors import ConfigError, NotifyError
from notify.runtime.telemetry.jobs import Job
from notify.runtime.telemetry.logs import event, safe_traceback
from notify.stores.archive.acknowledgements import purge_acknowledgements
from notify.stores.archive.database import Database
from notify.stores.archive.history import purge_audit_log, purge_batches
from notify.stores.archive.inbox import InboxStore
from notify.stores.archive.letters.search import DeadLetterFilter
from notify.stores.archive.letters.store import DeadLetterStore, Purge
from notify.stores.archive.records import RecordStore
from notify.stores.archive.records.usage import purge_usage
from notify.stores.archive.send_ats import purge_stopped_send_ats
from notify.stores.archive.subject_purge import purge_expired_subjects

log = logging.getLogger(__name__)

FIRST_DELAY: Final = 30.0
_INTERVAL: Final = 3600.0
_ROUND: Final = 30.0
# After each transaction a purge pauses for this share of the time that the transaction took, which
# includes its wait for other writers. The pause lets one other writer in, and is short enough for
# the purge to get the turn after that.
_PAUSE_SHARE: Final = 0.25
_LONGEST_PAUSE: Final = 0.25


def plans(settings: ArchiveSettings, now: datetime) -> list[Purge]:
    """Returns one purge of dead letters for each configured limit.

    ``keep`` limits the letters' age, ``keep_less`` their age for one reason or channel, and
    ``keep_most`` their number. An open letter, which nobody has dealt with, stays for at least
    ``keep_open`` in any case.
    """
    open_before = now - timedelta(seconds=settings.keep_open)
    purges = [
        Purge(
            filter=DeadLetterFilter(reason=each.reason, channel=each.channel),
            before=now - timedelta(seconds=each.keep),
            open_before=open_before,
        )
        for each in settings.keep_less
    ]
    if settings.keep is not None:
        before = now - timedelta(seconds=settings.keep)
        purges.append(Purge(filter=DeadLetterFilter(), before=before, open_before=open_before))
    if settings.keep_most is not None:
        purges.append(
            Purge(filter=DeadLetterFilter(), keep=settings.keep_most, open_before=open_before)
        )
    return purges


def purge(
    store: DeadLetterStore,
    settings: ArchiveSettings,
    now: datetime,
    stop: Callable[[], bool],
    keep_inbox: float | None = None,
) -> int:
    """Runs the configured purges until ``stop`` returns true, and returns the number of deleted
    letters. Raises ``StoreUnavailable``."""
    total = 0
    for plan in plans(settings, now):
        total += store.purge(plan, stop)
        if stop():
            break
    if total:
        log.info("purged", extra=event(letters=total))
    # The records, and the webhooks which reported that a recipient has answered a sequence (a
    # series of reminders, for example), are kept for ``keep_sent``.
    records = RecordStore(store)
    before = now - timedelta(seconds=settings.keep_sent)
    if expired := records.purge(before, stop, writers=settings.writers):
        log.info("purged", extra=event(records=expired))
    purge_acknowledgements(store, before, stop)
    purge_usage(store, Month.of(now).plus(-USAGE_MONTHS).start)
    if keep_inbox and (items := InboxStore(store).purge(now - timedelta(seconds=keep_inbox), stop)):
        log.info("purged", extra=event(inbox_items=items))
    # The archive also has copies of Redis's temporary data, for a restore. Delete the expired
    # copies, such as old cancellations, and the summaries of scheduled notifications that have been
    # removed.
    if subjects := purge_expired_subjects(store, now, stop) + purge_stopped_send_ats(store, stop):
        log.info("purged", extra=event(facts=subjects))
    for name, keep, purge_before in (
        ("audit_entries", settings.keep_audit, purge_audit_log),
        ("batches", settings.keep_batches, purge_batches),
    ):
        if keep and (count := purge_before(store, now - timedelta(seconds=keep), stop)):
            log.info("purged", extra=event(**{name: count}))
    return total


def pausing(
    archive: Database, stop: threading.Event, on_alive: Callable[[], None] = lambda: None
) -> Callable[[], bool]:
    """Returns the ``stop`` function for one purge, which calls it between transactions.

    The function sleeps briefly to let other writers in, and returns whether the purge must stop.
    """
    resumed = time.monotonic()

    def pause() -> bool:
        nonlocal resumed
        on_alive()
        seconds = min((time.monotonic() - resumed) * _PAUSE_SHARE, _LONGEST_PAUSE)
        stopped = stop.wait(max(seconds, archive.write_pause))
        resumed = time.monotonic()
        return stopped

    return pause


def purging(
    store: DeadLetterStore,
    settings: ArchiveSettings,
    stop: threading.Event,
    on_purged: Callable[[int], None],
    keep_inbox: float | None = None,
) -> Job:
    """Returns the job that purges shortly after the start, and then hourly.

    ``on_purged`` gets the number of deleted letters. A failure is logged, and the purge is tried
    again an hour later.
    """

    def run(on_alive: Callable[[], None]) -> None:
        due = time.monotonic() + FIRST_DELAY
        while not stop.wait(min(_ROUND, max(0.0, due - time.monotonic()))):
            on_alive()
            if time.monotonic() < due:
                continue
            due = time.monotonic() + _INTERVAL
            try:
                now, pause = datetime.now(UTC), pausing(store, stop, on_alive)
                on_purged(purge(store, settings, now, pause, keep_inbox))
            except NotifyError as error:
                log.warning("not purged", extra=event(problem=str(error)))
            except Exception as error:  # a bug here must not end the archiver
                log.error("purging is broken", extra=event(error=safe_traceback(error)))

    return run


def purging_when_valid(
    store: DeadLetterStore,
    settings: Settings,
    stop: threading.Event,
    on_purged: Callable[[int], None],
) -> Job:
    """Like ``purging``, but the job first waits until every configuration file is valid.

    An invalid file might have said that something must be kept for longer.
    """

    def run(on_alive: Callable[[], None]) -> None:
        found = settings
        if found.problems:
            log.warning("not purged", extra=event(problem="part of the configuration is invalid"))
        while found.problems:
            if stop.wait(_ROUND):
                return
            on_alive()
            with suppress(ConfigError):
                found = load_settings(settings.directory)
        keep_inbox = found.inbox.keep if INBOX_CHANNEL in found.channels else None
        # ``load_settings`` has checked that these limits are long enough for every channel.
        purging(store, found.archive, stop, on_purged, keep_inbox)(on_alive)

    return run
