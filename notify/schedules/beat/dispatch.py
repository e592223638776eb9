"""Fires a page of due entries for the beat, and logs and counts the results."""

import logging
from collections.abc import Container, Iterable, Iterator, Sequence
from dataclasses import replace
from datetime import datetime
from functools import cache, partial
from typing import Final

from notify.client import Sent
from notify.config import Settings
from notify.core.notification import Notification
from notify.core.time.times import EPOCH
from notify.errors import InvalidNotification, NotifyError, Unavailable, Unconfirmed
from notify.intake.fairness import Fairness, route_of, sender_name
from notify.runtime.telemetry.logs import event
from notify.runtime.telemetry.metrics import BeatMetrics, ProcessMetrics
from notify.schedules.applications import without_revoked
from notify.schedules.beat.batch_processes import BatchProcesses
from notify.schedules.beat.firing import RETRY_AFTER, Firing, publish
from notify.schedules.ending import without_cancelled
from notify.schedules.failed.giving_up import unresolved_error
from notify.schedules.failed.recording import record_failures
from notify.schedules.planning import Backlog
from notify.schedules.publishing import OccurrenceClient
from notify.schedules.schedule import occurrence_id
from notify.schedules.storage.entry import QUARANTINED, Entry
from notify.schedules.storage.entry_store import CHUNK
from notify.schedules.store import Schedules
from notify.stores import Stores
from notify.stores.broker.publisher import publish_outcome
from notify.templates import Templates

log = logging.getLogger("notify.schedules.dispatch")

# Counting so many instants that are passed over takes about as long as firing one.
_PASSED_PER_FIRING: Final = 25


class Dispatcher:
    """Has the beat's connections to RabbitMQ, and its batch processes."""

    def __init__(self, schedules: Schedules, metrics: BeatMetrics) -> None:
        self._schedules = schedules
        self._metrics = metrics
        self._client = CountedClient(schedules.settings, metrics)
        self._batches = BatchProcesses(schedules.settings)
        # These connect only at the first burst, to measure the queues and count what has moved.
        self._stores = Stores(schedules.settings, create_tables=False)
        self._fairness = Fairness(self._stores)

    def adopt(self, settings: Settings) -> None:
        """Takes the settings of a reload."""
        self._client.close()
        self._client = CountedClient(settings, self._metrics)
        self._stores.settings = settings

    def close(self) -> None:
        self._batches.close()
        self._client.close()
        self._stores.close()

    def fire(self, names: Sequence[str], now: datetime) -> None:
        """Fires these entries, as far as they are still due."""
        firings, broken, count = [], [], 0
        uncovered_until = cache(self._schedules.uncovered_until)
        for entry in self._may_fire(self._schedules.read(names), now):
            if entry.schedule is None:
                self._report_quarantine(entry.name, entry.problem)
                broken.append(replace(entry, score=QUARANTINED))
                continue
            uncovered = uncovered_until() if entry.schedule.is_step else EPOCH
            firing_plan = Backlog(entry.schedule, entry.position, now, uncovered).plan()
            firings.append(Firing(entry=entry, schedule=entry.schedule, plan=firing_plan))
            passed = firing_plan.missed + firing_plan.skipped
            count += len(firing_plan.fire) + passed // _PASSED_PER_FIRING
            if count >= CHUNK:
                # The remaining entries are still due in the next round.
                break
        self._schedules.write(broken)
        for firing in firings:
            if firing.plan.late:
                firing.uncovered_until = uncovered_until()
        self._fire(firings, now)

    def record(self, names: Sequence[str], now: datetime) -> None:
        """Writes the due records of these entries' failed occurrences."""
        record_failures(self._schedules, self._client, names, now)

    def _may_fire(self, entries: Sequence[Entry], now: datetime) -> list[Entry]:
        """Postpones the due entries that wait for a restore, and ends those that were stopped."""
        schedules, later = self._schedules, now.timestamp() + RETRY_AFTER
        # An entry may have been paused or removed since it was listed.
        entries = [each for each in entries if each.score is not None and each.score >= 0]
        waiting = schedules.awaiting_restore(entries)
        schedules.write(replace(each, score=later) for each in entries if each.name in waiting)
        others = [each for each in entries if each.name not in waiting]
        others = without_cancelled(schedules, schedules.enforce_stops(others, firing=True))
        return schedules.rezoned(without_revoked(schedules, others))

    def _to_move(self, firings: Sequence[Firing], templates: Templates) -> set[str]:
        """Returns the ids of applications' occurrences that go to the bulk queues."""
        route = cache(partial(route_of, templates=templates, settings=self._schedules.settings))
        ids, wanted = [], []
        for firing in firings if self._schedules.settings.api.fairness else ():
            schedule = firing.schedule
            is_movable = schedule.application and schedule.priority == "normal"
            if is_movable and schedule.channel in self._schedules.settings.channels:
                sender = sender_name(schedule.application, schedule.tenant)
                for planned in firing.plan.fire:
                    ids.append(occurrence_id(schedule.name, planned))
                    wanted.append(
                        (sender, route(schedule.channel, schedule.template, schedule.channels))
                    )
        return {ids[position] for position in self._fairness.to_move(wanted)}

    def _fire(self, firings: Sequence[Firing], now: datetime) -> None:
        """Publishes the firings and advances their entries. Raises ``Unavailable`` or
        ``Unconfirmed``, but only after the confirmed ones were advanced."""
        templates = self._schedules.templates
        moved = self._to_move(firings, templates)
        outage: NotifyError | None = None
        try:
            publish(firings, self._client, self._schedules, moved)
        except (Unavailable, Unconfirmed) as error:
            outage = error
        except Exception as error:
            if len(firings) > 1:
                # Fire them one by one, so that the culprit stops no other. Repeats have the same
                # ids.
                for firing in firings:
                    firing.done.clear()
                    self._fire([firing], now)
                return
            firings[0].fail(error)
        complete = [each for each in firings if each.is_complete]
        advanced = [each.advanced(each.entry, now) for each in complete]
        written = self._schedules.write(advanced)
        for firing, entry, done in zip(complete, advanced, written, strict=True):
            if done:
                self._report(firing, entry)
                self._batches.run(entry.name, entry.position.running)
            elif firing.done and not firing.error:
                self._schedules.update(entry.name, partial(firing.advanced_after_edit, now=now))
                # The edit did not know that these occurrences have begun.
                if entry.begun(now) and (edited := self._schedules.read([entry.name])[0].schedule):
                    self._schedules.cancel_ruled_out(entry, edited)
        if outage is not None:
            raise outage

    def _report(self, firing: Firing, advanced: Entry) -> None:
        """Logs and counts the result of a firing."""
        name, before = firing.entry.name, firing.entry.position
        for planned, occurrence in firing.done.items():
            late = (occurrence.at or planned) - firing.schedule.due(planned)
            self._metrics.lag_seconds.observe(max(0.0, late.total_seconds()))
            self._metrics.occurrences.labels("fired").inc()
            if log.isEnabledFor(logging.INFO):
                fields = event(schedule=name, planned=planned.isoformat(), id=occurrence.id)
                log.info("schedule fired", extra=fields)
        if firing.schedule.origin == "once" and before.failures:
            return  # It was counted when it first failed.
        cause = unresolved_error(before, firing.schedule)
        superseded = max(0, len(firing.plan.failed) - firing.plan.missed)
        given_up = {*before.running} - {*advanced.position.running}
        for result, count in (
            ("failed" if cause else "missed", firing.plan.missed),
            ("skipped", firing.plan.skipped - superseded),
            ("failed", len(given_up) + superseded),
        ):
            if count:
                self._metrics.occurrences.labels(result).inc(count)
                level = logging.INFO if result == "skipped" else logging.WARNING
                reason = before.error if result == "failed" else None
                fields = event(schedule=name, count=count, why=reason)
                log.log(level, "schedule %s", result, extra=fields)
        if firing.invalid:
            self._metrics.occurrences.labels("failed").inc()
            if firing.schedule.origin != "once":
                self._report_quarantine(name, firing.error)
        elif firing.error and (not cause or firing.error_source != before.error_source):
            log.warning(
                "schedule not fired, will try again", extra=event(schedule=name, why=firing.error)
            )

    def _report_quarantine(self, name: str, reason: str) -> None:
        self._metrics.quarantined.inc()
        log.error("schedule in quarantine", extra=event(schedule=name, why=reason))


class CountedClient(OccurrenceClient):
    """Counts publishes by RabbitMQ's answer. Invalid notifications never reach RabbitMQ."""

    def __init__(self, settings: Settings, metrics: ProcessMetrics) -> None:
        super().__init__(settings)
        self._metrics = metrics

    def send_many(
        self,
        notifications: Iterable[Notification],
        *,
        window: int = CHUNK,
        moved: Container[str] = (),
    ) -> Iterator[Sent]:
        for sent in super().send_many(notifications, window=window, moved=moved):
            if not isinstance(sent.error, InvalidNotification):
                self._metrics.publishes.labels(publish_outcome(sent.error)).inc()
            yield sent
