"""Lists notifications by a filter, for the API and the console.

The archive has those with an outcome, including those that wait for a retry. Scheduled ones are in
Redis, and come first if they are asked for. Queued ones are only in RabbitMQ, and cannot be listed.
"""

from dataclasses import dataclass, replace
from datetime import datetime
from functools import partial
from typing import Final

from notify.core.lifecycle.record import NotificationRecord, Result, State
from notify.core.storage.pages import Page
from notify.core.workflows.runs import PERSON
from notify.errors import InvalidInput
from notify.lookup.cancelled_rows import CurrentRecords
from notify.schedules.storage.entry import Entry
from notify.schedules.storage.recipient_index import recipient_key
from notify.schedules.storage.upcoming import list_upcoming
from notify.schedules.store import Schedules
from notify.stores.archive import RecordFilter, RecordStore

UNLISTED_STATES: Final = (State.QUEUED, State.SENDING)
_IN_SCHEDULES: Final = "s"
_FIRST_RECORDS: Final = "r"


@dataclass(frozen=True, kw_only=True, slots=True)
class Upcoming:
    """A scheduled notification, described like a record, and its planned time."""

    record: NotificationRecord
    send_at: datetime | None


@dataclass(frozen=True, kw_only=True, slots=True)
class ListedPage:
    """A page of scheduled and recorded notifications.

    ``next`` is None on the last page. ``searched_to`` is that of ``RecordPage``.
    """

    scheduled: list[Upcoming]
    records: list[NotificationRecord]
    next: str | None
    searched_to: datetime | None = None


def list_notifications(
    wanted: RecordFilter, records: RecordStore, schedules: Schedules
) -> ListedPage:
    """Returns one page. With a filter by state or result, it may be short although more follow.

    Raises ``InvalidInput``, ``StoreUnavailable`` and, for scheduled ones, ``LedgerUnavailable``.
    """
    check_states(wanted)
    current = CurrentRecords(records, schedules)
    scheduled: list[Upcoming] = []
    if State.SCHEDULED in wanted.states:
        others = [each for each in wanted.states if each != State.SCHEDULED]
        cursor = wanted.cursor
        if cursor is None or cursor.startswith(_IN_SCHEDULES) or not others:
            scheduled, following = _scheduled(wanted, schedules, current)
            if following or not others or len(scheduled) == wanted.limit:
                following = following or (_FIRST_RECORDS if others else None)
                return ListedPage(scheduled=scheduled, records=[], next=following)
            cursor = None
        cursor = None if cursor == _FIRST_RECORDS else cursor
        wanted = replace(wanted, state=others, cursor=cursor, limit=wanted.limit - len(scheduled))
    page = current.find(wanted)
    return ListedPage(
        scheduled=scheduled, records=page.records, next=page.next, searched_to=page.searched_to
    )


def check_states(wanted: RecordFilter) -> None:
    """Raises ``InvalidInput`` for a state that this list cannot have."""
    for state in wanted.states:
        if state in UNLISTED_STATES:
            raise InvalidInput(
                f"{state} notifications are not listed; look them up by id", field="state"
            )
        if state == State.SCHEDULED and wanted.changed_after is not None:
            raise InvalidInput("scheduled cannot be combined with changed_after", field="state")


def _scheduled(
    wanted: RecordFilter, schedules: Schedules, current: CurrentRecords
) -> Page[Upcoming, str]:
    if wanted.provider is not None or wanted.clicked:  # None has been sent yet.
        return Page([], None)
    entries, following = list_upcoming(
        schedules,
        prefix="" if wanted.application is None else f"{wanted.application}:",
        matches=partial(_matches, wanted),
        limit=wanted.limit,
        cursor=wanted.cursor and wanted.cursor.removeprefix(_IN_SCHEDULES),
    )
    upcoming = {each.name: _upcoming(each, schedules) for each in entries}
    records = current.select([each.record for each in upcoming.values()], wanted)
    shown = [replace(upcoming[each.id], record=each) for each in records]
    return Page(shown, following and _IN_SCHEDULES + following)


def _matches(wanted: RecordFilter, entry: Entry) -> bool:
    schedule, accepted = entry.schedule, entry.position.watermark
    return (
        schedule is not None
        and (not wanted.results or bool({Result.PENDING, Result.NOT_WANTED} & {*wanted.results}))
        and wanted.channel in (None, schedule.channel)
        and wanted.template in (None, schedule.template)
        and dict(wanted.labels).items() <= dict(schedule.labels).items()
        and (wanted.since is None or wanted.since <= accepted)
        and (wanted.until is None or accepted < wanted.until)
    )


def _upcoming(entry: Entry, schedules: Schedules) -> Upcoming:
    schedule, accepted = entry.schedule, entry.position.watermark
    assert schedule is not None
    key = recipient_key(schedule)  # A broadcast has none.
    record = NotificationRecord(
        id=entry.name,
        generation=1,
        state=State.SCHEDULED,
        channel=schedule.channel or "",
        priority=schedule.priority,
        recipient=schedule.audience,
        recipient_key=key,
        created_at=accepted,
        changed_at=accepted,
        template=schedule.template,
        labels=schedule.labels,
        result=Result.PENDING if key and schedule.channel == PERSON else None,
    )
    return Upcoming(record=record, send_at=schedules.planned_time(schedule))
