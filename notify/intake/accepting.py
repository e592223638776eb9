"""Accepts requests to send: checks permissions, duplicates and rate, then publishes or schedules.

This takes two steps. ``submit`` makes the checks that need no server, and returns a ``Submission``.
``accept`` blocks: it reserves the request's id in Redis, takes tokens from the API key's rate
limit, and publishes the notification to RabbitMQ, or stores a one-off schedule if ``send_at`` is in
the future.

The id is an idempotency key. For each accepted id, Redis keeps a *note* (an ``Admission``) with the
request's hashes until a worker takes the notification. The same request with that id is a *repeat*,
which succeeds without a second delivery. A different request with that id is refused.

Redis reports an id's earlier *use* as an ``IdUse``. It is ``NEW``, ``CONFLICT`` if a different
request has the id, or else what became of the same request:

- ``PENDING``: it is being published at this moment
- ``ACCEPTED``: it is queued or scheduled
- ``CLAIMED``: a worker has had it
- ``CANCELLED``: it was cancelled after its acceptance
- ``LOST``: its queued message or its schedule was lost
- ``FAILED``, ``UNKNOWN``: ``notify recover`` has ended it in that state after a loss of data
- ``ROUTED``: it has finished creating other notifications, as a workflow does, and one was lost
- ``INCOMPLETE``: it has also lost such a notification, but still waits or has ended otherwise
"""

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import partial
from typing import Any, Final, Protocol

from notify.config import Settings
from notify.config.api_keys import ApiKey
from notify.config.zone_rules import load_zone, offset_at, same_local_time
from notify.core.kinds import WORKFLOW_KINDS, Kind
from notify.core.labels import (
    APPLICATION_LABEL,
    SECRET_LABEL,
    TEMPLATE_CATEGORY_LABEL,
    InternalLabels,
    without_labels,
)
from notify.core.lifecycle.record import State
from notify.core.notification import Notification
from notify.core.time.clock import site_now
from notify.errors import (
    ConfigError,
    IdReused,
    InvalidNotification,
    InvalidSchedule,
    LedgerUnavailable,
    NotifyError,
    RateExceeded,
    ShardUnavailable,
)
from notify.formats.recipients import hash_recipient, mask
from notify.intake.broadcasts import accepted_from
from notify.intake.building import build, prepare
from notify.intake.codes import urgent_if_code
from notify.intake.permissions import authorize
from notify.intake.request import SendRequest
from notify.intake.runs import mark_application
from notify.stores.ledger.admissions import Admission, Admissions, Allowance, IdUse
from notify.templates import Templates

_REUSED: Final = "The id was used with another recipient, other content or another time"
_IN_THE_PAST: Final = "is in the past (if you have sent this id before, look it up first)"
_BEFORE_ANY_EXPIRY: Final = datetime.min.replace(tzinfo=UTC)
# Maps the fields that a schedule's error may name to the request's names for them.
_SCHEDULE_FIELDS: Final = {"at": "send_at", "expires_after": "expires_at"}
# The uses of an id whose original request has already ended, each with the state to report.
_ENDED: Final = {
    IdUse.CANCELLED: State.CANCELLED,
    IdUse.ROUTED: State.ROUTED,
    IdUse.FAILED: State.FAILED,
    IdUse.UNKNOWN: State.UNKNOWN,
}
# The uses whose own message may have been lost with a queue. The repeat is published: for ``LOST``
# to be sent, and for the other two only to replace a lost dead letter (the stored copy of a
# failure).
_WITHOUT_MESSAGE: Final = (IdUse.LOST, IdUse.FAILED, IdUse.UNKNOWN)
# The uses in which a notification that the original has created was lost. The repeat is published,
# so that it creates that notification again.
_INCOMPLETE: Final = (IdUse.ROUTED, IdUse.INCOMPLETE)
# Seconds for which the ids of test keys, which send nothing, are remembered. The time is short
# because no rate limit bounds the number of those ids.
_TEST_RETENTION: Final = 3600.0


class OnceScheduler(Protocol):
    """The interface for storing notifications for later, which ``notify.Schedules`` implements."""

    def plan_once(self, request: SendRequest, built: Notification, now: datetime) -> Any:
        """Builds the one-off schedule for ``put_all_once``, without contacting a server.

        Raises ``InvalidSchedule``.
        """

    def plan_lost(self, request: SendRequest | None, built: Notification) -> Any:
        """Like ``plan_once``, for a repeat whose original schedule Redis has lost.

        Returns None for any other id. Also raises ``IdReused`` and ``LedgerUnavailable``.
        """

    def put_all_once(self, planned: Sequence[tuple[Any, datetime]]) -> Sequence[IdReused | None]:
        """Stores one-off schedules with their times of acceptance. Raises ``LedgerUnavailable``."""

    def end_if_cancelled(self, ids: Sequence[str]) -> None:
        """Ends these ids' schedules if a cancellation covers them. Raises ``LedgerUnavailable``."""

    def wait_for_disk(self) -> None:
        """Waits until all stored schedules are durable. Raises ``LedgerUnavailable``."""


Publish = Callable[[Sequence[Notification]], Sequence[NotifyError | None]]
"""Publishes notifications, and returns for each its error, or None if RabbitMQ has confirmed it."""


class _Overdue(InvalidNotification):
    """A request's ``send_at`` has passed."""


@dataclass(kw_only=True, slots=True)
class Submission:
    """An authorized request on its way through ``accept``, and its result.

    ``accept`` sets ``use`` to the earlier use of the id, and sets ``error`` if the request fails.
    ``submit`` may have set ``error`` already, for a request that is invalid now but may repeat one
    that was accepted earlier: its time has passed, or its template has changed. ``notification`` is
    None if it could not be built. ``schedule`` is set if the request is for a later time.
    """

    admission: Admission
    notification: Notification | None = None
    schedule: Any = None
    timed: SendRequest | None = None
    """The request, if it has a ``send_at``."""
    zone: str | None = None
    """The time zone in which the request has given its ``send_at``, if it names one."""
    other_hash: str = ""
    """A second request hash, under which the same MIME email may have been accepted earlier."""
    use: IdUse = IdUse.NEW
    error: NotifyError | None = None
    current: State | None = None
    """The state of the original notification of a duplicate, once the caller has looked that up."""

    @property
    def id(self) -> str:
        return self.admission.id

    @property
    def is_duplicate(self) -> bool:
        return self.use != IdUse.NEW

    @property
    def was_stored(self) -> bool:
        """Whether the submission repeats a request that was accepted."""
        return self.use not in (IdUse.NEW, IdUse.PENDING, IdUse.CONFLICT)

    @property
    def is_overdue(self) -> bool:
        """Whether the submission's only error is a ``send_at`` in the past."""
        return isinstance(self.error, _Overdue)

    @property
    def refusal(self) -> NotifyError | None:
        """The error that the caller gets, if any."""
        if self.use in _INCOMPLETE:  # only this repeat can replace the original's lost messages
            return self.error
        # What was accepted before stays accepted, even if its repeat could not be published.
        return None if self.use in (*_ENDED, IdUse.ACCEPTED, IdUse.CLAIMED) else self.error

    def state(self) -> State:
        """Returns the state for the response, or raises the submission's error with the id."""
        if refusal := self.refusal:
            raise refusal.with_id(self.id)
        if self.use in _ENDED:
            return self.current or _ENDED[self.use]
        # A repeat sends a lost notification anew, so the original's state is outdated.
        is_reopened = self.use is IdUse.LOST and self.current is not State.CANCELLED
        if self.current and not is_reopened:
            return self.current
        send_at = self.admission.send_at
        return State.SCHEDULED if send_at and send_at > self.admission.at else State.QUEUED


def submit(
    request: SendRequest,
    key: ApiKey,
    settings: Settings,
    templates: Templates,
    scheduler: OnceScheduler,
    trace: str | None = None,
    written_at: datetime | None = None,
) -> Submission:
    """Checks a request against its API key and the configuration, and renders its template.

    ``written_at`` is when the caller created the request, if it has waited since then, as in an
    outbox. A ``send_at`` that has passed during that wait means "now", and is not refused.

    Raises ``NotAllowed``, ``InvalidNotification``, and ``ConfigError`` for a broken channel.
    """
    request, now = authorize(request, key, settings), site_now()
    return submit_authorized(
        request, key, settings, templates, scheduler, now=now, trace=trace, written_at=written_at
    )


def submit_authorized(
    request: SendRequest,
    key: ApiKey | None,
    settings: Settings,
    templates: Templates,
    scheduler: OnceScheduler,
    *,
    now: datetime,
    trace: str | None = None,
    written_at: datetime | None = None,
) -> Submission:
    """Like ``submit``, for a request that needs no check of permissions.

    The request comes from ``authorize``, or is an operator's request, which is already normalized
    and has no ``key``. ``now`` becomes its time of acceptance.
    """
    request_hash = request.hash(request.recipient)
    admit = partial(
        Admission,
        id=request.id,
        request_hash=request_hash,
        channel=request.channel,
        priority=request.priority or "",
        recipient=mask(request.recipient),
        template=request.template,
        at=now,
        send_at=request.send_at,
    )
    # Build the notification. Expiry is checked further down, and a failure here is only kept as the
    # submission's error, because the request may turn out to repeat an accepted one.
    try:
        notification = prepare(build(request, templates), settings, now=_BEFORE_ANY_EXPIRY)
    except (InvalidNotification, ConfigError) as error:
        if not request_hash:
            raise
        admission = admit(content_hash="", labels=request.labels)
        # ``with_id`` copies the error without its traceback, which would keep the request's
        # variables in memory.
        return Submission(admission=admission, error=error.with_id(request.id))

    # Record the API key in a workflow's notification: its name keeps different applications'
    # digests (combined messages) apart, and its rate limit paces a broadcast.
    if key and notification.kind in WORKFLOW_KINDS:
        notification = mark_application(notification, templates, key.name)
        if notification.kind is Kind.BROADCAST:
            notification = accepted_from(key, notification, now)
    notification.with_trace(trace)
    # Make the note. It lasts until the request is due, and then for the channel's retention.
    seconds = settings.channel(notification.channel).send.retention
    seconds += max(0.0, ((request.send_at or now) - now).total_seconds())
    admission = admit(
        content_hash=notification.content_hash,
        labels=without_labels(
            notification.labels, APPLICATION_LABEL, SECRET_LABEL, TEMPLATE_CATEGORY_LABEL
        ),
        recipient_key=hash_recipient(notification.channel, notification.recipient),
        callback=notification.callback,
        kept=_TEST_RETENTION if key and key.test else seconds,
    )
    is_for_later = request.send_at is not None and request.send_at > now
    # A login code of normal priority is published as urgent. A schedule keeps the requested
    # priority.
    published = notification if is_for_later else urgent_if_code(notification, templates)
    if published is not notification:
        admission = replace(admission, priority=published.priority)
    submission = Submission(admission=admission, notification=published)
    submission.timed = request if request.send_at else None
    # Remember the zone's UTC offset, so that ``_with_first_instant`` can recognize a repeat.
    if request.send_at and request.zone and not request.local_time:
        submission.zone = request.zone
        offset = offset_at(request.send_at, load_zone(request.zone))
        submission.admission = replace(admission, offset=offset)
    # Check the times, and plan a schedule if the request is for later.
    if notification.expired(now):
        submission.error = InvalidNotification("expires_at", _IN_THE_PAST)
    elif request.has_passed(now) and not _may_be_late(request, notification, written_at, now):
        submission.error = _Overdue("send_at", _IN_THE_PAST)
    elif is_for_later:
        try:
            submission.schedule = scheduler.plan_once(request, notification, now)
        except InvalidSchedule as error:
            submission.error = error.for_request(_SCHEDULE_FIELDS)
    return submission


def _may_be_late(
    request: SendRequest, built: Notification, written_at: datetime | None, now: datetime
) -> bool:
    """Whether a request whose ``send_at`` has passed is accepted anyway.

    It is if ``send_at`` was valid at ``written_at``, and the template's lifetime, counted from
    ``send_at``, has not run out.
    """
    if written_at is None or request.send_at is None or request.has_passed(min(written_at, now)):
        return False
    return built.lifetime is None or now - request.send_at < built.lifetime


def accept(
    submissions: Sequence[Submission],
    key: ApiKey | None,
    admissions: Admissions,
    publish: Publish,
    scheduler: OnceScheduler,
    *,
    rate_limited: bool = True,
    waits: bool = True,
) -> Allowance | None:
    """Publishes or schedules the submissions. Afterwards, each one's ``state`` has its result.

    They are accepted in order, as far as the key's rate limit allows; duplicates do not count
    against it. Returns what is left of the limit, or None if no limit applies. ``key`` is None for
    an operator. For a test key, nothing is published or scheduled, and the ids are remembered apart
    from live ones.

    If ``waits`` is false, the schedules are durable only after the caller has called
    ``wait_for_disk``, which it must do for repeats too.
    """
    if is_test := key is not None and key.test:
        admissions = admissions.for_test_keys
    new, repeats, followers = _reserve(submissions, admissions)
    allowance = None
    if key and rate_limited and (allowance := take_tokens(key, len(new), admissions)):
        for each in new[allowance.granted :]:
            each.error = rate_exceeded(key, allowance)
    if not is_test:
        # Prepare the repeats, and publish or schedule them together with the new requests.
        repeats = [each for each in repeats if _is_planned_again(each, scheduler)]
        _backdate([each for each in repeats if each.admission.send_at is None], admissions)
        allowed = [each for each in new if each.error is None] + repeats
        _publish([each for each in allowed if each.schedule is None], publish)
        _schedule([each for each in allowed if each.schedule is not None], scheduler, waits)
        # A repeat that replaces a lost schedule is settled below, like a new request.
        new += (each for each in repeats if each.use is IdUse.LOST and each.schedule is not None)
    # Mark each reserved id as accepted, or free it if its request has failed.
    admissions.settle((each.admission, each.error is None) for each in new)
    for follower, first in followers:
        follower.error = first.error
    return allowance


def accept_together(
    submissions: Sequence[Submission],
    key: ApiKey,
    admissions: Admissions,
    publish: Publish,
    *,
    per_token: int,
) -> Allowance | None:
    """Like ``accept``, for the recipients of one MIME email, which get one response together.

    If any of them is refused, nothing is published. The first recipient's id is reserved before the
    others, so two emails that race for an id cannot each win some recipients. One token of the
    key's rate limit pays for ``per_token`` new recipients.
    """
    if key.test:
        admissions = admissions.for_test_keys
    first, others = submissions[0], submissions[1:]
    new, repeats, _ = _reserve([first], admissions)
    # With the label ``first_id``, cancelling the first recipient's id cancels all recipients.
    if first.use is IdUse.CANCELLED and InternalLabels(first.admission.labels).first_id:
        # A cancellation covers only what was accepted before it. So recipients that an outage left
        # out of the original request would escape it if they were published now.
        for each in others:
            each.use = IdUse.CANCELLED
        return None
    if others and not first.refusal:
        more_new, more_repeats, _ = _reserve(others, admissions)
        new, repeats = new + more_new, repeats + more_repeats
    allowance, refusal = None, next((each.refusal for each in submissions if each.refusal), None)
    cost = math.ceil(len(new) / per_token)
    if not refusal and (allowance := take_tokens(key, cost, admissions, as_debt=True)):
        refusal = rate_exceeded(key, allowance) if allowance.granted < cost else None
    if refusal:
        for each in submissions:
            each.error = refusal
    elif not key.test:
        _backdate(repeats, admissions)
        _publish(new + repeats, publish)
    admissions.settle((each.admission, each.error is None) for each in new)
    return allowance


def _reserve(
    submissions: Sequence[Submission], admissions: Admissions
) -> tuple[list[Submission], list[Submission], list[tuple[Submission, Submission]]]:
    """Reserves the ids in Redis, and groups the submissions by the work that remains.

    Returns three lists: the new submissions, including those whose earlier attempt is unconfirmed;
    the repeats to publish or schedule again; and the repeats of another submission in this same
    call, each paired with that submission, whose result it shares.
    """
    first: dict[str, Submission] = {}
    new, repeats, followers = [], [], []
    # The flag says whether to reserve a new id. A failed submission's id is only looked up.
    uses = admissions.reserve([(each.admission, each.error is None) for each in submissions])
    for each, found in zip(submissions, uses, strict=True):
        use = found
        if use == IdUse.CONFLICT and each.zone:
            use = _with_first_instant(each, each.zone, admissions)
        if use == IdUse.CONFLICT and each.other_hash:
            use = _with_other_hash(each, admissions)
        each.use = use
        if use == IdUse.CONFLICT and each.notification is not None:
            each.error = IdReused(_REUSED)
        elif use in _WITHOUT_MESSAGE and (each.error is None or each.is_overdue):
            each.error = None
            repeats.append(each)
        elif use in _INCOMPLETE:
            # It is a duplicate even if it has expired, or its template no longer accepts it.
            each.error = each.schedule = None
            if each.notification is not None:
                repeats.append(each)
        elif each.error is not None or use in (IdUse.CLAIMED, IdUse.CANCELLED):
            # A cancelled notification is not published again: the new copy would be newer than the
            # cancellation, and would escape it.
            continue
        elif use == IdUse.ACCEPTED:
            # Publish the repeat anyway, in case the first message was lost although its note
            # exists. If both arrive, the worker drops the second. A schedule can be lost without
            # its note only if the notes are on a Redis cluster, because schedules are on the main
            # Redis.
            may_be_lost = each.schedule is not None and admissions.may_outlast_schedules
            if each.admission.send_at is None or may_be_lost:
                repeats.append(each)
        elif use == IdUse.PENDING and each.id in first:
            followers.append((each, first[each.id]))
        else:
            first.setdefault(each.id, each)
            new.append(each)
    return new, repeats, followers


def _is_planned_again(repeat: Submission, scheduler: OnceScheduler) -> bool:
    """Builds a new schedule for a repeat whose schedule was lost, even if its time has passed.

    Returns False if the repeat is refused, and True otherwise, also if it needs no schedule.
    """
    if repeat.use is IdUse.LOST and repeat.notification and repeat.schedule is None:
        try:
            repeat.schedule = scheduler.plan_lost(repeat.timed, repeat.notification)
        except InvalidSchedule as error:
            repeat.error = error.for_request(_SCHEDULE_FIELDS)
        except IdReused:
            repeat.error = IdReused(_REUSED)
        except LedgerUnavailable as error:
            repeat.error = error
        return repeat.error is None
    return True


def _backdate(repeats: Sequence[Submission], admissions: Admissions) -> None:
    """Gives each repeated notification the time at which the original was accepted.

    The first copy may be lost, so the repeat may be the one that is sent. With a later time, it
    would escape the cancellations and erasures that were made in between.
    """
    notes = admissions.notes(each.id for each in repeats) if repeats else {}
    for each in repeats:
        if each.notification and each.id in notes:
            each.notification = each.notification.backdated(notes[each.id].at)


def _with_first_instant(submission: Submission, zone: str, admissions: Admissions) -> IdUse:
    """Checks an id conflict again with the original request's ``send_at``.

    A repeat that names the same local time gives another instant if the time zone's rules have
    changed in between. In every other case, the conflict stands.
    """
    admission, note = submission.admission, admissions.notes([submission.id]).get(submission.id)
    if (
        note
        and note.send_at
        and admission.send_at == same_local_time(note.send_at, zone, note.offset)
    ):
        submission.admission = replace(admission, send_at=note.send_at, offset=note.offset)
        return admissions.reserve([(submission.admission, False)])[0]
    return IdUse.CONFLICT


def _with_other_hash(submission: Submission, admissions: Admissions) -> IdUse:
    """Checks an id conflict again with ``other_hash`` as the request's hash.

    The notification gets that hash too, so that a worker also sees it as a repeat.
    """
    submission.admission = replace(submission.admission, request_hash=submission.other_hash)
    if submission.notification:
        submission.notification.for_request(submission.other_hash)
    return admissions.reserve([(submission.admission, submission.error is None)])[0]


def take_tokens(
    key: ApiKey, count: int, admissions: Admissions, *, as_debt: bool = False
) -> Allowance | None:
    """Takes up to ``count`` tokens from the key's rate limit. Returns None if no limit applies.

    With ``as_debt``, all are granted as long as one token is left, and the key owes the rest.
    """
    if not key.rate or key.test:
        return None
    return admissions.take_from_key(f"{key.name}:{key.rate}", count, as_debt=as_debt)


def rate_exceeded(key: ApiKey, allowance: Allowance) -> RateExceeded:
    return RateExceeded(f"The rate is {key.rate}", retry_after=allowance.wait)


def _publish(submissions: Sequence[Submission], publish: Publish) -> None:
    if submissions:
        errors = publish([each.notification for each in submissions if each.notification])
        for each, error in zip(submissions, errors, strict=True):
            each.error = error


def _schedule(submissions: Sequence[Submission], scheduler: OnceScheduler, waits: bool) -> None:
    """Stores one-off schedules. If ``waits``, it waits once until all are on Redis's disk."""
    try:
        _put(submissions, scheduler)
        if waits and any(each.error is None for each in submissions):
            scheduler.wait_for_disk()
    except LedgerUnavailable as error:
        for each in submissions:
            each.error = each.error or error


def _put(submissions: Sequence[Submission], scheduler: OnceScheduler) -> None:
    planned = [(each.schedule, each.admission.at) for each in submissions]
    try:
        errors = scheduler.put_all_once(planned) if planned else []
    except ShardUnavailable as error:
        if len(submissions) == 1:
            submissions[0].error = error
            return
        for each in submissions:  # The ids on the other shards are still accepted.
            _put([each], scheduler)
    else:
        for each, refusal in zip(submissions, errors, strict=True):
            each.error = IdReused(_REUSED) if refusal else each.error
