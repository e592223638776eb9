"""Fires planned instants, for the beat and by hand: publish, await the confirm, then advance.

If the process is killed before it advances, the instant is published again under the same id and
delivered once. A firing with many recipients only begins here: its instant is marked as running,
and ``notify schedule fire`` runs the batch in a process of its own.
"""

import logging
from collections.abc import Container, Iterator, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from itertools import takewhile
from typing import Final

from notify.client import InternalClient
from notify.core.labels import REPLANNED_LABEL
from notify.core.notification import Notification
from notify.core.time.local_time import Lateness
from notify.core.time.times import EPOCH
from notify.errors import ConfigError, InvalidNotification, NotifyError, Unavailable, Unconfirmed
from notify.runtime.telemetry.logs import event, safe_traceback
from notify.schedules.begun import reached_until
from notify.schedules.editing import addressee
from notify.schedules.failed.failures import without_directories
from notify.schedules.failed.giving_up import after_invalid, after_passing
from notify.schedules.planning import FiringPlan
from notify.schedules.schedule import Schedule, batch_name, notification
from notify.schedules.storage.entry import ENDED, QUARANTINED, Entry, Occurrence, Position
from notify.schedules.store import Schedules

log = logging.getLogger("notify.schedules.firing")

RETRY_AFTER: Final = 5.0
AWAITING_RESTORE: Final = "Redis has lost data, and is not restored yet; run: notify recover --yes"
# After so many seconds, a failed ``send_at`` that has no record yet is judged again.
_AWAITING_RECORD: Final = 3600.0
# Errors in these fields can pass without an edit, such as a file that is not there yet.
_RECOVERABLE: Final = ("template", "attachments", "expires_at")


@dataclass(kw_only=True, slots=True)
class Firing:
    """The instants that one schedule has to fire now, and the result.

    ``done`` has the confirmed ones by planned instant. ``error`` says why the others failed, and
    ``invalid`` that trying again cannot help.
    """

    entry: Entry
    schedule: Schedule
    plan: FiringPlan
    done: dict[datetime, Occurrence] = field(default_factory=dict)
    error: str = ""
    error_source: str = ""
    invalid: bool = False
    is_extra: bool = False
    """Whether it is fired by hand, in addition to the plan."""
    uncovered_until: datetime = EPOCH
    """What was due by then may have been fired before a restore."""

    @property
    def is_complete(self) -> bool:
        return bool(self.error) or len(self.done) == len(self.plan.fire)

    def fail(self, error: Exception) -> None:
        """Marks this firing as failed; other schedules are not affected."""
        self.error_source = type(error).__name__
        if isinstance(error, NotifyError):
            # Of a template with many problems the first will do.
            self.error = str(error).partition("\n")[0]
            if isinstance(error, ConfigError):
                self.error = without_directories(self.error)
            if isinstance(error, InvalidNotification):
                self.error_source = error.field
                self.invalid = not error.field.startswith(_RECOVERABLE)
        else:
            log.error("cannot be fired", extra=event(error=safe_traceback(error)))
            self.error, self.invalid = f"cannot be fired: {type(error).__name__}", True

    def advanced(self, entry: Entry, now: datetime) -> Entry:
        """Returns the entry moved past the instants that were fired, passed over or given up.

        An instant that failed is retried in a few seconds, for as long as the misfire policy
        allows. An invalid schedule is quarantined. A one-off schedule is removed once it has fired.
        """
        schedule, plan = entry.schedule or self.schedule, self.plan
        fired = [*takewhile(self.done.__contains__, plan.fire)]
        left = plan.fire[len(fired) :]
        position = _without_failed_batches(entry.position, schedule, now)
        position = after_passing(position, schedule, plan, now)
        if fired:
            position = position.with_begun(self.schedule, map(self.done.__getitem__, fired))
            position = replace(
                position if self.is_extra else position.past(schedule, fired[-1]),
                runs=position.runs + len(fired),
                error="",
                running=(*position.running, *(fired if schedule.for_many else ())),
                history=(*map(self.done.__getitem__, reversed(fired)), *position.history),
                failures=tuple(each for each in position.failures if each.count),
            )
        if left:
            position = replace(
                position,
                error=self.error,
                error_source=self.error_source,
                recoverable=not self.invalid,
                tried=left[-1],
            )
        if left and self.invalid and not schedule.for_many:
            position = after_invalid(position, schedule, left[0], now)
        if schedule.origin == "once" and position.failures and not fired:
            # It stays as it was accepted, until its record replaces it.
            failure = replace(position.failures[-1], count=1)
            waiting = replace(entry.position, failures=(failure,))
            return replace(entry, position=waiting, score=now.timestamp() + _AWAITING_RECORD)
        new = entry.evolve(schedule, position)
        if left:
            return replace(
                new, score=QUARANTINED if self.invalid else now.timestamp() + RETRY_AFTER
            )
        if plan.next_due and new.state == "active" and not position.running:
            # A late instant may have to wait for the end of quiet hours.
            new = replace(new, score=plan.next_due.timestamp())
        return remove_if_spent(new) if fired else new

    def advanced_after_edit(self, entry: Entry, now: datetime) -> Entry | None:
        """Like ``advanced``, for an entry that was written while the firing was published.

        An edit has kept its instants as pending. Returns None if another beat has advanced it.
        """
        own, edited = self.schedule, entry.schedule
        if edited is None or own.at or own.for_many or addressee(edited) != addressee(own):
            return None
        is_advanced = any(each.planned >= self.plan.fire[0] for each in entry.position.history)
        if is_advanced or entry.state == "quarantined":
            return None
        return entry.evolve(edited, self.advanced(replace(entry, schedule=own), now).position)


def _without_failed_batches(position: Position, schedule: Schedule, now: datetime) -> Position:
    """Gives up the batches that could not begin until it was too late."""
    if not position.running:
        return position
    failing = {each.planned for each in position.history if each.error}
    grace = timedelta(seconds=schedule.misfire.grace)
    running = (e for e in position.running if e not in failing or now <= schedule.due(e) + grace)
    return replace(position, running=tuple(running), recoverable=True)


def remove_if_spent(entry: Entry) -> Entry:
    """Drops the score of a one-off schedule that has ended, so that writing removes it."""
    once = entry.schedule is not None and entry.schedule.at is not None
    return replace(entry, score=None) if once and entry.score == ENDED else entry


def publish(
    firings: Sequence[Firing],
    client: InternalClient,
    schedules: Schedules,
    moved: Container[str] = (),
) -> None:
    """Publishes the notifications of all firings, and records the result in each firing.

    The ids in ``moved`` go to the bulk queues. Raises ``Unavailable`` or ``Unconfirmed`` if
    RabbitMQ does not answer.
    """
    waiting: dict[str, tuple[Firing, datetime]] = {}
    outages: list[NotifyError] = []
    templates = schedules.templates

    def notifications() -> Iterator[Notification]:
        for firing in firings:
            for planned in firing.plan.fire:
                if outages:
                    # All the others would wait as long for the same answer.
                    return
                if firing.schedule.for_many:
                    id, now = batch_name(firing.schedule.name, planned), datetime.now(UTC)
                    firing.done[planned] = Occurrence(planned=planned, at=now, id=id)
                    continue
                try:
                    built = notification(firing.schedule, planned, templates, schedules.settings)
                except Exception as error:
                    firing.fail(error)
                    break
                if firing.schedule.origin == "once":
                    # A cancellation covers it if it was stored before that.
                    built = built.evolve(created_at=firing.entry.position.watermark)
                if firing.schedule.spans_zones:
                    built = _for_subscribers_at_edit(built, firing, planned)
                if lateness := _lateness(firing, planned):
                    built = built.evolve(late=lateness.to_dict())
                waiting[built.id] = firing, planned
                yield built

    for sent in client.send_many(notifications(), moved=moved):
        firing, planned = waiting.pop(sent.id)
        if sent.error is None:
            now = datetime.now(UTC)
            firing.done[planned] = Occurrence(planned=planned, at=now, id=sent.id)
        elif isinstance(sent.error, (Unavailable, Unconfirmed)):
            outages.append(sent.error)
        else:
            firing.fail(sent.error)
    if outages:
        raise outages[0]


def _lateness(firing: Firing, planned: datetime) -> Lateness | None:
    """Says which zones an occurrence leaves out, because it is late or replaces a stopped one."""
    schedule, position, excused = firing.schedule, firing.entry.position, None
    if schedule.spans_zones and not firing.is_extra:
        excused = reached_until(planned, position.begun or (), schedule)
    if excused and planned in position.pending(schedule):  # Nothing was planned until the edit.
        excused = max(excused, position.watermark)
    if before := max(filter(None, (firing.plan.late.get(planned), excused)), default=None):
        return Lateness(before, schedule.due(planned) <= firing.uncovered_until, excused)
    return None


def _for_subscribers_at_edit(
    built: Notification, firing: Firing, planned: datetime
) -> Notification:
    """Sends an occurrence that an edit has kept to those who had subscribed by the edit.

    After a fixed zone, its time in the first zone can be a day before anybody expected it.
    """
    position = firing.entry.position
    if not (built.via and planned in position.pending(firing.schedule)):
        return built
    via = replace(built.origin, due=position.watermark).to_dict()
    labels = dict(built.labels)
    if reached_until(planned, position.begun or (), firing.schedule):
        # The cancellation of a pause covers whatever was planned before it.
        labels[REPLANNED_LABEL] = position.watermark.astimezone(UTC).isoformat()
    return built.evolve(via=via, labels=labels).for_request(built.request_hash)


def end_batch(schedules: Schedules, name: str, planned: datetime, error: str = "") -> None:
    """Records that a firing's batch has ended or is paused. With ``error`` the batch could not
    start, and the beat retries it for as long as the misfire policy allows."""

    def change(entry: Entry) -> Entry | None:
        schedule, position = entry.schedule, entry.position
        if schedule is None or planned not in position.running:
            return None
        running = tuple(each for each in position.running if error or each != planned)
        history = tuple(
            replace(each, error=error) if each.planned == planned else each
            for each in position.history
        )
        position = replace(position, error=error, running=running, history=history)
        return remove_if_spent(entry.evolve(schedule, position))

    schedules.update(name, change)
