"""Accepts notifications for a key: check, reserve the id, publish, note the result.

``submit`` makes all checks, and asks no server. ``accept`` does the rest, and blocks.
"""

import hashlib
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final

from pydantic import ValidationError

from notify.broker.publisher import publish_outcome
from notify.client import copy_with_id, normalise_recipient, prepare
from notify.config import Settings
from notify.config.api_keys import ApiKey
from notify.config.limits import parse_rate
from notify.config.types import describe_error
from notify.core.callbacks import callback_host
from notify.core.notification import ID_PATTERN, Notification, check_encodable, new_id
from notify.core.recipients import RECIPIENT_CHECKS
from notify.core.record import State
from notify.errors import (
    BrokerUnavailable,
    InvalidInput,
    InvalidNotification,
    LedgerUnavailable,
    NotifyError,
    Unconfirmed,
)
from notify.ledger.admissions import Admission, IdUse
from notify.ledger.cancellations import BATCH, IN_BATCH, REPLAY, SCHEDULE
from notify.recipients import canonical
from notify.schedules.recurrence import Recurrence
from notify.schedules.schedule import CONTENT
from notify.web.api.access import require_listed
from notify.web.api.models import (
    AcceptedNotification,
    BatchAnswer,
    BatchItem,
    NewNotification,
    Problem,
)
from notify.web.api.problems import ProblemError, problem_of
from notify.web.services import Services

# Operators cancel and replay by these labels, and trust that Notify has set them.
_RESERVED_LABELS: Final = (BATCH, IN_BATCH, REPLAY, SCHEDULE, "planned", "callback")
_REUSED: Final = "The id was used with another recipient, other content or another time"
_EXPIRED: Final = "is in the past (if you have sent this id before, look it up first)"
_BEFORE_ANY_EXPIRY: Final = datetime.min.replace(tzinfo=UTC)
_SCHEDULE_FIELDS: Final = {"at": "send_at", "expires_after": "expires_at"}


def full_id(key: ApiKey, id: str) -> str:
    """Puts the application's name before an id, unless it is there.

    So the id of an answer can be sent again as it is, and no key can name another's notification.
    """
    return f"{key.name}:{id.removeprefix(f'{key.name}:')}"


def id_from_text(key: ApiKey, text: str) -> str:
    """Returns the full id for any text, such as an Idempotency-Key: if need be, by its hash."""
    id = full_id(key, text)
    if ID_PATTERN.fullmatch(id):
        return id
    return full_id(key, f"k-{hashlib.sha256(text.encode()).hexdigest()[:32]}")


def checked_recipient(channel: str, text: str, settings: Settings) -> str:
    """Normalises a recipient that an application names. Raises ``InvalidNotification``."""
    check_encodable("recipient", text)
    recipient = normalise_recipient(channel, text, settings)
    if problem := RECIPIENT_CHECKS[channel](recipient):
        raise InvalidNotification("recipient", problem)
    # Or one application could get the callbacks of another suppressed.
    if channel == "webhook" and callback_host("") in canonical(channel, recipient):
        raise InvalidNotification("recipient", "is reserved for callbacks")
    return recipient


@dataclass(kw_only=True, slots=True)
class Submission:
    """A notification that has passed the checks, except that it may have expired.

    ``accept`` sets ``use``, and ``error`` if it fails.
    """

    request: NewNotification
    notification: Notification
    admission: Admission
    use: IdUse = IdUse.NEW
    error: NotifyError | None = None

    def result(self) -> AcceptedNotification:
        """Returns the answer, or raises the error with the notification's id."""
        # What was accepted before stays accepted, even if its repeat could not be published.
        if self.error is not None and self.use not in (IdUse.ACCEPTED, IdUse.CANCELLED):
            raise copy_with_id(self.notification.id, self.error)
        state = State.SCHEDULED if self.admission.send_at else State.QUEUED
        return AcceptedNotification(
            id=self.notification.id,
            state=State.CANCELLED if self.use == IdUse.CANCELLED else state,
            duplicate=self.use != IdUse.NEW,
        )


def batch_answer(items: Sequence[Submission | Problem]) -> BatchAnswer:
    """Answers for submissions after ``accept``; a problem stands for one that failed its checks."""
    results = []
    for item in items:
        if isinstance(item, Problem):
            results.append(BatchItem(problem=item))
            continue
        try:
            results.append(BatchItem(**dict(item.result())))
        except NotifyError as error:
            results.append(BatchItem(id=error.id, problem=problem_of(error)))
    refused = sum(each.problem is not None for each in results)
    return BatchAnswer(accepted=len(results) - refused, refused=refused, results=results)


def submit(services: Services, key: ApiKey, request: NewNotification) -> Submission:
    """Checks a request against its key and the configuration, and renders its template.

    Raises ``ProblemError``, ``InvalidNotification``, and ``ConfigError`` for a broken channel or
    template.
    """
    settings, now = services.settings, datetime.now(UTC)
    priority = request.priority or ("normal" if "normal" in key.priorities else key.priorities[0])
    require_listed("channel", request.channel, key.channels)
    require_listed("priority", priority, key.priorities)
    require_listed("template", request.template, key.templates)
    if request.callback is not None:
        own = tuple(name for name in settings.callbacks if name in (key.callback, key.name))
        require_listed("callback", request.callback, own)
    for name in _RESERVED_LABELS:
        if name in request.labels:
            raise InvalidNotification("labels", f"{name} is set by Notify; take another name")
    if request.id == "":
        raise InvalidNotification("id", "must not be empty")

    fields: dict[str, Any] = {
        "id": full_id(key, request.id or new_id()),
        "channel": request.channel,
        "recipient": checked_recipient(request.channel, request.recipient, settings),
        "priority": priority,
        "labels": request.labels,
        "expires_at": request.expires_at,
        "callback": request.callback or key.callback,
        **{name: getattr(request, name) for name in CONTENT},
    }
    if request.template is not None:
        template = services.templates.get(request.template)
        request.variables = dict(template.numbers_as_text(request.variables))
        notification = services.client.render(request.template, request.variables, **fields)
    elif request.variables:
        raise InvalidNotification("variables", "need a template")
    else:
        notification = Notification(**fields)
    # Only ``accept`` can tell whether one that has expired was accepted in time.
    notification = prepare(notification, settings, now=_BEFORE_ANY_EXPIRY)
    admission = Admission(
        id=notification.id,
        digest=notification.digest,
        channel=notification.channel,
        priority=priority,
        at=now,
        send_at=_send_at(request),
        retention=settings.channel(notification.channel).send.retention,
    )
    error = InvalidNotification("expires_at", _EXPIRED) if notification.expired(now) else None
    return Submission(request=request, notification=notification, admission=admission, error=error)


def _send_at(request: NewNotification) -> datetime | None:
    """Resolves ``send_at`` and ``zone`` to an instant. Raises ``InvalidNotification``."""
    if request.send_at is None:
        if request.zone is not None:
            raise InvalidNotification("zone", "is for send_at")
        return None
    try:
        return Recurrence(at=request.send_at, zone=request.zone).at
    except ValidationError as error:
        item = error.errors()[0]
        field = "zone" if "zone" in item["loc"] else "send_at"
        raise InvalidNotification(field, describe_error(item)) from None


def accept(
    services: Services, key: ApiKey, submissions: Sequence[Submission], *, separately: bool = False
) -> None:
    """Publishes or schedules the submissions; afterwards each has its ``result``.

    A repeat is published again, and the worker drops it: no note in Redis can lose a notification.
    Raises ``ProblemError`` if the key's rate does not allow them all, unless they came
    ``separately``: then only those beyond the rate are refused.
    """
    if key.test:
        _schedule(services, [each for each in submissions if each.admission.send_at], dry_run=True)
        return
    admissions = services.admissions
    if key.rate and submissions:
        rate, burst = parse_rate(key.rate), float(key.rate.partition("/")[0])
        counts = [1] * len(submissions) if separately else [len(submissions)]
        waits = admissions.take_tokens(f"{key.name}:{key.rate}", counts, rate=rate, burst=burst)
        for each, wait in zip(submissions, waits, strict=False):
            if wait:
                each.error = ProblemError("too-fast", f"The rate is {key.rate}", retry_after=wait)
                if not separately:
                    raise each.error
        submissions = [each for each in submissions if not isinstance(each.error, ProblemError)]

    now, later, expired = [], [], []
    uses = admissions.reserve([each.admission for each in submissions])
    for each, use in zip(submissions, uses, strict=True):
        each.use = use
        if use == IdUse.CONFLICT:
            each.error = ProblemError("id-reused", _REUSED)
        elif use == IdUse.CANCELLED:
            continue  # A new copy would be too young for the cancellation.
        elif each.error is not None:
            expired.append(each)
        elif each.admission.send_at is None:
            now.append(each)
        elif use != IdUse.ACCEPTED:
            later.append(each)
    _publish(services, now)
    _schedule(services, later)
    admissions.settle((each.admission, each.error is None) for each in now + later + expired)


def _publish(services: Services, submissions: Sequence[Submission]) -> None:
    if len(submissions) == 1:
        # Single ones share one connection, whereas ``send_many`` needs one to itself.
        try:
            services.client.send(submissions[0].notification)
        except NotifyError as error:
            submissions[0].error = error
        return
    errors: dict[str, NotifyError | None] = {}
    outage = None
    for sent in services.client.send_many(each.notification for each in submissions):
        errors[sent.id] = sent.error
        if isinstance(sent.error, BrokerUnavailable | Unconfirmed):
            # Each of the others would wait as long for the same answer.
            outage = sent.error
            break
    for each in submissions:
        each.error = errors.get(each.notification.id, outage)
        services.metrics.publishes.labels(publish_outcome(each.error)).inc()


def _schedule(
    services: Services, submissions: Sequence[Submission], *, dry_run: bool = False
) -> None:
    """Stores one-off schedules, and waits for Redis's disk once for all of them."""
    schedules = services.schedules
    try:
        for each in submissions:
            request, notification = each.request, each.notification
            values = request.model_dump(include={*CONTENT, "template", "variables", "labels"})
            for name in ("channel", "recipient", "priority", "callback"):
                values[name] = getattr(notification, name)
            values["at"] = each.admission.send_at
            try:
                now = datetime.now(UTC)
                schedule = schedules.read_once(notification.id, values, request.expires_at, now)
                if not dry_run:
                    schedules.put_once(schedule, now)
            except InvalidInput as error:
                field, _, problem = str(error).partition("\n")[0].partition(": ")
                each.error = InvalidNotification(_SCHEDULE_FIELDS.get(field, field), problem)
                if field == "id":
                    each.error = ProblemError("id-reused", _REUSED)
        if not dry_run and any(each.error is None for each in submissions):
            schedules.wait_for_disk()
    except LedgerUnavailable as error:
        for each in submissions:
            each.error = each.error or error
