"""Settings of rate limits, quotas, daily caps, circuit breakers and throttles for recipients."""

import math
import re
from collections.abc import Mapping
from functools import cached_property
from typing import Annotated, Any, Literal, NamedTuple, Self

from pydantic import AfterValidator, BeforeValidator, Field, model_validator

from notify.config.types import Duration, Number, Strict, Whole, parse_duration
from notify.config.zonenames import zone

_SECONDS: dict[str, float] = {"s": 1.0, "m": 60.0, "h": 3600.0, "d": 86400.0}
_RATE = re.compile(r"([0-9]+(?:\.[0-9]+)?)\s*/\s*([smhd])")
_QUOTA = re.compile(r"([0-9]{1,15})\s*/\s*([0-9]{0,8})\s*([smhd])")
# A worker holds a message while it waits for its turn; RabbitMQ takes it back after 30 minutes.
MAX_RESERVATION_WAIT = 600.0
URGENT_SHARE = 0.2


def parse_rate(value: Any) -> float:
    """Units per second from text such as ``"50/s"`` or ``"20/m"``. Raises ``ValueError``."""
    match = _RATE.fullmatch(value.strip()) if isinstance(value, str) else None
    if match is None:
        raise ValueError('must be a rate such as "50/s", "20/m" or "1000/h"')
    rate = float(match[1]) / _SECONDS[match[2]]
    if not 1 / 600 <= rate <= 100_000:
        raise ValueError("must be between 6/h and 100000/s")
    return rate


def burst_of(rate: str) -> int:
    """The capacity of the token bucket for a valid rate: 600 for "600/m"."""
    return max(1, int(float(rate.partition("/")[0])))


class Quota(NamedTuple):
    """A rolling quota: at most ``amount`` in any period of so many ``seconds``."""

    amount: int
    seconds: int

    def __str__(self) -> str:
        unit = next(each for each in "dhms" if self.seconds % _SECONDS[each] == 0)
        count = int(self.seconds / _SECONDS[unit])
        return f"{self.amount}/{count if count > 1 else ''}{unit}"


def _parse_quota(value: Any) -> Quota:
    if isinstance(value, Quota):
        return value
    match = _QUOTA.fullmatch(value.strip()) if isinstance(value, str) else None
    if match is None:
        raise ValueError(
            'must be a quota such as "100/h", "500/3h" or "10000/d", or a list of them'
        )
    quota = Quota(int(match[1]), int(parse_duration(f"{match[2] or 1}{match[3]}")))
    if quota.amount < 1 or not 1 <= quota.seconds <= 366 * _SECONDS["d"]:
        raise ValueError("must allow at least 1, in a period between a second and a year")
    return quota


def _parse_quotas(value: Any) -> tuple[Quota, ...]:
    quotas = tuple(map(_parse_quota, value if type(value) in (list, tuple) else [value]))
    if len({each.seconds for each in quotas}) < len(quotas):
        raise ValueError("has two quotas for the same period; remove one")
    return quotas


def _known_zone(name: str) -> str:
    zone(name)
    return name


Rate = Annotated[float, BeforeValidator(parse_rate)]
Quotas = Annotated[tuple[Quota, ...], BeforeValidator(_parse_quotas)]
Zone = Annotated[str, AfterValidator(_known_zone)]


class LimitSettings(Strict):
    """Limits of one provider, shared by all workers; what is not set is not limited."""

    rate: Rate | None = None
    """The rate limit, such as 50/s, 20/m or 1000/h. Sends are evenly spaced. Waiting for the limit
    does not use up a retry."""
    unit: Literal["messages", "segments", "bytes"] = "messages"
    """What rate, quota and daily count: messages, segments (sms only) or bytes."""
    burst: Whole = Field(default=0, ge=0, le=10_000_000)
    """How much may be sent at once after a pause."""
    concurrency: Whole | None = Field(default=None, ge=1, le=10_000)
    """The maximum number of concurrent sends, across all workers."""
    quota: Quotas = Field(default=(), max_length=5)
    """A rolling quota such as "100/h" or "500/3h", or a list of them: at most so many in any period
    of that length. Nothing waits below the quota. Above it, notifications go to the next provider,
    or wait without using up a retry."""
    quota_urgent_share: Number | None = Field(default=None, ge=0.0, le=0.9)
    """The share of each quota that is reserved for urgent notifications. The default is
    urgent_share."""
    daily: Whole | None = Field(default=None, ge=1)
    """The daily cap."""
    daily_zone: Zone = "UTC"
    """The time zone in which the daily cap resets at midnight."""
    urgent_share: Number = Field(default=URGENT_SHARE, ge=0.0, le=0.9)
    """The share of concurrency, quota and daily that is reserved for urgent notifications. They
    always get the next slot in the rate limit."""

    @model_validator(mode="after")
    def _check(self) -> Self:
        if self.burst and self.rate is None:
            raise ValueError("burst needs rate")
        for name in ("concurrency", "daily"):
            if getattr(self, name) is not None and self.for_normal(getattr(self, name)) < 1:
                raise ValueError(
                    f"{name}: urgent_share leaves nothing for normal; raise {name},"
                    " or set urgent_share = 0"
                )
        if any(self.allowed_by(each, urgent=False) < 1 for each in self.quota):
            raise ValueError("quota_urgent_share: leaves nothing of the quota for normal; lower it")
        return self

    def for_normal(self, cap: int) -> int:
        """What normal notifications may use of a cap; the rest is kept for urgent ones."""
        return without_share(cap, self.urgent_share, "urgent_share" in self.model_fields_set)

    def allowed_by(self, quota: Quota, *, urgent: bool) -> int:
        """How far notifications of this priority may fill a quota."""
        if urgent:
            return quota.amount
        if self.quota_urgent_share is None:
            return without_share(quota.amount, self.urgent_share, is_stated=False)
        return without_share(quota.amount, self.quota_urgent_share, is_stated=True)

    def reached_quotas(self, used: Mapping[Quota, int], *, urgent: bool = False) -> list[Quota]:
        """The quotas that have no room for notifications of this priority."""
        return [each for each in used if used[each] >= self.allowed_by(each, urgent=urgent)]

    def largest_cost(self, *, urgent: bool) -> float:
        """The cost of the largest notification that fits the quotas and the daily cap."""
        caps = [self.allowed_by(each, urgent=urgent) for each in self.quota]
        if self.daily is not None:
            caps.append(self.daily if urgent else self.for_normal(self.daily))
        return min(caps, default=math.inf)

    @cached_property
    def any(self) -> bool:
        return any((self.rate, self.concurrency, self.quota, self.daily))


def without_share(cap: int, share: float, is_stated: bool) -> int:
    """What a share for urgent messages leaves of a cap. A default share leaves at least one."""
    left = math.floor(cap * (1 - share) + 1e-9)
    return left if is_stated else max(left, min(cap, 1))


class BreakerSettings(Strict):
    """When a provider counts as down, and how it is tried again."""

    enabled: bool = True
    """Whether to use a circuit breaker, which stops traffic to a failing provider and later sends
    one message as a probe."""
    window: Duration = 30.0
    """The period over which the error rate is measured."""
    minimum: Whole = Field(default=10, ge=1, le=100_000)
    """The breaker does not open with fewer sends than this in the window."""
    error_rate: Number = Field(default=0.5, gt=0.0, le=1.0)
    """The breaker opens when this share of sends fails through the provider's fault."""
    open_for: Duration = 10.0
    """The time until the first probe. In an outage, it doubles after each failed probe."""
    longest: Duration = 120.0
    """The maximum time between two probes."""

    @model_validator(mode="after")
    def _check_order(self) -> Self:
        if self.longest < self.open_for:
            raise ValueError("longest must not be shorter than open_for")
        return self


class Window(Strict):
    """A sliding window: at most ``messages`` in any ``per`` seconds."""

    messages: Whole = Field(ge=1, le=10_000)
    """The maximum number of messages."""
    per: Duration
    """The length of the sliding window."""


class ThrottleSettings(Strict):
    """How many messages one recipient gets, whoever sends them."""

    per_recipient: tuple[Window, ...] = Field(default=(), max_length=5)
    """Limits on the messages to one recipient, such as [{ messages = 100, per = "1h" }]. Urgent
    messages are counted separately."""
    same_content: tuple[Window, ...] = Field(default=(), max_length=5)
    """Like per_recipient, for messages to one recipient with identical content."""
    excess: Literal["delay", "archive"] = "delay"
    """Whether excess messages are delayed, which uses up no retry, or become dead letters with the
    reason capped."""
