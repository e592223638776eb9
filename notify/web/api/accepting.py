"""Translates between the API's JSON and ``intake``, which decides what is accepted."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from datetime import datetime
from typing import Any, Final

from pydantic import BaseModel

from notify.config.api_keys import ApiKey
from notify.core.fields.attachments import Attachment
from notify.errors import BrokerUnavailable, NotifyError, Unconfirmed
from notify.intake import SendRequest
from notify.intake.accepting import Submission
from notify.intake.keyed_requests import accept_requests, submit_request
from notify.schedules.once import read_timing
from notify.stores.ledger.admissions import Allowance
from notify.web.api.incidents import cancel_overtaken, record_event
from notify.web.api.models import (
    AcceptedNotification,
    BatchAnswer,
    BatchItem,
    NewNotification,
    Problem,
)
from notify.web.api.problems import problem_of
from notify.web.services import Services

# The bytes that the parsed rows of one batch may take at a time.
_GROUP_MEMORY: Final = 45_000_000


def submit_new(
    services: Services,
    key: ApiKey,
    new: NewNotification,
    trace: str | None = None,
    written_at: datetime | None = None,
) -> Submission:
    """Raises ``NotAllowed``, ``InvalidNotification`` and ``ConfigError``."""
    request = SendRequest(**request_fields(new) | read_timing(new.send_at, new.zone))
    return submit_request(services, key, request, trace, written_at)


def request_fields(new: BaseModel) -> dict[str, Any]:
    """Converts the fields of a new notification or schedule to the types of ``SendRequest``."""
    values = {name: value for name, value in vars(new).items() if value is not None}
    # Empty tuples are the defaults, for which ``Notification`` skips its checks.
    values["cc"], values["bcc"] = tuple(values["cc"]), tuple(values["bcc"])
    values["attachments"] = tuple(Attachment.from_dict(dict(e)) for e in values["attachments"])
    return values


def accept_all(
    services: Services,
    key: ApiKey,
    submissions: Sequence[Submission],
    *,
    rate_limited: bool = True,
    in_order: bool = True,
) -> Allowance | None:
    """Runs ``accept_requests``, and then orders the events of incidents.

    ``in_order`` means that the events of an incident arrive in the order in which they happened.
    """
    valid, allowance = accept_requests(services, key, submissions, rate_limited=rate_limited)
    for each in valid if in_order else ():
        if each.error is None and (overtaken := record_event(services, key, each)):
            cancel_overtaken(services, overtaken, by="a later event of its incident")
    return allowance


def submit_and_accept(
    services: Services, key: ApiKey, builders: Sequence[Callable[[], Submission]]
) -> tuple[dict[Callable[[], Submission], Submission | Exception], Allowance | None]:
    """Like ``accept_all``, for requests that are built first. An error concerns only its own."""
    built: dict[Callable[[], Submission], Submission | Exception] = {}
    for build in builders:
        try:
            built[build] = build()
        except Exception as error:
            built[build] = error
    valid = [each for each in built.values() if isinstance(each, Submission)]
    return built, accept_all(services, key, valid) if valid else None


def accept_in_groups(
    services: Services, key: ApiKey, rows: Iterable[tuple[Submission | Problem, int]]
) -> tuple[list[Submission | Problem], Allowance | None]:
    """Like ``accept_all``, for rows that are built on demand, each with the memory that it takes.

    An ordinary batch is one group. A larger one could take hundreds of megabytes as objects, so
    each group is accepted and its content dropped before the next one is built.
    """
    items: list[Submission | Problem] = []
    allowances: list[Allowance] = []
    outage: NotifyError | None = None

    def accept_group(group: list[Submission]) -> None:
        nonlocal outage
        for each in group:
            # Otherwise every group would wait for the same timeout.
            each.error = each.error or outage
        if allowance := accept_all(services, key, group):
            allowances.append(allowance)
        for each in group:
            each.notification = each.schedule = each.timed = None
            if isinstance(each.error, BrokerUnavailable | Unconfirmed):
                outage = each.error

    group: list[Submission] = []
    held = 0
    for item, memory in rows:
        items.append(item)
        if isinstance(item, Submission):
            group.append(item)
            held += memory
        if held > _GROUP_MEMORY:
            accept_group(group)
            group, held = [], 0
    accept_group(group)
    if not allowances:
        return items, None
    return items, replace(allowances[-1], granted=sum(each.granted for each in allowances))


def single_answer(submission: Submission) -> AcceptedNotification:
    """Returns the response for a submission after ``accept_all``, or raises its error."""
    return AcceptedNotification(
        id=submission.id, state=submission.state(), duplicate=submission.is_duplicate
    )


def batch_answer(items: Sequence[Submission | Problem]) -> BatchAnswer:
    """The same for many; a problem stands for one that failed its checks."""
    results = []
    for item in items:
        if isinstance(item, Problem):
            results.append(BatchItem(problem=item))
            continue
        try:
            results.append(BatchItem(**dict(single_answer(item))))
        except NotifyError as error:
            results.append(BatchItem(id=error.id, problem=problem_of(error)))
    refused = sum(each.problem is not None for each in results)
    return BatchAnswer(accepted=len(results) - refused, refused=refused, results=results)
