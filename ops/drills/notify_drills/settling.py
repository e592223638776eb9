"""Follows a drill's progress, and decides when nothing more will happen."""

import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Final

from notify.core.lifecycle.record import NotificationRecord
from notify.errors import ManagementUnavailable
from notify.stores.archive.records import RecordFilter, RecordStore
from notify.stores.broker.management import Management

POLL_SECONDS: Final = 0.5
_RECORDS_PER_PAGE: Final = 2000
# Faults go on until this share of the notifications is sent or archived.
_FAULTS_UNTIL: Final = 0.9
# Seconds without any change after which a drill ends. Even a complete one waits, because the
# management API reports a message some seconds late.
_QUIET_IF_COMPLETE: Final = 6.0
_QUIET_IF_EMPTY: Final = 20.0
# A retry can fall due while RabbitMQ starts, before the node has recovered its exchanges. RabbitMQ
# keeps such a message and forwards it 180 seconds later: it is late, not lost.
_QUIET_IF_STUCK: Final = 200.0


@dataclass(frozen=True, kw_only=True, slots=True)
class DrillProgress:
    """How far the drill is; ``left`` counts the messages in all queues, None if unknown."""

    count: int
    published: int = 0
    sent: int = 0
    archived: int = 0
    arrivals: int = 0
    receipts: int = 0
    unrecorded: int = 0
    """How many were sent, and have no record of that yet."""
    left: int | None = None

    @property
    def settled(self) -> int:
        """How many are sent or archived; approximate, since one can be both."""
        return min(self.count, self.sent + self.archived)

    @property
    def enough_faults(self) -> bool:
        """Whether too little is left for further faults to disturb."""
        return self.published == self.count and self.settled >= _FAULTS_UNTIL * self.count


@dataclass(kw_only=True)
class QuietTimer:
    """Measures how long the progress has not changed."""

    clock: Callable[[], float]
    _last: DrillProgress | None = None
    _since: float = field(default=0.0, init=False)

    def over(self, progress: DrillProgress) -> bool:
        """Whether the drill's progress has been unchanged for long enough to stop waiting.

        The wait is shortest if the queues are empty and every notification has been sent or
        archived, and longest while messages remain in the queues.
        """
        now = self.clock()
        if progress != self._last:
            self._last, self._since = progress, now
        quiet = now - self._since
        if progress.left != 0:
            return quiet >= _QUIET_IF_STUCK
        complete = progress.published == progress.count == progress.settled
        complete &= not progress.unrecorded
        return quiet >= (_QUIET_IF_COMPLETE if complete else _QUIET_IF_EMPTY)


def wait_until_settled(
    api: Management, poll: Callable[[], DrillProgress], announce: Callable[[str], None]
) -> bool:
    """Waits until nothing changes any more, and returns whether the queues are empty."""
    timer = QuietTimer(clock=time.monotonic)
    while True:
        progress, occupied = poll(), []
        with suppress(ManagementUnavailable):
            queues = api.queues().values()
            occupied = [q for q in queues if q.ready or q.unacknowledged or q.held_back]
            left = sum(q.ready + q.unacknowledged + q.held_back for q in occupied)
            progress = replace(progress, left=left)
        if timer.over(progress):
            break
        time.sleep(POLL_SECONDS)
    # The queues are deleted with the site, so this is the only trace of where messages stuck.
    for queue in occupied:
        announce(
            f"{queue.name}: {queue.ready} ready, {queue.unacknowledged} unacknowledged, "
            f"{queue.held_back} cannot leave this queue"
        )
    return progress.left == 0


def changed_records(
    store: RecordStore, application: str | None, after: str
) -> tuple[list[NotificationRecord], str]:
    """Returns the records that changed after a cursor, and the next cursor."""
    wanted = RecordFilter(application=application, limit=_RECORDS_PER_PAGE)
    found: list[NotificationRecord] = []
    while True:
        page = store.find(replace(wanted, changed_after=after))
        found += page.records
        after = page.next or after
        if len(page.records) < _RECORDS_PER_PAGE:
            return found, after
