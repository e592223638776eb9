"""An API key's rate: its headers, and its check for the routes that send outside ``intake``."""

import math
from dataclasses import dataclass
from typing import Annotated

from fastapi import Depends, Request, Response

from notify.config.api_keys import ApiKey
from notify.intake.accepting import rate_exceeded, take_tokens
from notify.stores.ledger.admissions import Allowance
from notify.web.services import ServicesDep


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
