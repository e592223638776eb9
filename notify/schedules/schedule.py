"""A schedule: when, for whom and what, as one frozen value with a JSON form."""

import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from hashlib import sha256
from itertools import islice
from typing import Annotated, Any, Final, Literal, Self

from pydantic import (
    AfterValidator,
    BeforeValidator,
    Field,
    ValidationError,
    field_validator,
    model_validator,
)
from pydantic_core import PydanticSerializationError

from notify.config import Settings
from notify.config.languages import read_language
from notify.config.types import Duration, Strict, Whole, parse_duration
from notify.core.channels import ChannelName
from notify.core.fields.attachments import read_attachments
from notify.core.fields.email_fields import (
    COPY_FIELDS,
    EMAIL_FIELDS,
    read_email_fields,
    split_mailboxes,
)
from notify.core.fields.provider_templates import read_provider_template, read_provider_variables
from notify.core.labels import BROADCAST_LABEL, TENANT_LABEL, InternalLabels
from notify.core.message_fields import private_fields
from notify.core.notification import MAX_LABELS, Notification, read_channels
from notify.core.text.exact_json import compact_json, has_exact_numbers, parse_json
from notify.core.time.local_time import ALL_ZONES, PERSONS_ZONE
from notify.core.workflows.broadcasts import MAX_BROADCAST_ID, read_topic
from notify.core.workflows.runs import MAX_RUN_LABELS, PERSON
from notify.errors import (
    ConfigError,
    FieldProblem,
    InvalidNotification,
    InvalidSchedule,
    UsageError,
)
from notify.formats.recipients import mask, read_recipient
from notify.intake import SendRequest, build, prepare
from notify.intake.broadcasts import addressed_to
from notify.intake.building import check_callback, check_sender, occurrence_variables
from notify.intake.codes import urgent_if_code
from notify.intake.person_fields import read_to
from notify.intake.request import FIELDS
from notify.intake.runs import mark_application
from notify.intake.template_category import with_template_category
from notify.schedules.json_problems import json_problems
from notify.schedules.names import application_of
from notify.schedules.recurrence import Recurrence
from notify.templates import Templates

ON_TIME: Final = 30.0
"""Lateness in seconds that is no misfire, because a takeover by another beat may cause it."""
AUDIENCE: Final = ("recipient", "topic", "file", "python")
_PRIVATE: Final = (*private_fields(), "variables", "provider_variables")
_LABELS: Final = ("schedule", "planned")
_BY_OPERATORS: Final = ("command", "file")
_NAME: Final = re.compile(r"[a-z0-9][a-z0-9_-]{0,63}")
_MAX_NAME_WITH_TOPIC: Final = MAX_BROADCAST_ID - len("schedule::20270301T090000_000000Z")
_KEY: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_.-]*")
_FUNCTION: Final = r"[A-Za-z_][A-Za-z0-9_.]*:[A-Za-z_][A-Za-z0-9_]*"

Delay = Annotated[float, BeforeValidator(parse_duration), Field(ge=0, le=86400)]


class Misfire(Strict):
    """The policy for late firings. One that is more than ``grace`` seconds late never runs.

    "run-latest" runs the last missed firing, unless one that is on time replaces it. "run-all" runs
    the last ``cap`` of them, oldest first. "skip" is "run-latest" with a grace of ``ON_TIME``.
    """

    policy: Literal["skip", "run-latest", "run-all"] = "run-latest"
    grace: Duration = 3600.0
    cap: Whole = Field(default=10, ge=1, le=1000)

    @field_validator("grace")
    @classmethod
    def _long_enough(cls, value: float) -> float:
        if value < ON_TIME:
            raise ValueError(f"must be from {ON_TIME:g} s, within which another beat takes over")
        return value

    @model_validator(mode="before")
    @classmethod
    def _expand_shorthand(cls, value: Any) -> Any:
        values = {"policy": value} if isinstance(value, str) else value
        if not isinstance(values, Mapping):
            return values
        if "cap" in values and values.get("policy") != "run-all":
            raise ValueError("cap is for run-all only")
        return ({"grace": ON_TIME} if values.get("policy") == "skip" else {}) | {**values}


class Rendering(Strict):
    """Marks a schedule whose content was rendered from its template when it was accepted."""

    version: str | None = None
    request_hash: str = Field(default="", pattern=r"^([0-9a-f]{16})?$")
    provider_template: bool | None = None
    """True if the template has also named the provider's template, and given its variables."""
    conditional: bool | None = None
    """True if its workflow has conditions."""


class Schedule(Recurrence):
    """Built by ``read_schedule``, which checks everything; changed by copy.

    The audience is exactly one of a ``recipient``, the subscribers of a ``topic``, the rows of a
    ``file``, and the rows that a ``python`` function (package.module:function) returns for a
    planned instant. A broadcast with ``send_at`` keeps its audience in ``broadcast``.

    Each firing is delayed by up to ``jitter`` seconds, deterministically, and its rows are
    distributed over ``spread`` seconds. Notifications expire ``expires_after`` seconds after the
    planned instant. A schedule with the ``origin`` "once" is a single notification, whose id is the
    name. Its template is ``rendered`` when it is accepted; others render theirs for each firing.
    The origin "api" marks an application's recurring schedule.
    """

    v: Literal[1] = 1
    name: str
    origin: Literal["command", "file", "once", "api"] = "command"
    note: str = Field(default="", max_length=500, pattern=r"^[^\x00-\x1f\x7f-\x9f\u2028\u2029]*$")
    paused: bool = False
    misfire: Misfire = Misfire()
    jitter: Delay = 0.0
    spread: Delay = 0.0
    recipient: str | None = None
    topic: str | None = None
    broadcast: dict[str, Any] = Field(default_factory=dict)
    rate: str | None = None
    """The rate of the API key that has stored a schedule for a topic."""
    file: str | None = None
    encoding: str = ""
    sheet: str = ""
    ignore_extra_columns: bool = False
    column: tuple[str, ...] = ()
    skip_column: tuple[str, ...] = ()
    apostrophes: Literal["", "strip", "keep"] = ""
    decimal: Literal["", "point", "comma"] = ""
    date_order: Literal["", "dmy", "mdy"] = ""
    python: str | None = Field(default=None, pattern=f"^{_FUNCTION}$")
    channel: ChannelName | None = None
    priority: Literal["urgent", "normal", "bulk"] = "normal"
    subject: str | None = None
    body: str | None = None
    html: str | None = None
    link: str | None = None
    data: Any = None
    collapse_key: str | None = None
    unsubscribe: str | None = None
    recipient_name: str | None = None
    sender: str | None = None
    reply_to: str | None = None
    cc: tuple[str, ...] = ()
    bcc: tuple[str, ...] = ()
    headers: dict[str, str] = Field(default_factory=dict)
    provider_template: str | None = Field(default=None, coerce_numbers_to_str=True)
    provider_variables: dict[str, str] = Field(default_factory=dict)
    provider_language: str | None = None
    to: dict[str, Any] = Field(default_factory=dict)
    tenant: str | None = Field(default=None, coerce_numbers_to_str=True)
    channels: tuple[str, ...] | None = None
    local_time: str | None = None
    template: str | None = None
    variables: dict[str, Any] = Field(default_factory=dict)
    language: Annotated[str, AfterValidator(read_language)] | None = None
    rendered: Rendering | None = None
    trace: str | None = Field(default=None, exclude=True)
    """The ``traceparent`` of the request with ``send_at``. It is stored beside the schedule."""
    attachments: tuple[dict[str, Any], ...] = ()
    labels: dict[str, str] = Field(default_factory=dict)
    callback: str | None = None
    expires_after: Duration | None = None

    @field_validator(*COPY_FIELDS, mode="before")
    @classmethod
    def _split_copies(cls, value: Any) -> Any:
        """The addresses are checked later: an erasure may have replaced one in a stored batch."""
        return split_mailboxes(value) if isinstance(value, str) else value

    @field_validator("channels", mode="before")
    @classmethod
    def _read_channels(cls, value: Any) -> tuple[str, ...] | None:
        try:
            return None if value is None else read_channels(value)
        except InvalidNotification as error:
            raise ValueError(error.problem) from None

    @field_validator("provider_variables", mode="before")
    @classmethod
    def _read_provider_variables(cls, value: Any) -> dict[str, str]:
        try:
            return read_provider_variables(value)
        except InvalidNotification as error:
            raise ValueError(error.problem) from None

    @model_validator(mode="after")
    def _has_an_audience(self) -> Self:
        if [getattr(self, key) for key in AUDIENCE].count(None) != len(AUDIENCE) - 1:
            raise FieldProblem(AUDIENCE, "exactly one of them must be given")
        return self

    @property
    def for_many(self) -> bool:
        """Whether a firing is a batch. A broadcast is one notification."""
        return self.recipient is None and self.topic is None

    @property
    def application(self) -> str:
        """The application that owns a recurring schedule, or an empty text."""
        return application_of(self.name)

    @property
    def is_step(self) -> bool:
        """Whether it is a step of a sequence."""
        return self.origin == "once" and InternalLabels(self.labels).sequence is not None

    @property
    def follows_one_person(self) -> bool:
        """Whether the schedule is planned in the zone of its single recipient."""
        return self.zone == PERSONS_ZONE and self.recipient is not None

    @property
    def audience(self) -> str:
        """Describes the audience without personal data."""
        if self.topic is not None:
            return f"topic {self.topic}"
        if self.broadcast:
            return "broadcast"
        if self.recipient is not None:
            return mask(self.recipient)
        return f"file {self.file}" if self.file is not None else f"python {self.python}"

    def evolve(self, **changes: Any) -> Self:
        """A copy with other values, which are not checked."""
        return self.model_copy(update=changes)

    def due(self, planned: datetime) -> datetime:
        """When a planned instant may be sent: after quiet hours, plus the jitter.

        Instants that wait for the same quiet hours get the same jitter. The jitter never passes the
        next planned instant, and never leads into quiet hours.
        """
        quiet = self.quiet_hours(planned)
        earliest = quiet[1] if quiet else planned
        if not self.jitter:
            return earliest
        hashed = sha256(occurrence_id(self.name, earliest).encode()).digest()
        share = int.from_bytes(hashed[:6]) / 2.0**48
        later = earliest + timedelta(seconds=share * self.jitter)
        following = self.next_after(earliest)
        later = later if following is None else min(later, following)
        return earliest if self.quiet_hours(later) else later

    def expires_at(self, planned: datetime) -> datetime | None:
        seconds = self.expires_after
        return None if seconds is None else planned + timedelta(seconds=seconds)

    def with_expiry(self, built: Notification, planned: datetime) -> Notification:
        """A notification's own expiry comes first, then the schedule's, then its template's."""
        if built.expires_at and not built.lifetime:
            return built
        if expires_at := self.expires_at(planned):
            return built.evolve(expires_at=expires_at)
        if not built.lifetime:
            return built
        return built.lasting(built.lifetime, self.due(planned) + timedelta(seconds=self.spread))

    def times(self) -> dict[str, Any]:
        """The fields of the recurrence: schedules in which they are equal plan the same
        instants."""
        return {
            name: getattr(self, name) for name in Recurrence.model_fields if name != "person_zone"
        }

    def to_json(self, exclude: set[str] | None = None) -> str:
        """The stored form."""
        text = self.model_dump_json(exclude_defaults=True, exclude=exclude)
        exact = self._with_exact_numbers()
        return compact_json(json.loads(text) | exact) if exact else text

    def _json_fields(self) -> list[str]:
        """The fields that are set to a caller's own JSON, whose numbers keep their digits."""
        names = [] if self.data is None else ["data"]
        return [*names, "variables"] if self.variables and self.application else names

    def _with_exact_numbers(self) -> dict[str, Any]:
        values = {name: getattr(self, name) for name in self._json_fields()}
        return {name: value for name, value in values.items() if has_exact_numbers(value)}

    @classmethod
    def from_json(cls, text: str) -> Self:
        """Reads the stored form. Raises ``ValidationError``."""
        schedule = cls.model_validate_json(text)
        exact = {name: parse_json(text)[name] for name in schedule._json_fields()}
        return schedule.evolve(**exact) if exact else schedule

    def to_dict(self, *, reveal: bool = True) -> dict[str, Any]:
        """The JSON form, without defaults. Without ``reveal`` recipients are masked, and content
        is reduced to its length."""
        values = self.model_dump(mode="json", exclude_defaults=True) | self._with_exact_numbers()
        if reveal:
            return values
        # Variables that are short enough could be guessed from the hash.
        values.get("rendered", {}).pop("request_hash", None)
        if "recipient" in values:
            values["recipient"] = mask(values["recipient"])
        for key in values.keys() & COPY_FIELDS:
            values[key] = [mask(each.rpartition("<")[2].rstrip("> ")) for each in values[key]]
        has_content = any("content" in each for each in self.attachments)
        for key in values.keys() & (*_PRIVATE, *(["attachments"] if has_content else [])):
            text = values[key]
            size = len(text if isinstance(text, str) else json.dumps(text, ensure_ascii=False))
            values[key] = f"{size} characters"
        return values


FILE_OPTIONS: Final = (
    *("encoding", "sheet", "decimal", "date_order"),
    *("ignore_extra_columns", "column", "skip_column", "apostrophes"),
)
"""The fields that say how to read the ``file``; ``FileFormat`` has them under the same names."""
REQUEST_FIELDS: Final = tuple(name for name in FIELDS if name in Schedule.model_fields)
"""The fields that a schedule shares with a ``SendRequest``."""


def occurrence_id(name: str, planned: datetime) -> str:
    """The id of a firing's notification: the same whoever fires it, and whenever."""
    if application := application_of(name):
        # With the longest application and stamp, this still fits a broadcast's id.
        return f"{application}:s-{sha256(name.encode()).hexdigest()[:20]}:{stamp(planned)}"
    return f"schedule:{name}:{stamp(planned)}"


def firing_id(schedule: Schedule, planned: datetime) -> str:
    """Like ``occurrence_id``, except that a ``send_at`` has its own."""
    return schedule.name if schedule.origin == "once" else occurrence_id(schedule.name, planned)


def batch_name(name: str, planned: datetime) -> str:
    """The name of the batch of a firing with many recipients."""
    return f"schedule-{name}-{stamp(planned).replace('_', '')}"


def stamp(planned: datetime) -> str:
    """Formats a planned instant for ids, with microseconds only if it has any."""
    instant = planned.astimezone(UTC)
    fraction = f"_{instant.microsecond:06}" if instant.microsecond else ""
    return f"{instant:%Y%m%dT%H%M%S}{fraction}Z"


def notification(
    schedule: Schedule, planned: datetime, templates: Templates, settings: Settings | None = None
) -> Notification:
    """What a schedule with one recipient sends for a planned instant: the same each time.

    A template that declares them gets ``occurrence_planned`` (datetime), ``occurrence_date`` and
    ``occurrence_time`` (line, like 09:00) on the clock of the schedule's zone. Raises
    ``InvalidNotification``, and ``ConfigError`` for a template that is not valid.
    """
    request = firing_request(schedule, planned)
    if schedule.rendered is None:
        # The recipient is normalised already, but a webhook's providers decide on its links.
        of_webhook = settings if request.channel == "webhook" else None
        built = urgent_if_code(build(request, templates, of_webhook), templates)
        if schedule.application and built.channel == PERSON:
            built = mark_application(built, templates, schedule.application)
        return schedule.with_expiry(built, planned).with_trace(schedule.trace)
    labels = with_template_category(request.labels, request.channel, request.template, templates)
    built = urgent_if_code(build(replace(request, labels=labels), templates), templates)
    if schedule.rendered.conditional:
        built = built.evolve(conditional=True)
    return built.for_request(schedule.rendered.request_hash).with_trace(schedule.trace)


def request_values(schedule: Schedule) -> dict[str, Any]:
    """The fields of a ``SendRequest`` that all firings of a schedule share."""
    values = {name: getattr(schedule, name) for name in REQUEST_FIELDS} | {
        "attachments": read_attachments(list(schedule.attachments)),
        "zone": schedule.zone_name,
    }
    if not schedule.application:  # The API's variables have their JSON types.
        values["variables"] = _variables_as_text(schedule) if schedule.template is not None else {}
        values["variables_as_text"] = True
    if schedule.topic is not None:
        values |= addressed_to([read_topic(schedule.topic)])
        if schedule.rate:
            values["broadcast"]["rate"] = f"{schedule.application}:{schedule.rate}"
    return values


def firing_request(schedule: Schedule, planned: datetime) -> SendRequest:
    """What a schedule with one recipient asks for at a planned instant."""
    values = request_values(schedule) | {"labels": firing_labels(schedule, planned)}
    if schedule.topic is not None and schedule.spans_zones:
        values["local_time"] = schedule.local(schedule.due(planned)).isoformat(timespec="seconds")
    return SendRequest(
        id=firing_id(schedule, planned),
        send_at=planned,
        expires_at=schedule.expires_at(planned),
        template_version=schedule.rendered.version if schedule.rendered else None,
        prerendered=schedule.rendered is not None,
        **values,
    )


def firing_labels(
    schedule: Schedule, planned: datetime, own: Mapping[str, str] | None = None
) -> dict[str, str]:
    """Merges the schedule's labels, a row's ``own``, and those that identify the firing."""
    firing = {"schedule": schedule.name, "planned": planned.astimezone(UTC).isoformat()}
    return {**schedule.labels, **(own or {}), **firing}


def recorded_labels(schedule: Schedule, planned: datetime) -> dict[str, str]:
    """The labels that the notification would have had, which also tell its kind."""
    labels = firing_labels(schedule, planned)
    if schedule.tenant:
        labels[TENANT_LABEL] = schedule.tenant
    if schedule.topic or schedule.broadcast:
        labels[BROADCAST_LABEL] = firing_id(schedule, planned)
    return labels


def template_texts(schedule: Schedule, planned: datetime, templates: Templates) -> dict[str, str]:
    """The template's variables as text; the template parses them by their declared types."""
    template = templates.get(schedule.template or "")
    return occurrence_variables(template, planned, schedule.tz) | _variables_as_text(schedule)


def _variables_as_text(schedule: Schedule) -> dict[str, str]:
    return {
        name: value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
        for name, value in schedule.variables.items()
    }


def read_schedule(
    settings: Settings,
    templates: Templates,
    name: str,
    values: Mapping[str, Any],
    *,
    origin: str = "command",
    now: datetime | None = None,
    may_end: bool = False,
) -> Schedule:
    """Builds and fully checks a schedule. ``values`` is a table of ``config/schedules/*.toml``, or
    the JSON form. ``may_end`` accepts an ``end`` that leaves no future occurrence.

    Raises ``InvalidSchedule``, whose problems name their keys and quote no content.
    """
    now = now or datetime.now(UTC)
    if not isinstance(values, Mapping):
        raise InvalidSchedule(FieldProblem("schedule", "must be a table"))
    given = {key: value for key, value in with_flat_file(values).items() if value is not None}
    given = {"origin": origin} | given | {"name": name, "person_zone": None}
    try:
        # Check the JSON form, which is what gets stored: dates in a webhook's data become text.
        schedule = Schedule.model_validate(given, context={"origin": origin})
        schedule = Schedule.from_json(schedule.to_json())
        if schedule.recipient is not None and schedule.channel is not None:
            schedule = schedule.evolve(
                recipient=read_recipient(
                    schedule.channel, schedule.recipient, settings.texts.default_region
                )
            )
        schedule = schedule.evolve(to=read_to(schedule.to, settings.texts.default_region))
        if schedule.follows_one_person:
            now -= ALL_ZONES  # An end that has passed in the first zone may be ahead in theirs.
        problems = [*schedule.problems(now, may_end=may_end)]
        problems = problems or [*_problems(schedule, settings, templates, now)]
    except ValidationError as error:
        is_unreadable = error.errors()[0]["type"] == "json_invalid"
        problems = [*json_problems(given)] if is_unreadable else []
        problems = problems or [*validation_problems(error)]
    except PydanticSerializationError:
        problems = [*json_problems(given)] or [FieldProblem("schedule", "must be a JSON value")]
    except InvalidNotification as error:
        problems = [FieldProblem(error.field, error.problem)]
    except ConfigError as error:
        raise InvalidSchedule(error) from None
    if problems:
        raise InvalidSchedule(*problems)
    return schedule


def validation_problems(error: ValidationError) -> Iterator[FieldProblem]:
    """Yields each problem, without the values."""
    for item in error.errors(include_url=False, include_input=False):
        if isinstance(cause := item.get("ctx", {}).get("error"), FieldProblem):
            yield cause
            continue
        text = item["msg"].removeprefix("Value error, ").replace("Input should", "must")
        if item["type"] == "extra_forbidden":
            text = "unknown key"
        key = ".".join(map(str, item["loc"]))
        if key and not _KEY.fullmatch(key):
            # This is more likely somebody's number or address than a key.
            key = "(of another name)"
        yield FieldProblem(key, text[:1].lower() + text[1:]) if key else FieldProblem((), text)


def _column_problems(schedule: Schedule) -> Iterator[FieldProblem]:
    # Imported late: batches need the database's libraries.
    from notify.batches.columns import file_columns

    try:
        file_columns({}).with_options(column=schedule.column, skip_column=schedule.skip_column)
    except UsageError as error:
        yield FieldProblem("column", error.problem)


def _first_notification(schedule: Schedule, now: datetime, templates: Templates) -> Notification:
    """Like ``notification``, but its limit on labels leaves room for those of the firing."""
    try:
        return notification(schedule, now, templates)
    except InvalidNotification as error:
        most = (MAX_RUN_LABELS if schedule.channel == PERSON else MAX_LABELS) - len(_LABELS)
        if error.field != "labels" or len(schedule.labels) <= most:
            raise
        problem = f"must be at most {most}, because each occurrence adds {' and '.join(_LABELS)}"
        raise InvalidNotification("labels", problem) from None


def _problems(
    schedule: Schedule, settings: Settings, templates: Templates, now: datetime
) -> Iterator[FieldProblem]:
    """Yields the problems that involve several fields, the settings or a template.

    It stops at a problem with the origin, the zone or the topic, on which later checks rely.
    """
    if problem := _origin_problem(schedule) or _zone_problem(schedule):
        yield problem
        return
    yield from _misplaced_fields(schedule)
    if problem := _topic_problem(schedule):
        yield problem
        return
    for name in _LABELS:
        if name in schedule.labels:
            yield FieldProblem("labels", f"{name} is set by the firing itself")
    yield from _delay_problems(schedule, now)
    if schedule.for_many:
        yield from _batch_problems(schedule, settings)
    elif not schedule.is_step:  # A step has just been built, and has room for the firing's labels.
        yield from _notification_problems(schedule, settings, templates, now)


def _origin_problem(schedule: Schedule) -> FieldProblem | None:
    # The name of a one-off schedule is its notification's id, and is checked as that.
    is_applications = schedule.origin == "api"
    if is_applications and (schedule.for_many or schedule.at or not schedule.application):
        return FieldProblem(
            "origin", "api is for an application's recurring schedule to a recipient or a topic"
        )
    if schedule.origin in _BY_OPERATORS and not _NAME.fullmatch(schedule.name):
        return FieldProblem("name", "must be 1 to 64 lower-case letters, digits, '_' or '-'")
    if schedule.rate and not is_applications:
        return FieldProblem("rate", "is set by an API key")
    return None


def _zone_problem(schedule: Schedule) -> FieldProblem | None:
    if schedule.zone == PERSONS_ZONE and (schedule.channel != PERSON or schedule.for_many):
        return FieldProblem("zone", "person needs the channel person, and a recipient or a topic")
    return None


def _misplaced_fields(schedule: Schedule) -> Iterator[FieldProblem]:
    """Yields the fields that this kind of schedule must not set itself."""
    is_local_broadcast = schedule.zone == PERSONS_ZONE and schedule.topic is not None
    if is_local_broadcast and schedule.expires_after is not None:
        yield FieldProblem(
            "expires_after", "for a topic with the zone person, set it in the template"
        )
    if schedule.local_time and schedule.origin != "once":
        yield FieldProblem("local_time", "is set by a send_at in the person's zone")
    if schedule.broadcast and schedule.origin != "once":
        yield FieldProblem("broadcast", "is set by a broadcast with send_at; use topic")


def _topic_problem(schedule: Schedule) -> FieldProblem | None:
    if schedule.topic is None:
        return None
    if schedule.channel != PERSON:
        return FieldProblem("topic", "needs the channel person")
    if schedule.origin in _BY_OPERATORS and len(schedule.name) > _MAX_NAME_WITH_TOPIC:
        return FieldProblem(
            "name", f"must be at most {_MAX_NAME_WITH_TOPIC} characters with a topic"
        )
    return None


def _delay_problems(schedule: Schedule, now: datetime) -> Iterator[FieldProblem]:
    """Checks that no firing is delayed until the next one, or until it has expired."""
    gap = schedule.smallest_gap
    if gap is not None and schedule.jitter + schedule.spread >= gap:
        key = "spread" if schedule.spread else "jitter"
        yield FieldProblem(key, f"must be shorter than {gap:g} s, the next may follow")
    defers = schedule.quiet and schedule.quiet_policy == "defer"
    examined = 100 if defers and schedule.expires_after else 1
    planned = islice(schedule.between(now, datetime.max.replace(tzinfo=UTC)), examined)
    longest_delay = timedelta(seconds=schedule.jitter + schedule.spread)
    waits = ((schedule.quiet_hours(each) or (each, each))[1] - each for each in planned)
    longest_delay += max(waits, default=timedelta())
    if (
        schedule.expires_after is not None
        and schedule.expires_after <= longest_delay.total_seconds()
    ):
        yield FieldProblem(
            "expires_after", "must be longer than jitter, spread and quiet hours put it off"
        )


def _batch_problems(schedule: Schedule, settings: Settings) -> Iterator[FieldProblem]:
    """Checks the fields that all rows of a schedule for many recipients share."""
    if schedule.column:
        yield from _column_problems(schedule)
    if schedule.channel is not None and schedule.channel not in settings.channels:
        yield FieldProblem("channel", f"{schedule.channel} is not configured")
    if schedule.callback is not None:
        check_callback(schedule.callback, settings)
    email = read_email_fields({name: getattr(schedule, name) for name in EMAIL_FIELDS})
    check_sender(email["sender"], settings)
    if schedule.provider_template is not None:
        read_provider_template(schedule.provider_template, None, schedule.provider_language)
    for key in ("data", "attachments"):
        if getattr(schedule, key):
            yield FieldProblem(key, "cannot be set for many recipients; set it in their rows")


def _notification_problems(
    schedule: Schedule, settings: Settings, templates: Templates, now: datetime
) -> Iterator[FieldProblem]:
    """Checks a schedule whose firing is a single notification."""
    if schedule.channel is None:
        yield FieldProblem("channel", "is required")
        return
    if schedule.spread:
        yield FieldProblem(
            "spread",
            "cannot be used with a topic"
            if schedule.topic
            else "is for many recipients; for one, use jitter",
        )
    # Build the notification once, to refuse now what could never be delivered.
    ready = _first_notification(schedule, now, templates).evolve(expires_at=None)
    prepare(ready, settings, now)
    # Schedules share Redis's memory with the ledger, so attached content gets no extra room.
    limit = settings.channel(ready.channel).send.max_bytes
    if any(each.encoded_size for each in ready.attachments) and ready.size > limit:
        yield FieldProblem(
            "attachments",
            f"a scheduled email may have {limit} bytes including its attachments"
            f" in base64 (send.max_bytes), but this one has {ready.size}",
        )


def with_flat_file(values: Mapping[str, Any]) -> Mapping[str, Any]:
    """Splits ``file = {path, encoding}``, as files of 0.1 have it, into today's two keys."""
    file = values.get("file")
    if not isinstance(file, Mapping) or file.keys() - {"encoding"} != {"path"}:
        return values
    return {**values, "file": file["path"], "encoding": file.get("encoding", "")}
