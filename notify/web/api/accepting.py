"""Translates between the API's JSON and ``intake``, which decides what is accepted."""

import math
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Final

from pydantic import BaseModel

from notify.config.api_keys import ApiKey
from notify.core.attachments import Attachment
from notify.errors import (
    BrokerUnavailable,
    InvalidNotification,
    LedgerUnavailable,
    NotifyError,
    Unconfirmed,
)
from notify.intake import SendRequest
from notify.intake.accepting import Submission, accept, submit
from notify.intake.permissions import authorize_tenant
from notify.ledger.admissions import Allowance
from notify.schedules.once import read_timing
from notify.stores import Stores
from notify.web.api.models import (
    AcceptedNotification,
    BatchAnswer,
    BatchItem,
    NewNotification,
    Problem,
)
from notify.web.api.problems import problem_of
from notify.web.api.publishing import publish
from notify.web.services import Services

# The bytes that the parsed rows of one batch may take at a time.
_GROUP_MEMORY: Final = 45_000_000


def submit_new(
    services: Services, key: ApiKey, new: NewNotification, trace: str | None = None
) -> Submission:
    """Raises ``NotAllowed``, ``InvalidNotification`` and ``ConfigError``."""
    request = SendRequest(**request_fields(new) | read_timing(new.send_at, new.zone))
    return submit_request(services, key, request, trace)


def request_fields(new: BaseModel) -> dict[str, Any]:
    """Converts the fields of a new notification or schedule to the types of ``SendRequest``."""
    values = {name: value for name, value in vars(new).items() if value is not None}
    # Empty tuples are the defaults, for which ``Notification`` skips its checks.
    values["cc"], values["bcc"] = tuple(values["cc"]), tuple(values["bcc"])
    values["attachments"] = tuple(Attachment.from_dict(dict(e)) for e in values["attachments"])
    return values


def submit_request(
    services: Services, key: ApiKey, request: SendRequest, trace: str | None
) -> Submission:
    """Like ``submit_new``. Neither asks a server, but rendering a template can be slow."""
    return submit(request, key, services.settings, services.templates, services.schedules, trace)


def _authorize_tenants(stores: Stores, key: ApiKey, submissions: Sequence[Submission]) -> None:
    """Fails the submissions whose tenants are unknown or not allowed. Each tenant is read once."""
    named = [
        (each, run, run.tenant)
        for each in submissions
        if (run := each.notification) and run.tenant and (each.error is None or each.is_overdue)
    ]
    if not named or key.test:
        return
    reads = {id: stores.tenants.get_command(id) for id in {id for _, _, id in named}}
    try:
        if not stores.admissions.available:
            raise LedgerUnavailable("Redis is not available, so the tenant is not known")
        stores.redis.execute(*reads.values())
        are_stored = all(each.reply.stored for each in reads.values())
        is_restoring = not are_stored and stores.ledger.consent.state().waiting
    except LedgerUnavailable as error:
        for each, run, _ in named:
            each.error = error.with_id(run.id)
        return
    for each, run, id in named:
        try:
            if is_restoring and not reads[id].reply.stored:
                raise LedgerUnavailable("Redis has lost tenants, and is not restored yet")
            authorize_tenant(run, reads[id].reply, key)
        except NotifyError as error:
            each.error = error.with_id(run.id)


def _refuse_for_old_workers(services: Services, submissions: Sequence[Submission]) -> None:
    for each in submissions:
        if each.notification and (each.error is None or each.is_overdue):
            try:
                services.old_workers.check(each.notification, services.settings)
            except InvalidNotification as error:
                each.error = error.with_id(each.id)


def accept_all(
    services: Services, key: ApiKey, submissions: Sequence[Submission], *, rate_limited: bool = True
) -> Allowance | None:
    """Runs ``intake``'s ``accept`` on the API's connections.

    What is not ``rate_limited`` is not moved to the bulk queues either.
    """
    _authorize_tenants(services.stores, key, submissions)
    if not key.test:
        _refuse_for_old_workers(services, submissions)
    publishing = partial(publish, services, key.name if rate_limited else None)
    admissions = services.stores.admissions
    return accept(
        submissions, key, admissions, publishing, services.schedules, rate_limited=rate_limited
    )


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
            each.notification = each.schedule = None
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


def rate_headers(allowance: Allowance | None) -> dict[str, str]:
    """Describes a key's rate in both forms of the IETF's draft on ``RateLimit`` header fields."""
    if allowance is None:
        return {}
    # With nothing left, a client needs to know when it may send again.
    reset = math.ceil(allowance.reset if allowance.remaining else allowance.wait)
    return {
        "RateLimit-Policy": f'"key";q={allowance.limit};w={max(1, round(allowance.window))}',
        "RateLimit": f'"key";r={allowance.remaining};t={reset}',
        "RateLimit-Limit": str(allowance.limit),
        "RateLimit-Remaining": str(allowance.remaining),
        "RateLimit-Reset": str(reset),
    }
