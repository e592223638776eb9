"""The two steps by which the server accepts a request that was made with an API key.

``submit_request`` validates one request without contacting a server, and returns a ``Submission``.
``accept_requests`` takes a batch of submissions, and publishes or schedules them.

The logic of both steps is in the module ``accepting``. This module supplies it with the process's
settings and connections, and adds the one check that needs Redis: that the request's tenant (the
customer on whose behalf it is sent) exists, and that the key may use the tenant's sender address.
The other checks of a key are in the module ``permissions``.
"""

from collections.abc import Collection, Iterator, Sequence
from datetime import datetime
from functools import partial

from notify.config.api_keys import ApiKey
from notify.core.directory.tenant import Tenant
from notify.core.notification import Notification
from notify.errors import LedgerUnavailable, NotifyError
from notify.intake.accepting import Submission, accept, submit
from notify.intake.permissions import authorize_tenant
from notify.intake.publishing import publish
from notify.intake.request import SendRequest
from notify.intake.services import IntakeServices
from notify.stores import Stores
from notify.stores.ledger.admissions import Allowance


def submit_request(
    services: IntakeServices,
    key: ApiKey,
    request: SendRequest,
    trace: str | None,
    written_at: datetime | None = None,
) -> Submission:
    """Calls ``accepting.submit`` with this process's settings and templates.

    It contacts no server, but rendering a template can be slow. ``trace`` is the request's W3C
    ``traceparent`` header. ``written_at`` is when the caller created the request, if it has waited
    since then, as in an outbox.
    """
    return submit(
        request, key, services.settings, services.templates, services.schedules, trace, written_at
    )


def accept_requests(
    services: IntakeServices,
    key: ApiKey,
    submissions: Sequence[Submission],
    *,
    rate_limited: bool = True,
) -> tuple[list[Submission], Allowance | None]:
    """Checks the submissions' tenants, and publishes or schedules the submissions.

    Each submission records its own result. Returns the submissions that ``record_refusals`` has
    checked, and what is left of the key's rate limit. If ``rate_limited`` is false, no limit
    applies, and a burst of requests is not moved to the slower bulk queues either.
    """
    valid = record_refusals(services, key, submissions)
    publishing = partial(publish, services, key.name if rate_limited else None)
    # This store in Redis has the keys' rate limits, and the accepted ids, which reveal repeats.
    admissions = services.stores.admissions
    return valid, accept(
        submissions, key, admissions, publishing, services.schedules, rate_limited=rate_limited
    )


def record_refusals(
    services: IntakeServices, key: ApiKey, submissions: Sequence[Submission]
) -> list[Submission]:
    """Sets the ``error`` of each submission that fails the check of its tenant.

    Returns all submissions that were checked, whether they passed or not. Those with an earlier
    error are not checked, unless the error is a ``send_at`` in the past (``is_overdue``). Such a
    request is still accepted if it turns out to repeat an accepted one.
    """
    valid = [
        (each, each.notification)
        for each in submissions
        if each.notification and (each.error is None or each.is_overdue)
    ]
    for number, error in refusals(services, key, [built for _, built in valid]):
        refused, _ = valid[number]
        refused.error = error.with_id(refused.id)
    return [each for each, _ in valid]


def refusals(
    services: IntakeServices, key: ApiKey, notifications: Sequence[Notification]
) -> Iterator[tuple[int, NotifyError]]:
    """Yields the index and the error of each notification whose tenant the key cannot use.

    The tenant may be unknown, have a sender that the key may not use, or be unreadable because
    Redis is unavailable. A test key, which sends nothing, is not checked.
    """
    if key.test:
        return
    ids = {each.tenant for each in notifications if each.tenant}
    tenants = _read_tenants(services.stores, ids) if ids else {}
    for number, each in enumerate(notifications):
        tenant = tenants.get(each.tenant or "")
        if isinstance(tenant, LedgerUnavailable):
            yield number, tenant
            continue
        try:
            if tenant is not None:
                authorize_tenant(each, tenant, key)
        except NotifyError as error:
            yield number, error


def _read_tenants(stores: Stores, ids: Collection[str]) -> dict[str, Tenant | LedgerUnavailable]:
    """Returns each tenant, or the reason why it cannot be known now."""
    reads = {id: stores.tenants.get_command(id) for id in ids}
    try:
        # After a failure, Redis counts as unavailable until a background test succeeds. Do not make
        # each request wait for a timeout meanwhile.
        if not stores.admissions.available:
            raise LedgerUnavailable("Redis is not available, so the tenant is not known")
        stores.redis.execute(*reads.values())
        missing = {id for id, read in reads.items() if not read.reply.stored}
        # While Redis has lost data and awaits its restore, a missing tenant may well exist. It is
        # then reported as unavailable instead of unknown.
        lost = missing if missing and stores.ledger.restore.state().waiting else ()
    except LedgerUnavailable as error:
        return dict.fromkeys(ids, error)
    restoring = LedgerUnavailable("Redis has lost tenants, and is not restored yet")
    return {id: restoring if id in lost else read.reply for id, read in reads.items()}
