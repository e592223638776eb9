"""The recurring schedules that applications store over HTTP."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final

from pydantic import ValidationError

from notify.config import Settings
from notify.config.api_keys import ApiKey
from notify.core.storage.pages import Page
from notify.core.time.clock import site_now
from notify.errors import InvalidInput, InvalidNotification, InvalidSchedule, NotAllowed
from notify.intake import SendRequest
from notify.intake.permissions import authorize, authorize_sender
from notify.schedules.names import application_of, own_name, stored_name
from notify.schedules.publishing import prepare_accepted
from notify.schedules.recurrence import Recurrence
from notify.schedules.schedule import (
    REQUEST_FIELDS,
    Schedule,
    notification,
    read_schedule,
    request_values,
)
from notify.schedules.storage.entry import Entry, Position, new_entry
from notify.schedules.storage.entry_store import CHUNK
from notify.schedules.storage.recipient_index import application_key
from notify.schedules.store import Schedules
from notify.stores.ledger.cancellations import APPLICATION
from notify.templates import Templates

_SHORTEST_INTERVAL: Final = 60


def read_requested(
    schedules: Schedules,
    key: ApiKey,
    name: str,
    request: SendRequest,
    values: Mapping[str, Any],
    *,
    may_end: bool = False,
) -> Schedule:
    """Builds a checked schedule from what it sends, and the ``values`` of its timing and topic.

    Raises ``NotAllowed``, ``InvalidNotification`` and ``ConfigError``.
    """
    request = _authorized(request, key, schedules)
    given = {field: getattr(request, field) for field in REQUEST_FIELDS} | dict(values)
    given["attachments"] = [each.to_dict() for each in request.attachments]
    if request.broadcast:
        given |= {"recipient": None, "broadcast": None, "rate": key.rate}
    if request.template is not None:
        schedules.templates.get(request.template)  # A broken template is not the caller's mistake.
    try:
        schedule = read_schedule(
            schedules.settings,
            schedules.templates,
            stored_name(key.name, name),
            given,
            origin="api",
            now=site_now(),
            may_end=may_end,
        )
    except InvalidSchedule as error:
        raise error.for_request() from None
    if schedule.every and schedule.every < _SHORTEST_INTERVAL:
        raise InvalidNotification("every", "must be at least a minute")
    return schedule


def has_times(schedule: Schedule, values: Mapping[str, Any]) -> bool:
    """Whether a request's ``values`` repeat the schedule's recurrence. It plans no occurrence."""
    times = schedule.times()
    try:
        rule = Recurrence.model_validate({key: values[key] for key in values.keys() & times})
    except ValidationError:
        return False
    return all(getattr(rule, key) == value for key, value in times.items())


def authorize_stored(schedules: Schedules, key: ApiKey, schedule: Schedule) -> None:
    """Raises ``NotAllowed`` unless the key could have stored this schedule itself."""
    # A stored sender is used, even if it would be ignored in this key's own request.
    authorize_sender(schedule.sender, key)
    # The callback may be the default of another key of the same application.
    _authorized(SendRequest(**request_values(schedule) | {"callback": None}), key, schedules)


def _authorized(request: SendRequest, key: ApiKey, schedules: Schedules) -> SendRequest:
    if request.broadcast and "broadcast" not in key.scopes:
        raise NotAllowed("topic: the key needs the scope broadcast")
    return authorize(request, key, schedules.settings)


def store(schedules: Schedules, schedule: Schedule, before_change: Callable[[], None]) -> Entry:
    """Adds or replaces a schedule, and returns its entry. A paused one stays paused.

    ``before_change`` can refuse by raising. Raises ``InvalidInput`` at the application's limit.
    """
    index_key, limit = application_key(schedule.application), schedules.settings.api.max_schedules
    (schedule,) = schedules.in_persons_zones([schedule])
    has_ended = schedule.follows_one_person and schedule.next_after(site_now()) is None
    while True:
        entry = schedules.read([schedule.name])[0]
        if has_ended and not entry.has_waiting(site_now()):
            raise InvalidNotification("end", "leaves nothing that would fire in the person's zone")
        if entry.score is None and not entry.meta and not entry.definition:
            if schedules.by_recipient.count(index_key) >= limit:
                raise InvalidInput(
                    f"The application has reached its limit of {limit} schedules;"
                    " delete one, or ask an operator to raise api.max_schedules"
                )
            before_change()
            entry = new_entry(schedule, Position(watermark=site_now()))
            quota = index_key, limit
            if schedules.write([entry], replicated=True, event="started", quota=quota)[0]:
                return entry
            continue
        if not schedules.enforce_stops([entry]):  # A backup had brought it back.
            continue
        old = entry.schedule
        new = schedule.evolve(paused=bool(old and old.paused))
        if old and old.to_json() == new.to_json() and entry.state != "quarantined":
            return entry
        before_change()
        if schedules.replace(entry, new):
            return schedules.get(schedule.name)


def list_page(
    schedules: Schedules, application: str, limit: int, cursor: str | None
) -> Page[Entry, str]:
    """Returns an application's schedules in the order of their names, after the name ``cursor``."""
    after = stored_name(application, cursor or "")
    names = schedules.by_recipient.names(application_key(application), after, limit + 1)
    entries = [each for each in schedules.read(names[:limit]) if each.score is not None]
    return Page(entries, own_name(names[limit - 1]) if names[limit:] else None)


def list_current(
    schedules: Schedules, application: str, limit: int, cursor: str | None, state: str | None
) -> Page[Entry, str]:
    """Like ``list_page``, with ``as_stopped`` applied, and optionally only those in one ``state``.

    It reads at most ``CHUNK`` entries, so the page may be short.
    """
    entries, following = list_page(schedules, application, CHUNK if state else limit, cursor)
    found = [each for each in as_stopped(schedules, entries) if state in (None, each.state)]
    return Page(found[:limit], own_name(found[limit - 1].name) if found[limit:] else following)


def as_stopped(schedules: Schedules, entries: Sequence[Entry]) -> list[Entry]:
    """Returns entries as the beat will leave them: paused if their tenant is gone, for example."""
    stops = schedules.stops(entries)
    return [new for each in entries if (new := each.after(stops)[0]).score is not None]


def is_valid_again(schedule: Schedule, templates: Templates, settings: Settings) -> bool:
    """Whether a quarantined schedule is an application's, and could be sent now."""
    if not schedule.application:
        return False
    now = site_now()
    try:
        prepare_accepted(notification(schedule, now, templates), settings)
    except Exception:  # A bug can be the cause of a quarantine too, and must not stop the beat.
        return False
    return True


def pause_all(schedules: Schedules, application: str) -> None:
    """Pauses each of an application's schedules that could still fire."""
    cursor: str | None = ""
    while cursor is not None:
        entries, following = list_page(schedules, application, CHUNK, cursor)
        if _pause(schedules, entries):
            cursor = following


def without_revoked(schedules: Schedules, entries: Sequence[Entry]) -> list[Entry]:
    """Pauses the due entries that a revocation covers, and returns the others.

    The command pauses them too, but may have been interrupted, or not have reached them yet.
    """
    if revoked := revoked_names(schedules, entries):
        _pause(schedules, (each for each in entries if each.name in revoked))
    return [each for each in entries if each.name not in revoked]


def revoked_names(schedules: Schedules, entries: Sequence[Entry]) -> set[str]:
    """Names the entries whose watermarks precede a revocation of their application's key."""
    owners = {e.name: f"{APPLICATION} {own}" for e in entries if (own := application_of(e.name))}
    in_force = schedules.ledger.cancellations(*{*owners.values()}) if owners else {}
    revoked = set[str]()
    for entry in entries:
        cancellation = in_force.get(owners.get(entry.name, ""))
        before = cancellation.revoked_before if cancellation and entry.schedule else None
        if before and entry.position.watermark < before:
            revoked.add(entry.name)
    return revoked


def _pause(schedules: Schedules, entries: Iterable[Entry]) -> bool:
    """Returns False if one was left out because it has changed since it was read."""
    paused = (
        each.evolve(each.schedule.evolve(paused=True), each.position)
        for each in entries
        if each.schedule and each.state in ("active", "quarantined")
    )
    return all(schedules.write(paused, replicated=True, event="paused"))
