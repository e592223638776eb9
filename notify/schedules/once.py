"""Notifications with ``send_at``, which are stored as one-off schedules named by their id.

The content is rendered when the notification is accepted, so a later edit of its template does not
affect it. Nothing here needs a server.
"""

from collections.abc import Collection, Mapping
from contextlib import suppress
from datetime import datetime, timedelta
from typing import Any, Final

from pydantic import ValidationError
from pydantic_core import from_json

from notify.config import Settings
from notify.config.types import describe_error
from notify.config.zone_rules import same_local_time
from notify.core.fields.provider_templates import PROVIDER_TEMPLATE_FIELDS
from notify.core.labels import (
    SECRET_LABEL,
    InternalLabels,
    as_secret,
    without_labels,
    without_template_category,
)
from notify.core.message import check_id
from notify.core.notification import Notification
from notify.core.text.exact_json import parse_json
from notify.core.time.local_time import (
    ALL_ZONES,
    FIRST_ZONE,
    PERSONS_ZONE,
    instant_in,
    read_local_time,
)
from notify.core.workflows.sequences import DEFAULT_GRACE
from notify.errors import (
    ConfigError,
    FieldProblem,
    InvalidInput,
    InvalidNotification,
    InvalidSchedule,
)
from notify.intake import SendRequest
from notify.intake.building import occurrence_variables
from notify.intake.request import JUST_PASSED, RENDERED
from notify.schedules.recurrence import TICK, Recurrence
from notify.schedules.schedule import (
    ON_TIME,
    REQUEST_FIELDS,
    Rendering,
    Schedule,
    notification,
    read_schedule,
)
from notify.templates import Templates
from notify.templates.folder import CONTENT_FIELDS

ORIGIN_FIELDS: Final = ("template", "variables", "language", "rendered")
"""The fields of a rendered schedule that only say where its content came from."""
# A time further ahead than this is taken for a mistake.
_MAX_AHEAD: Final = timedelta(days=5 * 366)
_RESUMED_IN: Final = timedelta(seconds=2)


def read_send_at(value: Any, zone: str | None, field: str = "send_at") -> datetime | None:
    """Resolves a time that has an offset, or is local to ``zone``.

    Raises ``InvalidNotification`` for ``field`` or for ``zone``.
    """
    if value is None:
        if zone is not None:
            raise InvalidNotification("zone", f"is for {field}")
        return None
    try:
        return Recurrence(at=value, zone=zone).at
    except ValidationError as error:
        item = error.errors()[0]
        raise InvalidNotification(
            "zone" if "zone" in item["loc"] else field, describe_error(item)
        ) from None


def read_timing(value: Any, zone: str | None, field: str = "send_at") -> dict[str, Any]:
    """Returns a request's ``TIMING``, where ``zone`` may also stand for the person's own."""
    if zone != PERSONS_ZONE or value is None:
        return {"send_at": read_send_at(value, zone, field), "zone": zone}
    local_time = read_local_time(value, field)
    return {"send_at": instant_in(local_time, FIRST_ZONE), "zone": None, "local_time": local_time}


def once_values(request: SendRequest, built: Notification) -> dict[str, Any]:
    """Returns the values of the schedule for a request and the notification built from it."""
    if any(each.content is None for each in built.attachments):
        problem = "a file cannot be scheduled, because it may change until then; attach its content"
        raise InvalidNotification("attachments", problem)
    values = {
        name: getattr(built if hasattr(built, name) else request, name) for name in REQUEST_FIELDS
    }
    # A repeat must equal the schedule that 0.7 or earlier has stored. The firing adds it.
    values["labels"] = without_template_category(built.labels)
    values["attachments"] = [each.to_dict() for each in built.attachments]
    if built.template is None or not request.language:
        values["language"] = None
    values["local_time"] = request.local_time or built.local_time
    if built.lifetime and not values["local_time"]:
        values["expires_after"] = built.lifetime.total_seconds()
    if InternalLabels(built.labels).sequence and request.send_at:
        # A late step is still wanted until it expires.
        grace = built.expires_at - request.send_at if built.expires_at else DEFAULT_GRACE
        values["misfire"] = {"grace": max(ON_TIME, grace.total_seconds())}
    return values | {"at": request.send_at, "rendered": _rendering(built, request)}


def requested_expiry(built: Notification) -> datetime | None:
    """Returns ``expires_at``, unless that is only its template's default."""
    return None if built.lifetime else built.expires_at


def read_once(
    settings: Settings,
    templates: Templates,
    id: str,
    values: Mapping[str, Any],
    expires_at: datetime | None,
    now: datetime,
) -> Schedule:
    """Builds, checks and renders a one-off schedule. Raises ``InvalidSchedule``."""
    try:
        check_id(id)
        at = read_send_at(values.get("at"), values.get("zone"), "at") if "at" in values else None
    except InvalidNotification as error:
        raise InvalidSchedule(FieldProblem(error.field, error.problem)) from None
    grace = JUST_PASSED + ALL_ZONES if values.get("local_time") else JUST_PASSED
    if at is not None and now - grace <= at <= now:
        values = {**values, "at": (at := now + TICK)}
    lifetime = (expires_at - at).total_seconds() if expires_at and at else None
    if lifetime is not None and lifetime > 0:
        values = {**values, "expires_after": lifetime}
    schedule = read_schedule(settings, templates, id, values, origin="once", now=now)
    if schedule.at is None:
        raise InvalidSchedule(FieldProblem("at", "is missing"))
    if schedule.at > now + _MAX_AHEAD:
        raise InvalidSchedule(FieldProblem("at", "is more than five years ahead"))
    if lifetime is not None and lifetime <= 0:
        raise InvalidSchedule(FieldProblem("expires_at", "must be after the scheduled time"))
    return rendered(schedule, templates)


def rendered(schedule: Schedule, templates: Templates) -> Schedule:
    """Returns a checked schedule with its template rendered, if it is a one-off that has one."""
    is_one = schedule.origin == "once" and not schedule.for_many
    if not is_one or schedule.at is None or schedule.template is None or schedule.rendered:
        return schedule
    built = notification(schedule, schedule.at, templates)
    content = {name: getattr(built, name) for name in CONTENT_FIELDS}
    if built.lifetime:
        content["expires_after"] = built.lifetime.total_seconds()
    if InternalLabels(built.labels).is_secret:  # even if its template is removed meanwhile
        content["labels"] = as_secret(schedule.labels)
    return schedule.evolve(rendered=_rendering(built, schedule), **content)


def resumed(schedule: Schedule, now: datetime) -> Schedule:
    """Ends a pause. A one-off whose time has passed is due in a moment, and keeps its expiry.

    Raises ``InvalidInput`` if that has passed too.
    """
    at, due = schedule.at, now + _RESUMED_IN
    if not schedule.paused or at is None or at > now:
        return schedule.evolve(paused=False)
    expires_at = schedule.expires_at(at)
    if expires_at and expires_at <= due:
        raise InvalidInput(f"{schedule.name} has expired while it was paused, so cancel it")
    left = expires_at and (expires_at - due).total_seconds()
    return schedule.evolve(paused=False, at=due, expires_after=left)


def with_origin(text: str, origin: Mapping[str, Any]) -> Schedule:
    """Reads a schedule's stored form, with the ``ORIGIN_FIELDS`` that were stored beside it.

    Raises ``ValueError`` and ``TypeError``.
    """
    values = from_json(text) | {key: origin[key] for key in ORIGIN_FIELDS if key in origin}
    if "data" in values:  # Its numbers keep their digits.
        values["data"] = parse_json(text)["data"]
    return Schedule.model_validate(values)


def _rendering(built: Notification, source: SendRequest | Schedule) -> Rendering | None:
    if built.template is None:
        return None
    return Rendering(
        version=built.template_version,
        request_hash=built.request_hash,
        provider_template=bool(built.provider_template and not source.provider_template) or None,
        conditional=built.conditional or None,
    )


def outdated_by_edit(
    schedule: Schedule, changed: Collection[str], templates: Templates
) -> tuple[str, ...]:
    """Returns the fields of a rendered schedule that an edit of the ``changed`` ones invalidates.

    New content replaces the template. A change of the template's inputs renders it again.
    """
    if schedule.rendered is None or schedule.at is None:
        return ()
    inputs = {"template", "variables", "language", "channel"}
    approved = _provider_fields_from_template(schedule)
    with suppress(InvalidNotification, ConfigError):
        if occurrence_variables(templates.get(schedule.template or ""), schedule.at, schedule.tz):
            inputs |= {"at", "zone"}
    if not inputs.isdisjoint(changed):
        return (*RENDERED, *approved, "rendered")
    if any(name in changed for name in approved):
        return ORIGIN_FIELDS
    return (*ORIGIN_FIELDS, *approved) if any(name in changed for name in RENDERED) else ()


def _provider_fields_from_template(schedule: Schedule) -> tuple[str, ...]:
    is_rendered = schedule.rendered and schedule.rendered.provider_template
    return PROVIDER_TEMPLATE_FIELDS if is_rendered else ()


def is_repeat(stored: Schedule, new: Schedule, now: datetime, offset: int | None = None) -> bool:
    """Whether two one-off schedules with the same name come from the same request.

    ``offset`` is that of the stored one's position.
    """
    ignored = {"paused", "zone", *ORIGIN_FIELDS}
    if stored.at and new.at and max(stored.at, new.at) <= now + TICK:
        # Both are due, and a time that had just passed was replaced by the time of its request.
        ignored |= {"at", "expires_after"}
    elif (
        stored.at
        and stored.zone
        and stored.at != new.at == same_local_time(stored.at, stored.zone, offset)
    ):
        # The zone's rules have changed since the first request.
        ignored |= {"at", "expires_after"}
    if _is_same_origin(stored, new):
        ignored.add("expires_after")  # it may come from the template, too
        ignored.update(RENDERED, *map(_provider_fields_from_template, (stored, new)))
    first, second = (
        each.model_dump(exclude=ignored) | {"labels": without_labels(each.labels, SECRET_LABEL)}
        for each in (stored, new)
    )
    return first == second


def _is_same_origin(stored: Schedule, new: Schedule) -> bool:
    """Whether both have the same template and variables, whatever these were rendered to."""
    if new.rendered is None:
        return False
    if stored.rendered is None:  # 0.2 and earlier stored only the template and its variables.
        return (stored.template, stored.variables) == (new.template, new.variables)
    return stored.rendered.request_hash == new.rendered.request_hash != ""
