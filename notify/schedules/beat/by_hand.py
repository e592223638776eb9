"""``notify schedule fire``: fires an occurrence in place of the beat, or sends a failed one."""

from datetime import UTC, datetime, timedelta
from typing import Final

from notify.client import InternalClient
from notify.errors import LedgerUnavailable, NotFound, UsageError
from notify.schedules.beat.firing import AWAITING_RESTORE, Firing, publish
from notify.schedules.planning import FiringPlan
from notify.schedules.recurrence import TICK
from notify.schedules.schedule import Schedule, batch_name
from notify.schedules.storage.entry import Entry, Occurrence, Position
from notify.schedules.store import Schedules

# The clock of whoever asks for a firing may be this far ahead.
_CLOCK_TOLERANCE: Final = timedelta(seconds=60)


def fire_now(
    schedules: Schedules,
    client: InternalClient,
    name: str,
    planned: datetime | None = None,
    *,
    early: bool = False,
    unknown: bool = False,
    by: str = "",
) -> tuple[Schedule, Occurrence, bool]:
    """Fires a ``planned`` instant in place of the beat or, without one, an extra occurrence now.

    Returns the schedule, the occurrence, and whether it had been fired before. If a beat fires the
    same instant, both publish one id. A batch is only marked as running. Raises ``NotFound`` for an
    instant that is over, ``UsageError`` for one that is not planned, and what publishing raises.
    """
    entry = schedules.get(name)
    schedules.notice_loss()
    if schedules.awaiting_restore([entry]):
        raise LedgerUnavailable(AWAITING_RESTORE)
    schedules.enforce_stops([entry], firing=True)
    (entry,), now = schedules.rezoned([schedules.get(name)]), datetime.now(UTC)
    schedule, position = entry.schedule, entry.position
    if schedule and planned and _may_have_failed(planned, schedule, position):
        # Imported late: it needs the archive's libraries.
        from notify.schedules.failed.refiring import fire_failed

        if result := fire_failed(schedules, client, entry, planned, by, unknown=unknown):
            return schedule, *result
    if schedule is None or entry.state == "quarantined":
        raise UsageError(f"{name}: is switched off: {entry.error}")
    if entry.state == "cancelled":
        raise NotFound(f"{name}: is cancelled")
    if planned is not None:
        if before := _fired_before(planned, schedule, entry):
            return schedule, before, True
        _check_planned(planned, schedule, entry)
        if planned > now + _CLOCK_TOLERANCE and not early:
            raise NotFound(f"{name}: that time is in the future; --early fires it now")
    elif schedule.origin == "once":
        raise UsageError(f"{name}: is sent once only; --planned and --early send it now")
    return schedule, _fire(schedules, client, entry, schedule, planned, now), False


def _fired_before(planned: datetime, schedule: Schedule, entry: Entry) -> Occurrence | None:
    """Returns the instant's occurrence, if it was published or its batch has begun."""
    for each in entry.position.history:
        if each.planned == planned and each.id and (schedule.for_many or not each.error):
            return each
    if planned in entry.position.running:
        return Occurrence(planned=planned, id=batch_name(entry.name, planned))
    return None


def _check_planned(planned: datetime, schedule: Schedule, entry: Entry) -> None:
    """Raises ``UsageError`` or ``NotFound``, unless the schedule is still to fire this instant."""
    name, following = entry.name, schedule.next_after(planned - TICK)
    if following != planned:
        nearest = filter(None, (schedule.last_before(planned), following))
        shown = " and ".join(f"{each:%Y-%m-%dT%H:%M:%SZ}" for each in nearest)
        raise UsageError(f"--planned: {name} plans nothing then; it plans {shown}")
    if schedule.paused:
        raise NotFound(f"{name}: is paused")
    if _is_past(planned, schedule, entry.position):
        raise NotFound(f"{name}: {planned:%Y-%m-%dT%H:%M:%SZ} was already fired or skipped")


def _fire(
    schedules: Schedules,
    client: InternalClient,
    entry: Entry,
    schedule: Schedule,
    planned: datetime | None,
    now: datetime,
) -> Occurrence:
    """Publishes the planned or an extra occurrence, and then advances the schedule."""
    name, position = entry.name, entry.position
    # An extra occurrence must not take the id of a planned one, which is at a whole second.
    instant = planned or (now if now.microsecond else now + TICK)
    plan = FiringPlan(fire=(instant,), watermark=planned or position.watermark, next_due=None)
    # An extra occurrence is sent now, and waits for nobody's clock.
    sent = schedule.evolve(person_zone="UTC") if schedule.spans_zones and not planned else schedule
    firing = Firing(entry=entry, schedule=sent, plan=plan, is_extra=planned is None)
    publish([firing], client, schedules)
    if firing.error:
        raise UsageError(f"{name}: {firing.error}")

    def advance(entry: Entry) -> Entry | None:
        """Leaves the entry alone if a beat came first, or if the schedule was removed."""
        (entry,) = schedules.rezoned([entry])
        if not entry.schedule or (planned and _is_past(planned, entry.schedule, entry.position)):
            return None
        return firing.advanced(entry, now)

    schedules.update(name, advance)
    return firing.done[instant]


def _may_have_failed(planned: datetime, schedule: Schedule, position: Position) -> bool:
    if schedule.for_many or schedule.paused or not _is_past(planned, schedule, position):
        return False
    return not any(each.at for each in position.history if each.planned == planned)


def _is_past(planned: datetime, schedule: Schedule, position: Position) -> bool:
    return planned <= position.planned_until(schedule) and planned not in position.pending(schedule)
