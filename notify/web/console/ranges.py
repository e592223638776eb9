"""The time ranges of the Overview and of Providers, and the archive's sums for one of them."""

from collections import Counter, defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Final, Literal

from notify.core.lifecycle.record import State
from notify.stores.archive import ActivityCount, RecordStore
from notify.stores.archive.records.sums import ApplicationCount, Periods
from notify.web.console.activity import FAILURES
from notify.web.console.times import ZONE

RangeName = Literal["1h", "1d", "1w"]
# A run that was routed has done its job, as a message has that was sent.
SUCCESSES: Final = (State.SENT, State.ROUTED)


@dataclass(frozen=True, slots=True)
class TimeRange:
    title: str
    length: timedelta
    bar: timedelta

    def periods(self) -> Periods:
        """Returns a period for each bar. The last has only begun, so there is one to spare."""
        now = datetime.now(ZONE.get())
        midnight = now.replace(hour=0, minute=0, second=0, microsecond=0)
        last = now.astimezone(UTC) - (now - midnight) % self.bar
        return Periods(
            start=last - self.length, length=self.bar, number=self.length // self.bar + 1
        )


RANGES: Final[dict[RangeName, TimeRange]] = {
    "1h": TimeRange("Last hour", timedelta(hours=1), timedelta(minutes=15)),
    "1d": TimeRange("Last day", timedelta(days=1), timedelta(hours=1)),
    "1w": TimeRange("Last week", timedelta(weeks=1), timedelta(hours=6)),
}


@dataclass(slots=True)
class Series:
    """What was sent and what failed, by the start of each period."""

    sent: Counter[datetime] = field(default_factory=Counter)
    failed: Counter[datetime] = field(default_factory=Counter)

    def add(self, count: ActivityCount | ApplicationCount) -> None:
        if count.state in SUCCESSES:
            self.sent[count.at] += count.count
        elif count.state in FAILURES:
            self.failed[count.at] += count.count

    @property
    def total(self) -> int:
        return self.sent.total() + self.failed.total()


@dataclass(slots=True)
class Tally:
    """The sums of one provider, or of all, over a whole range."""

    states: Counter[str] = field(default_factory=Counter)
    seconds: float = 0.0
    """From acceptance to sending, for all that were sent."""
    errors: int = 0
    """Failed attempts."""

    def add(self, count: ActivityCount) -> None:
        self.states[count.state] += count.count
        if count.state is State.SENT:
            self.seconds += count.seconds

    @property
    def attempts(self) -> int:
        return self.errors + sum(self.states[each] for each in SUCCESSES)

    @property
    def latency(self) -> float | None:
        return self.seconds / self.states[State.SENT] if self.states[State.SENT] else None


def provider_tallies(
    records: RecordStore, periods: Periods, counts: Iterable[ActivityCount]
) -> dict[tuple[str, str], Tally]:
    """Returns a tally for any channel and provider, from the ``counts`` of these periods."""
    tallies: dict[tuple[str, str], Tally] = defaultdict(Tally)
    for each in counts:
        tallies[each.channel, each.provider].add(each)
    for key, errors in records.provider_errors(periods).items():
        tallies[key].errors = errors
    return tallies
