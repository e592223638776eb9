"""The checks of an API key that need a server, for every route that sends or schedules.

``intake.permissions`` has the checks that need none.
"""

import math
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from typing import Annotated

from fastapi import Depends, Request, Response

from notify.config.api_keys import ApiKey
from notify.core.notification import Notification
from notify.core.tenant import Tenant
from notify.errors import LedgerUnavailable, NotifyError
from notify.intake.accepting import rate_exceeded, take_tokens
from notify.intake.permissions import authorize_tenant
from notify.ledger.admissions import Allowance
from notify.stores import Stores
from notify.web.services import Services, ServicesDep


def refusals(
    services: Services, key: ApiKey, notifications: Sequence[Notification]
) -> Iterator[tuple[int, NotifyError]]:
    """Yields the index and the error of each notification that the key cannot send now."""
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
        if not stores.admissions.available:
            raise LedgerUnavailable("Redis is not available, so the tenant is not known")
        stores.redis.execute(*reads.values())
        missing = {id for id, read in reads.items() if not read.reply.stored}
        lost = missing if missing and stores.ledger.restore.state().waiting else ()
    except LedgerUnavailable as error:
        return dict.fromkeys(ids, error)
    restoring = LedgerUnavailable("Redis has lost tenants, and is not restored yet")
    return {id: restoring if id in lost else read.reply for id, read in reads.items()}


@dataclass(frozen=True, slots=True)
class RequestRate:
    """The key's rate, for a request that counts as one notification.

    Methods set the ``RateLimit`` headers, and raise ``RateExceeded``.
    """

    request: Request
    response: Response
    services: ServicesDep

    def check(self, key: ApiKey) -> None:
        """Requires that a token is left, without taking it."""
        self._take(key, 0)

    def take(self, key: ApiKey) -> None:
        self._take(key, 1)

    def _take(self, key: ApiKey, count: int) -> None:
        allowance = take_tokens(key, count, self.services.stores.admissions)
        self.response.headers.update(report_rate(self.request, allowance))
        if allowance and not (allowance.granted or allowance.remaining):
            raise rate_exceeded(key, allowance)


RateDep = Annotated[RequestRate, Depends()]


def report_rate(request: Request, allowance: Allowance | None) -> dict[str, str]:
    """Returns the ``RateLimit`` headers, and keeps them in case the response is a problem."""
    if headers := rate_headers(allowance):
        request.state.problem_headers = headers
    return headers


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
