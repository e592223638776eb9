"""``Schedules``: adds, edits, pauses and removes schedules, for programs and commands.

An entry's watermark says up to which instant the plan is dealt with. Adding or resuming a schedule
sets it to now, so nothing of the past fires. ``editing`` decides what an edit keeps.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from typing import Any

from notify.config import Settings
from notify.config.zonenames import zone as named_zone
from notify.core.directory.person import person_key
from notify.core.lifecycle.logged_send_at import RequestIdentity, lost_send_time
from notify.core.notification import Notification
from notify.core.outcomes import Reason
from notify.core.time.clock import site_now
from notify.core.time.local_time import instant_in
from notify.core.workflows.runs import PERSON
from notify.errors import (
    ConfigError,
    IdReused,
    InvalidInput,
    InvalidNotification,
    InvalidSchedule,
    LedgerUnavailable,
    NotFound,
    UsageError,
)
from notify.intake import SendRequest
from notify.schedules import once
from notify.schedules.editing import after_edit
from notify.schedules.ending import without_cancelled
from notify.schedules.lost import IN_USE, WAS_CANCELLED, put_again
from notify.schedules.publishing import prepare_accepted
from notify.schedules.recurrence import RULES, TICK
from notify.schedules.schedule import AUDIENCE, Schedule, notification, occurrence_id, read_schedule
from notify.schedules.storage.entry import Entry, Position, new_entry
from notify.schedules.storage.entry_store import EntryStore, chunks
from notify.schedules.storage.send_at_log import is_send_at
from notify.schedules.storage.stops import StopEvent
from notify.schedules.timing_limits import check_timing
from notify.schedules.waiting import waiting_occurrences
from notify.stores.directory.people import PersonStore
from notify.stores.ledger import Cancellation
from notify.stores.ledger.admissions import admission_keys
from notify.stores.ledger.cancellations import ID, SCHEDULE
from notify.stores.redis.connection import Command
from notify.stores.redis.durability import check_can_keep
from notify.stores.template_versions import TemplateVersions


class Schedules(EntryStore):
    """Writes schedules; a beat fires them. One per process is enough.

    For example:

        with Schedules(load_settings()) as schedules:
            schedules.send_at(notification, datetime(2027, 3, 1, 9, tzinfo=UTC))
            schedules.add("standup", {"cron": "0 9 * * 1-5", "zone": "Europe/Berlin", ...})

    Methods raise ``InvalidInput`` naming the key, ``NotFound``, and ``LedgerUnavailable``.
    """

    def __init__(self, settings: Settings) -> None:
        super().__init__(settings)
        self.versions = TemplateVersions(self._shared, prefix=settings.redis.prefix)

    def add(self, name: str, values: Mapping[str, Any]) -> Schedule:
        """Stores a new schedule. ``values`` is like a table in ``config/schedules/*.toml``."""
        check_timing(values)
        schedule = read_schedule(self.settings, self.templates, name, values)
        self._check_audience(schedule)
        if not all(self.put([schedule])):
            raise InvalidInput(f"there is a schedule {name!r}; remove it first", field="name")
        return schedule

    def send_at(self, notification: Notification, at: datetime, *, zone: str | None = None) -> str:
        """Schedules one notification, and returns its id once Redis has stored it durably.

        Repeating the call with the same id, time and content changes nothing; another time or
        content raises ``InvalidInput``, and so does a cancelled id. A time in the last five minutes
        means now. An earlier one is refused, and so are a time without an offset and attached
        files. Attached content is stored in Redis, and counts towards ``send.max_bytes``.

        With a ``zone``, the time needs no offset. For a run, "person" stands for the person's zone.
        """
        if notification.mime is not None:
            raise InvalidNotification("mime", "a finished email cannot be scheduled")
        timing = {"send_at": at} if zone is None else once.read_timing(at, zone, "at")
        request = SendRequest(
            channel=notification.channel, recipient=notification.recipient, **timing
        )
        values = once.once_values(request, notification)
        if notification.template_files and notification.template_version:
            self.versions.keep(notification.template_version, notification.template_files)
        schedule = self.add_once(notification.id, values, once.requested_expiry(notification))
        return schedule.name

    def add_once(
        self, id: str, values: Mapping[str, Any], expires_at: datetime | None = None
    ) -> Schedule:
        """Like ``send_at``, from a schedule's ``values``. A template is rendered now."""
        # One ``now`` serves throughout, so an instant that passes during this call still fires.
        now = site_now()
        schedule = self.as_first_planned(id, partial(self.read_once, id, values, expires_at), now)
        self.put_once(schedule, now)
        self.wait_for_disk()
        return schedule

    def read_once(
        self, id: str, values: Mapping[str, Any], expires_at: datetime | None, now: datetime
    ) -> Schedule:
        """Makes the checks of ``add_once``, without Redis."""
        return once.read_once(self.settings, self.templates, id, values, expires_at, now)

    def plan_once(self, request: SendRequest, built: Notification, now: datetime) -> Schedule:
        """``read_once`` for a request with ``send_at``, and the notification built from it."""
        values = once.once_values(request, built)
        schedule = self.read_once(built.id, values, once.requested_expiry(built), now)
        return schedule.evolve(trace=built.trace) if built.trace else schedule

    def as_first_planned(
        self, id: str, plan: Callable[[datetime], Schedule], now: datetime
    ) -> Schedule:
        """Returns ``plan(now)``. A lost ``send_at`` that is overdue is planned as it was when it
        was first accepted. A valid time in the future costs no round trip."""
        try:
            schedule = plan(now)
        except InvalidSchedule:
            with suppress(LedgerUnavailable):
                if accepted_at := self._lost_since(id):
                    return plan(accepted_at)
            raise
        if schedule.at and schedule.at <= now + TICK:
            with suppress(LedgerUnavailable):
                if accepted_at := self._lost_since(id):
                    return plan(accepted_at)
        return schedule

    def plan_lost(self, request: SendRequest | None, built: Notification) -> Schedule | None:
        """Plans the repeat of a lost ``send_at`` as it was first planned; None for any other id.

        Without a ``request``, the repeat has no time, which raises ``IdReused``.
        """
        if not (accepted_at := self._lost_since(built.id)):
            return None
        if request is None:
            raise IdReused("id: is in use, for another time")
        return self.plan_once(request, built, accepted_at)

    def _lost_since(self, id: str) -> datetime | None:
        """When a ``send_at`` was accepted, if Redis has lost it while it was waiting."""
        record = self.ledger.record(id)
        if record and record.is_lost and lost_send_time(record.attempts):
            return datetime.fromisoformat(record.first_queued)
        return None

    def _identity(self, schedule: Schedule) -> RequestIdentity:
        """Returns a ``send_at``'s time, and the hashes that a worker would see."""
        assert schedule.at is not None
        try:
            built = notification(schedule, schedule.at, self.templates)
            prepared = prepare_accepted(built, self.settings)
        except (InvalidNotification, ConfigError):  # Its template has just been changed.
            return RequestIdentity(at=schedule.at)
        return RequestIdentity(
            at=schedule.at, content_hash=prepared.content_hash, request_hash=built.request_hash
        )

    def put_once(self, schedule: Schedule, now: datetime) -> None:
        """Stores what ``read_once`` returned. It is safe only after ``wait_for_disk``."""
        if error := self.put_all_once([(schedule, now)])[0]:
            raise error

    def put_all_once(self, planned: Sequence[tuple[Schedule, datetime]]) -> list[IdReused | None]:
        """Like ``put_once`` for each schedule and its time of acceptance, in a few round trips."""
        check_can_keep(self._shared, self.settings.redis)
        schedules = [each for each, _ in planned]
        records = self.ledger.records([each.name for each in schedules])
        runs = (each for each in schedules if each.channel == PERSON)
        for name, version in {(e.template or "", e.rendered.version) for e in runs if e.rendered}:
            self._keep_workflow(name, version)
        errors: list[IdReused | None] = [None] * len(planned)
        new, requests, refused = dict[int, Entry](), dict[str, RequestIdentity](), list[int]()
        for number, zoned in enumerate(self.in_persons_zones(schedules)):
            (schedule, now), record = planned[number], records.get(zoned.name)
            if record and record.step and record.step.reason == Reason.CANCELLED:
                errors[number] = IdReused(WAS_CANCELLED)
            # An erasure deletes the history.
            elif (
                record
                and record.is_lost
                and (lost_send_time(record.attempts) or not record.attempts)
            ):
                try:
                    put_again(self, zoned, self._identity(schedule), record)
                except IdReused as error:  # Another repeat may just have stored it.
                    errors[number] = error
                    refused.append(number)
            else:
                new[number] = new_entry(zoned, Position(watermark=now))
                requests.setdefault(zoned.name, self._identity(schedule))
        written = self.write(new.values(), replicated=True, event="started", requests=requests)
        refused += (number for number, was_free in zip(new, written, strict=True) if not was_free)
        entries = self.read([schedules[each].name for each in refused])
        for number, entry in zip(refused, entries, strict=True):
            stored, offset = entry.schedule, entry.position.offset
            if stored and once.is_repeat(stored, *planned[number], offset):
                errors[number] = None
            # Without an entry, the one that took its name has just been fired or cancelled.
            elif entry.score is not None or entry.meta:
                errors[number] = errors[number] or IdReused(IN_USE)
        return errors

    def end_if_cancelled(self, ids: Sequence[str]) -> None:
        """Ends the waiting ``send_at``s among these that a cancellation covers."""
        without_cancelled(self, [each for each in self.read(ids) if each.state == "active"])

    def reopen_lost(self, entries: Iterable[Entry]) -> None:
        """Takes back the loss of the ``send_at``s among the entries that a copy has restored."""
        for chunk in chunks(each.name for each in entries if is_send_at(each)):
            for record in self.ledger.records(chunk).values():
                if record.is_lost and lost_send_time(record.attempts):
                    self.ledger.reopen_lost(record.id)

    def scheduled(self, id: str) -> dict[str, Any] | None:
        """Returns the status of a ``send_at`` notification, or None if it is not waiting.

        Its ``state`` is "scheduled", "paused", "quarantined" or "missed".
        """
        return self.statuses(self.read([id])).get(id)

    def statuses(self, entries: Sequence[Entry]) -> dict[str, dict[str, Any]]:
        """Like ``scheduled``, by id, for entries that were read. At most one round trip."""
        waiting = [
            (each, each.schedule)
            for each in entries
            if each.schedule and each.schedule.origin == "once" and each.state != "cancelled"
        ]
        times, found = self._planned_times([schedule for _, schedule in waiting]), {}
        for entry, schedule in waiting:
            history = entry.position.history
            found[entry.name] = {
                "state": {"active": "scheduled", "ended": "missed"}.get(entry.state, entry.state),
                "at": times[schedule.name],
                "problem": entry.error or (history[0].error if history else ""),
            }
        return found

    def planned_time(self, schedule: Schedule) -> datetime | None:
        """When a ``send_at`` is sent; one in the person's zone, by the zone that they have now."""
        return self._planned_times([schedule])[schedule.name]

    def _planned_times(self, schedules: Sequence[Schedule]) -> dict[str, datetime | None]:
        times = {each.name: each.at for each in schedules}
        local = [
            (each, each.local_time, person_key(each.recipient))
            for each in schedules
            if each.local_time is not None and each.recipient is not None and not each.broadcast
        ]
        if local:
            store = PersonStore(self._shared, prefix=self.settings.redis.prefix)
            people = store.get_many(key for *_, key in local)
            for each, local_time, key in local:
                zone = people[key].overlaid(each.to).zone
                times[each.name] = instant_in(local_time, named_zone(zone) if zone else UTC)
        return times

    def in_persons_zones(self, schedules: Sequence[Schedule]) -> list[Schedule]:
        """Gives those that follow one person the zone which that person has now, or UTC."""
        keys = {
            n: person_key(each.recipient or "")
            for n, each in enumerate(schedules)
            if each.follows_one_person
        }
        store = PersonStore(self._shared, prefix=self.settings.redis.prefix)
        people, found = store.get_many(keys.values()), [*schedules]
        for n, key in keys.items():
            try:
                named_zone(zone := people[key].overlaid(found[n].to).zone or "UTC")
            except ValueError:  # Only a host with newer rules knows this zone.
                zone = found[n].person_zone or "UTC"
            if zone != found[n].person_zone:
                found[n] = found[n].evolve(person_zone=zone)
        return found

    def rezoned(self, entries: Sequence[Entry]) -> list[Entry]:
        """Applies ``in_persons_zones`` to entries, and leaves their scores as they are."""
        zoned = iter(self.in_persons_zones([each.schedule for each in entries if each.schedule]))
        return [replace(each, schedule=next(zoned)) if each.schedule else each for each in entries]

    def cancel(self, id: str) -> None:
        """Removes a ``send_at`` notification before it is due, which frees its id."""
        stored = self.get(id).schedule
        if stored is not None and stored.origin != "once":
            raise NotFound(f"{id}: is not a scheduled notification")
        self.remove(id)

    def edit(
        self, name: str, changes: Mapping[str, Any], clear: Iterable[str] = ()
    ) -> tuple[Schedule, Schedule]:
        """Sets the keys in ``changes`` and removes those in ``clear``; returns the old and the new
        schedule. Pending occurrences that it still plans fire with the new content."""
        cleared = [*clear]

        def change(old: Schedule, may_end: bool) -> Schedule:
            check_timing(changes, old)
            values = old.to_dict()
            for alternatives in (RULES, AUDIENCE):
                if not changes.keys().isdisjoint(alternatives):
                    values = {
                        key: value for key, value in values.items() if key not in alternatives
                    }
            for key in cleared:
                if values.pop(key, None) is None:
                    raise UsageError(f"there is no {key} to remove")
            if old.every_days and (start := old.bounds[0]) and "start" in values:
                if "every_days" not in values | dict(changes):
                    values.pop("time", None)
                elif "zone" in changes:
                    # The days are counted from the same date in the new zone.
                    values["start"] = start.astimezone(old.tz).date()
            for key in once.outdated_by_edit(old, {*changes, *cleared}, self.templates):
                values.pop(key, None)
            new, misfire = dict(changes), changes.get("misfire")
            if isinstance(misfire, Mapping) and "policy" not in misfire:
                new["misfire"] = values.get("misfire", {}) | misfire
            edited = read_schedule(
                self.settings, self.templates, name, values | new, may_end=may_end
            )
            if edited.audience != old.audience:
                self._check_audience(edited)
            return once.rendered(edited, self.templates)

        return self._edit(name, change)

    def pause(self, name: str) -> None:
        """Stops a schedule from firing, even if it is already due, and cancels the occurrences
        that wait in a queue, for a retry or for the end of quiet hours."""
        self._edit(name, lambda old, _: old.evolve(paused=True))
        entry = self.get(name)
        waiting, history = (
            waiting_occurrences(entry, self.ledger, self.settings),
            entry.position.history,
        )
        # Cancelling the whole schedule would also keep replays from sending its dead letters.
        if waiting and entry.position.runs > len(history) and waiting[-1] == history[-1].id:
            self._cancel(SCHEDULE, name)  # Older ones may wait too.
        for id in waiting:
            self._cancel(ID, id)

    def resume(self, name: str) -> None:
        """Reactivates a paused or quarantined schedule. Missed occurrences do not fire, but a
        paused single notification whose time has passed is sent now, unless it has expired."""

        def change(old: Schedule, _: bool) -> Schedule:
            if old.paused and self.get(name).is_spent:  # A new time would send it to all again.
                raise InvalidInput(f"{name} has already fired, so there is nothing to resume")
            return once.resumed(old, site_now())

        self._edit(name, change, anew=True)

    def remove(self, name: str) -> None:
        """Removes a schedule. Notifications that it has already published are still sent, except
        for a topic's runs that wait for their people's zones."""
        if name.startswith(":"):  # These are the store's own keys, such as the sorted set.
            raise _not_found(name)
        note: tuple[str, ...] = admission_keys(self.settings.redis.prefix, name)
        if self.ledger.partitions.cluster:
            # The note goes first: without its schedule, it would pass a repeat off as stored.
            self._shared.execute(stored := Command[int]("EXISTS", self.prefix + name))
            if stored.reply:
                self.ledger.forget_admission(name)
            note = ()
        entry = self.read([name])[0]
        watermark = entry.position.watermark if entry.schedule else site_now()
        self._cancel_held_runs(entry)
        if not self._delete(entry, watermark, note):
            raise _not_found(name)

    def get(self, name: str) -> Entry:
        """Returns a schedule with its current state."""
        entry = self.read([name])[0]
        if entry.score is None and not entry.meta:
            raise _not_found(name)
        return entry

    def put(self, schedules: Iterable[Schedule], now: datetime | None = None) -> list[bool]:
        """Stores new schedules, which fire only after ``now``; returns whether each name was
        free."""
        position = Position(watermark=now or site_now())
        zoned = (each for chunk in chunks(schedules) for each in self.in_persons_zones(chunk))
        return self.write(
            (new_entry(each, position) for each in zoned), replicated=True, event="started"
        )

    def replace(self, entry: Entry, new: Schedule, *, anew: bool = False) -> bool:
        """Replaces an entry's schedule; returns False if the entry has changed since it was read.
        ``anew`` drops the instants that are already due."""
        old = self.rezoned([entry])[0].schedule
        (new,) = self.in_persons_zones([new])
        position = after_edit(entry.position, old, new, site_now(), anew=anew)
        event: StopEvent | None = None
        if old is None or old.paused != new.paused:
            event = "paused" if new.paused else "started"
        if event == "paused":
            self._cancel_held_runs(entry)
        else:
            self.cancel_ruled_out(entry, new)
        return self.write([entry.evolve(new, position)], replicated=True, event=event)[0]

    def cancel_ruled_out(self, entry: Entry, new: Schedule) -> None:
        """Cancels the entry's occurrences that have begun, and that only ``new`` rules out."""
        for each in entry.begun(site_now()):
            if entry.schedule and each.is_ruled_out(new) and not each.is_ruled_out(entry.schedule):
                self._cancel(ID, occurrence_id(entry.name, each.planned))

    def _cancel_held_runs(self, entry: Entry) -> None:
        """Cancels a topic's runs that were published up to a day before their local times."""
        # A beat may have published one that the entry does not have yet.
        may_fire = entry.schedule and entry.schedule.spans_zones and entry.state != "ended"
        if may_fire or entry.begun(site_now()):
            self._cancel(SCHEDULE, entry.name)

    def _cancel(self, kind: str, value: str) -> None:
        now = self.ledger.now().astimezone(UTC)
        cancellation = Cancellation(kind=kind, value=value, before=now)
        self.ledger.cancel(cancellation.with_expiry(self.settings.retentions()))

    def _keep_workflow(self, name: str, version: str | None) -> None:
        """Stores the files that a run was checked against, which may change before it is due."""
        with suppress(ConfigError, InvalidNotification):
            template = self.templates.get(name)
            if template.version == version:
                self.versions.keep(template.version, template.packed)

    def _check_audience(self, schedule: Schedule) -> None:
        if schedule.for_many:
            # Imported late: batches bring in the archive's database, which a beat does not need.
            from notify.schedules.audience import check_audience

            check_audience(schedule, self.settings)

    def _edit(
        self, name: str, change: Callable[[Schedule, bool], Schedule], *, anew: bool = False
    ) -> tuple[Schedule, Schedule]:
        """``change`` is also told whether the result may lack a future occurrence."""
        while True:
            entry = self.get(name)
            if entry.schedule is None:
                raise InvalidInput(f"{name}: cannot be read: {entry.problem}")
            if entry.state == "cancelled":
                raise InvalidInput(f"{name}: is cancelled; notify cancel --list shows what to lift")
            may_end = entry.has_waiting(site_now())
            new = change(entry.schedule, may_end)
            (new,) = self.in_persons_zones([new])
            if not (new.paused or (may_end and not new.at) or new.next_after(site_now())):
                raise InvalidInput(f"{name}: nothing would ever be fired")
            # Resuming an active schedule must not drop an occurrence that is pending.
            if self.replace(entry, new, anew=anew and entry.state != "active"):
                return entry.schedule, new


def _not_found(name: str) -> NotFound:
    return NotFound(f"there is no schedule {name!r}")
