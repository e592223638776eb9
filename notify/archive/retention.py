"""Deleting dead letters for good: by age, by number, by what they are.

As ``[archive]`` in the configuration says, the archiver does so beside its work, at a pace that
nobody notices. Several archivers may: each deletes what it still finds.
"""

import logging
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from typing import Final

from notify.archive.search import Filter
from notify.archive.store import Purge, Store
from notify.config import ArchiveSettings
from notify.errors import NotifyError
from notify.telemetry.logs import event, safe_traceback

log = logging.getLogger(__name__)

_FIRST: Final = 30.0
_EVERY: Final = 3600.0
# Between two short transactions.
_PAUSE: Final = 0.25
# What is cut short when the archiver stops is gone on with after its next start.
_GRACE: Final = 5.0


def plans(settings: ArchiveSettings, now: datetime) -> list[Purge]:
    """One for each limit; what any of them dooms goes."""
    open_before = now - timedelta(seconds=settings.keep_open)
    found = []
    if settings.keep is not None:
        before = now - timedelta(seconds=settings.keep)
        found.append(Purge(wanted=Filter(), before=before, open_before=open_before))
    if settings.keep_most is not None:
        found.append(Purge(wanted=Filter(), keep=settings.keep_most, open_before=open_before))
    return found


def purge(store: Store, settings: ArchiveSettings, now: datetime, stop: Callable[[], bool]) -> int:
    """Deletes what is doomed, until ``stop``, which is asked between two short transactions;
    returns how many letters. Raises ``StoreUnavailable``."""
    total = 0
    for plan in plans(settings, now):
        total += store.purge(plan, stop)
        if stop():
            break
    if total:
        log.info("purged", extra=event(letters=total))
    return total


@contextmanager
def purging(
    store: Store, settings: ArchiveSettings, stop: threading.Event, on_purged: Callable[[int], None]
) -> Iterator[None]:
    """Purges ``first`` seconds from now and then once an hour, in a thread, until ``stop``.

    ``on_purged`` is told how many letters went. Whatever goes wrong is logged, and tried again an
    hour later.
    """

    def run() -> None:
        pause = _FIRST
        while not stop.wait(pause):
            pause = _EVERY
            try:
                on_purged(purge(store, settings, datetime.now(UTC), lambda: stop.wait(_PAUSE)))
            except NotifyError as error:
                log.warning("not purged", extra=event(problem=str(error)))
            except Exception as error:  # a bug here must not end the archiver
                log.error("purging is broken", extra=event(error=safe_traceback(error)))

    thread = threading.Thread(target=run, name="retention", daemon=True)
    if settings.limited:
        thread.start()
    try:
        yield
    finally:
        stop.set()
        if settings.limited:
            thread.join(_GRACE)
