"""Delivery rates by provider and by template, compared with the previous period.

The rate of rejections is a share of the messages that were sent or rejected, and every other rate
a share of those that were sent. Only a receipt makes a sent message a failure, so a provider that
reports nothing, or only bounces, does not look worse than it is.
"""

from collections import defaultdict
from dataclasses import dataclass, field, replace
from datetime import datetime
from math import sqrt
from typing import Final, Literal, NamedTuple

from notify.stores import Stores
from notify.stores.archive.records.sums import DeliveryCount, Periods

Measure = Literal["delivered", "undelivered", "complaints", "unreported", "rejected"]


class _Threshold(NamedTuple):
    """The least count that matters, the share that is high, and the least rise that is worse."""

    least: int
    high: float
    rise: float


# The volumes and the high shares are those of the alert NotifyDeliveryRates.
_MIN_SENT: Final = 20
_THRESHOLDS: Final[dict[Measure, _Threshold]] = {
    "undelivered": _Threshold(least=10, high=0.1, rise=0.01),
    "complaints": _Threshold(least=3, high=0.003, rise=0.001),
    "rejected": _Threshold(least=10, high=0.1, rise=0.01),
}
_STANDARD_ERRORS: Final = 2


@dataclass(slots=True)
class DeliveryTotals:
    sent: int = 0
    delivered: int = 0
    undelivered: int = 0
    complaints: int = 0
    rejected: int = 0

    def add(self, count: DeliveryCount) -> None:
        self.sent += count.sent
        self.delivered += count.delivered
        self.undelivered += count.undelivered
        self.complaints += count.complaints
        self.rejected += count.rejected

    @property
    def unreported(self) -> int:
        return self.sent - self.delivered - self.undelivered

    @property
    def has_receipts(self) -> bool:
        return bool(self.delivered or self.undelivered or self.complaints)

    def base(self, measure: Measure) -> int:
        """The number of messages of which a rate is a share."""
        return self.sent + self.rejected if measure == "rejected" else self.sent

    def share(self, measure: Measure) -> float:
        return getattr(self, measure) / base if (base := self.base(measure)) else 0.0


@dataclass(slots=True)
class RateComparison:
    """The totals of one provider or template on one channel. ``bars`` span both periods."""

    by: str
    channel: str
    name: str
    current: DeliveryTotals = field(default_factory=DeliveryTotals)
    previous: DeliveryTotals = field(default_factory=DeliveryTotals)
    bars: dict[datetime, DeliveryTotals] = field(
        default_factory=lambda: defaultdict(DeliveryTotals)
    )

    def warning(self, measure: Measure) -> Literal["worse", "high"] | None:
        """A rate is "worse" if it has risen by more than chance explains."""
        now, before, threshold = self.current, self.previous, _THRESHOLDS.get(measure)
        total, earlier = now.base(measure), before.base(measure)
        if not threshold or total < _MIN_SENT or getattr(now, measure) < threshold.least:
            return None
        # A period without any rejection may be one in which they were not counted yet.
        is_comparable = before.rejected if measure == "rejected" else before.has_receipts
        if earlier >= _MIN_SENT and is_comparable:
            pooled = (getattr(now, measure) + getattr(before, measure)) / (total + earlier)
            error = sqrt(pooled * (1 - pooled) * (1 / total + 1 / earlier))
            rise = now.share(measure) - before.share(measure)
            if rise >= max(threshold.rise, _STANDARD_ERRORS * error):
                return "worse"
        return "high" if now.share(measure) > threshold.high else None


@dataclass(frozen=True, kw_only=True, slots=True)
class DeliveryRates:
    """Comparisons by channel and name. ``both`` is the previous period followed by ``current``."""

    current: Periods
    both: Periods
    providers: dict[tuple[str, str], RateComparison]
    templates: dict[tuple[str, str], RateComparison]

    @property
    def problems(self) -> list[tuple[RateComparison, Measure]]:
        """The rates that have a warning, the worst first."""
        named = (each for each in (*self.providers.values(), *self.templates.values()) if each.name)
        found = [(each, name) for each in named for name in _THRESHOLDS if each.warning(name)]
        return sorted(found, key=lambda e: -e[0].current.share(e[1]) / _THRESHOLDS[e[1]].high)


def read_rates(stores: Stores, current: Periods) -> DeliveryRates:
    """Reads only sums. Raises ``StoreUnavailable``."""
    start = current.start - current.number * current.length
    both = replace(current, start=start, number=2 * current.number)
    rates = DeliveryRates(current=current, both=both, providers={}, templates={})
    if not stores.settings.archive.keep_sent:  # Only the rejections would be counted.
        return rates
    for count in stores.records.deliveries(both):
        for by, rows in ("provider", rates.providers), ("template", rates.templates):
            key = count.channel, getattr(count, by)
            row = rows.get(key) or rows.setdefault(key, RateComparison(by, *key))
            (row.current if count.at >= current.start else row.previous).add(count)
            row.bars[count.at].add(count)
    return rates
