"""What a stored entry does not say about its next notifications, because others decide it.

All views of a schedule read this at the time of the request, so it ends when its cause does.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import date, datetime
from typing import Final

from notify.core.time.clock import site_now
from notify.core.workflows.runs import PERSON
from notify.errors import NotifyError
from notify.schedules.schedule import firing_labels, notification, occurrence_id
from notify.schedules.storage.entry import Entry
from notify.schedules.store import Schedules
from notify.stores.directory.suppressions import Suppression, SuppressionList
from notify.stores.ledger.cancellations import AcceptedAs, selectors

# An hourly schedule has 26.
MOST_BEGUN: Final = 30


@dataclass(frozen=True, kw_only=True, slots=True)
class BegunNotice:
    """A topic's occurrence that is published, and whose time is still ahead in some zone."""

    id: str
    day: date
    local_time: datetime
    is_cancelled: bool

    def explain(self, how_to_cancel: str) -> str:
        begun = f"The occurrence for {self.local_time:%Y-%m-%d %H:%M} in each person's zone"
        if self.is_cancelled:
            return f"{begun} is cancelled for those who have not got it yet."
        return (
            f"{begun} has begun, so edits leave its time, content and audience unchanged."
            f" To cancel it, exclude {self.day}, or {how_to_cancel}"
        )

    @property
    def for_operators(self) -> str:
        return self.explain(f"run: notify cancel {self.id} --yes")


def begun_notices(schedules: Schedules, entries: Sequence[Entry]) -> dict[str, list[BegunNotice]]:
    """Returns each entry's latest ``MOST_BEGUN``, oldest first. At most one round trip."""
    now = site_now()
    begun = [
        (entry, occurrence_id(entry.name, each.planned), each)
        for entry in entries
        for each in entry.begun(now)[-MOST_BEGUN:]
    ]
    own = {
        id: selectors(id, schedule.template, firing_labels(schedule, each.planned))
        for entry, id, each in begun
        if (schedule := entry.schedule)
    }
    wanted = {selector for each in own.values() for selector in each}
    in_force = schedules.ledger.cancellations(*wanted) if wanted else {}
    notices: dict[str, list[BegunNotice]] = {each.name: [] for each in entries}
    for entry, id, each in begun:
        accepted = AcceptedAs.queued(id, None, each.at)
        found = filter(None, map(in_force.get, own[id]))
        is_cancelled = any(cancellation.covers_accepted(accepted) for cancellation in found)
        notices[entry.name].append(
            BegunNotice(id=id, day=each.day, local_time=each.local_time, is_cancelled=is_cancelled)
        )
    return notices


def with_suppressions(
    schedules: Schedules, suppressions: SuppressionList, entries: Sequence[Entry]
) -> list[Entry]:
    """Gives an error to the active entries whose notifications a suppression would stop.

    The results are only for showing. Such a schedule goes on firing, because a START may follow.
    """
    addressed = {
        each.name: (schedule.channel, schedule.recipient)
        for each in entries
        if (schedule := each.schedule) and each.state == "active"
        if schedule.channel and schedule.channel != PERSON and schedule.recipient
    }
    found = suppressions.in_force([*addressed.values()]) if addressed else []
    suppressed = {name: each for name, each in zip(addressed, found, strict=True) if each}
    return [
        _with_suppression(schedules, suppressions, each, suppression)
        if (suppression := suppressed.get(each.name))
        else each
        for each in entries
    ]


def _with_suppression(
    schedules: Schedules, suppressions: SuppressionList, entry: Entry, suppression: Suppression
) -> Entry:
    assert entry.schedule is not None
    try:
        built = notification(entry.schedule, entry.next_at or site_now(), schedules.templates)
    except NotifyError:  # The beat reports that when the schedule is due.
        return entry
    if not suppressions.stops(suppression, built):
        return entry
    error = f"nothing is sent while its recipient is suppressed, {suppression.failure.detail}"
    error += f"; also, {entry.error}" if entry.error else ""
    return replace(entry, position=replace(entry.position, error=error))
