"""Decides what an edit, a pause or a resumption leaves of a schedule's position. Pure."""

from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime, time, timedelta
from itertools import islice
from typing import Final

from notify.config.cron import first_instant
from notify.config.zone_rules import offset_at
from notify.core.time.local_time import ALL_ZONES
from notify.schedules.begun import after_begun, is_daily, replacements, with_stops
from notify.schedules.failed.giving_up import after_passing
from notify.schedules.planning import MOST_COUNTED, MOST_EXAMINED, Backlog
from notify.schedules.recurrence import TICK
from notify.schedules.schedule import Schedule
from notify.schedules.storage.entry import Position
from notify.schedules.storage.recipient_index import recipient_key, recipient_keys

_MOST_RESCHEDULED: Final = 10


def after_edit(
    position: Position, old: Schedule | None, new: Schedule, now: datetime, *, anew: bool
) -> Position:
    """Returns the position for the ``new`` schedule. ``anew`` drops the pending occurrences.

    Unless only the content changes, the watermark moves to ``now``. So the new rules add nothing in
    the past, and no earlier erasure, removal or revocation covers the schedule.
    """
    edited = _carried_over(position, old, new, now, anew=anew)
    if old is None:
        return replace(edited, watermark=now)
    edited = _moved(edited, old, new, now, anew=anew)
    if new.origin == "once":
        return edited
    if not anew and (old.times(), old.paused) == (new.times(), new.paused):
        return edited
    if edited.begun:
        edited = _with_replacements(edited, old, new, now)
    # What was still to take a failed occurrence's place is judged again.
    pending = position.pending(old)
    settled = (
        e for e in position.rescheduled if e[1] <= position.watermark and e[1] not in pending
    )
    rescheduled = (*settled, *_rescheduled(edited, old, new))
    return replace(edited, rescheduled=rescheduled[-_MOST_RESCHEDULED:])


def _with_replacements(position: Position, old: Schedule, new: Schedule, now: datetime) -> Position:
    """Notes the begun occurrences that the edit stops, and plans what replaces stopped ones."""
    begun, kept = with_stops(position.begun or (), old, new, now), dict(position.kept)
    if new.spans_zones and not new.paused:
        kept |= {each.astimezone(new.tz): each for each in replacements(begun, old, new, now)}
    return replace(position, begun=begun, kept=tuple(kept.items()))


def _rescheduled(
    position: Position, old: Schedule, new: Schedule
) -> Iterator[tuple[datetime, datetime]]:
    """Yields the latest occurrence if it has failed, with the one that now follows on its date."""
    last = next((each for each in position.history if not each.is_extra), None)
    if last is None or last.at or new.paused or addressee(old) != addressee(new):
        return
    if is_daily(old) and is_daily(new) and (upcoming := position.upcoming(new)):
        local = last.planned.astimezone(UTC) + timedelta(seconds=position.offset or 0)
        if new.local(upcoming).date() == local.date():
            yield last.planned, upcoming


def _carried_over(
    position: Position, old: Schedule | None, new: Schedule, now: datetime, *, anew: bool
) -> Position:
    """Clears the error, and notes what has failed or begun under the old rules."""
    is_retimed = old is None or old.times() != new.times()
    was_invalid = bool(position.error) and not position.recoverable
    if old and (anew or is_retimed or new.paused or was_invalid):
        position = _with_failures(position, old, new, now)
    position = replace(position, error="")
    if new.at and new.zone and is_retimed:
        position = replace(position, offset=offset_at(new.at, new.tz))
    if old and (old.spans_zones or new.spans_zones):
        position = replace(position, begun=position.begun_under(old))
    return position


def _moved(
    position: Position, old: Schedule, new: Schedule, now: datetime, *, anew: bool
) -> Position:
    """Moves the watermark, unless only the content changes."""
    is_retimed = old.times() != new.times()
    anew = anew or old.paused != new.paused
    if new.origin == "once":  # Its watermark is the time of its acceptance.
        watermark = now if anew or is_retimed else position.watermark
        return replace(position, watermark=watermark, tried=None, failures=())
    if addressee(old) != addressee(new):
        # What has fired or failed was for somebody else.
        anew, position = True, replace(position, failures=(), offset=_offset(position, new))
    elif position.offset is None:
        position = replace(position, offset=_offset(position, old))
    anew = anew or recipient_keys(old) != recipient_keys(new)
    if not (anew or is_retimed or old.jitter != new.jitter):
        return position
    early = (e.planned for e in position.history if now < e.planned <= position.watermark)
    moved = replace(position, watermark=max([now, *filter(new.plans, early)]), kept=())
    if anew or new.paused:
        return replace(moved, tried=None)
    return _with_pending(moved, position, old, new, now)


def _with_pending(
    moved: Position, before: Position, old: Schedule, new: Schedule, now: datetime
) -> Position:
    """Keeps the occurrences that the watermark has passed, and that are still to be sent."""
    most = max(new.misfire.cap, MOST_COUNTED)
    if new.spans_zones and not old.spans_zones:
        coming = [*islice(_coming(before, old, new, now), most)]
        # A single one is sent at once where its time has passed. Several would arrive together.
        kept = ((e.astimezone(new.tz), e if coming[1:] else now) for e in coming)
        return replace(moved, kept=tuple(kept))
    backlog = Backlog(old, before, now)
    pending = (
        (planned.astimezone(old.tz), min(now, backlog.due(planned)))
        for planned in islice(backlog.instants(now + TICK), MOST_EXAMINED)
    )
    still_planned = (each for each in pending if replace(moved, kept=(each,)).pending(new))
    return replace(moved, kept=tuple(islice(still_planned, most)))


def _coming(position: Position, old: Schedule, new: Schedule, now: datetime) -> Iterator[datetime]:
    """Yields the occurrences that have passed in the first zone, but not in the old, fixed one.

    They are newest first, and only on dates for which the old rule still had an occurrence.
    """
    if (upcoming := position.upcoming(old)) is None:
        return
    since = after_begun(position.begun or (), new, now - 2 * ALL_ZONES)
    for planned in islice(new.backwards(now + TICK, since), MOST_EXAMINED):
        local = new.local(planned)
        instant = first_instant(local, old.tz)
        if instant <= now and not (instant >= upcoming and old.plans(instant)):
            continue
        midnight = first_instant(datetime.combine(local.date(), time()), old.tz)
        former = old.next_after(max(upcoming, midnight) - TICK)
        if former and old.local(former).date() == local.date():
            yield planned


def _with_failures(position: Position, old: Schedule, new: Schedule, now: datetime) -> Position:
    """Gives up what has failed before the edit, if no beat has. A longer grace still saves it."""
    if old.paused or old.for_many or old.origin == "once":
        return position
    judged = old.evolve(misfire=new.misfire, expires_after=new.expires_after)
    plan = Backlog(judged, position, now).plan()
    return after_passing(position, old, plan, now) if plan.failed else position


def addressee(schedule: Schedule) -> tuple[str | None, ...]:
    """Returns a value that is equal for schedules to the same recipient or topic, and tenant."""
    return recipient_key(schedule), schedule.topic, schedule.tenant


def _offset(position: Position, schedule: Schedule) -> int | None:
    """The offset of the schedule's zone at the position's latest occurrence."""
    return offset_at(position.history[0].planned, schedule.tz) if position.history else None
