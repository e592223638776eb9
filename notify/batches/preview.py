"""What a batch would send, before the first row is published: how much, how long, what is wrong."""

import math
import sqlite3
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from hashlib import blake2b
from heapq import heappop, heappush
from itertools import takewhile
from typing import Final

from notify.batches.batch import Row
from notify.config import AnyProvider, ChannelSettings, Settings
from notify.core.channels import has_phone_numbers
from notify.core.fields.segments import number_of_segments
from notify.core.notification import Notification
from notify.errors import InvalidNotification
from notify.formats.recipients import normalise_phone
from notify.intake import prepare
from notify.providers.http.content import check_template_values
from notify.providers.routing import candidates

_DAY: Final = 86400
_MOST_CHANGED: Final = 20
_FIRST_ROWS: Final = 3


@dataclass(kw_only=True, slots=True)
class ChannelLoad:
    """The volume of one channel's rows."""

    messages: int = 0
    segments: int = 0
    bytes: int = 0
    parts: dict[tuple[str, ...], "ChannelLoad"] = field(default_factory=dict)
    """If the channel has providers by purpose: the volume for each set of providers."""

    def add(self, notification: Notification, settings: Settings) -> None:
        self._count(notification)
        providers = settings.channel(notification.channel).providers
        if any(each.is_dedicated for each in providers):
            names = tuple(each.name for each in candidates(providers, notification))
            self.parts.setdefault(names, ChannelLoad())._count(notification)

    def _count(self, notification: Notification) -> None:
        self.messages += 1
        if notification.channel == "sms":
            self.segments += number_of_segments(notification.body or "")
            self.bytes += len(notification.body or "")
        else:
            self.bytes += notification.size

    def seconds(self, channel: ChannelSettings) -> float | None:
        """Estimates the delivery time at the configured limits; None if there are no limits.

        The slowest of the providers that share the load decides. The estimate assumes no other
        traffic, no failures, normal priority, and unused quotas and daily caps.
        """
        if not self.parts:
            return self._seconds_at(channel.providers)
        times = (
            part._seconds_at([each for each in channel.providers if each.name in names])
            for names, part in self.parts.items()
            if names
        )
        return max((each for each in times if each is not None), default=None)

    def _seconds_at(self, providers: Sequence[AnyProvider]) -> float | None:
        # Providers with weights share the load; without weights the first one takes it all.
        shares = [(provider.weight or 0.0, provider.limits) for provider in providers]
        total = sum(weight for weight, _ in shares)
        if not total:
            total, shares = 1.0, [(1.0, providers[0].limits)]
        times = []
        for weight, limits in shares:
            share = weight / total
            cost, pace = getattr(self, limits.unit) * share, 1 / limits.rate if limits.rate else 0.0
            caps = [(limits.allowed_by(each, urgent=False), each.seconds) for each in limits.quota]
            if limits.daily is not None:
                caps.append((limits.for_normal(limits.daily), _DAY))
            if weight and (limits.rate or caps):
                times.append(cost * pace)
                for cap, period in caps:
                    periods = max(0, math.ceil(cost / cap) - 1)
                    # What is left for the last period goes at the same rate as all of it.
                    times.append(periods * period + (cost - periods * cap) * pace)
        return max(times, default=None)


@dataclass(kw_only=True, slots=True)
class BatchPreview:
    """A summary of the rows of a source."""

    rows: int = 0
    rejected: int = 0
    first_rejected: Row | None = None
    first_unsendable: Row | None = None
    """The first row that is published although its providers refuse its template's values."""
    repeated: int = 0
    """Rows with the channel and recipient of an earlier row."""
    same_id: int = 0
    """Rows with the id of an earlier row."""
    loads: dict[str, ChannelLoad] = field(default_factory=dict)
    samples: list[tuple[int, Notification]] = field(default_factory=list)
    """The first valid rows and the first of each channel, by line, as they would be published."""
    not_mobile: int = 0
    """SMS rows whose number is unassigned, or belongs to a line that may not receive SMS."""
    first_not_mobile: int = 0
    normalised: int = 0
    """Phone numbers that were changed by normalising."""
    most_changed: list[tuple[int, int, str, str]] = field(default_factory=list)
    """A heap of those that changed most: digits changed, negated line, original, result."""

    def add(self, row: Row, notification: Notification, settings: Settings) -> None:
        """Counts a valid row."""
        if len(self.samples) < _FIRST_ROWS or notification.channel not in self.loads:
            self.samples.append((row.number, notification))
        self.loads.setdefault(notification.channel, ChannelLoad()).add(notification, settings)
        if not has_phone_numbers(notification.channel):
            return
        if row.written:
            self._add_normalised(row, notification.recipient)
        if normalise_phone(notification.recipient).warning:
            self.not_mobile += 1
            self.first_not_mobile = self.first_not_mobile or row.number

    def _add_normalised(self, row: Row, number: str) -> None:
        before, after = "".join(filter(str.isdigit, row.written)), number.removeprefix("+")
        pairs = zip(reversed(before), reversed(after), strict=False)
        common_suffix = sum(1 for _ in takewhile(lambda pair: pair[0] == pair[1], pairs))
        changed = len(before) + len(after) - 2 * common_suffix
        self.normalised += 1
        heappush(self.most_changed, (changed, -row.number, row.written, number))
        if len(self.most_changed) > _MOST_CHANGED:
            heappop(self.most_changed)


def preview(
    rows: Iterable[Row],
    settings: Settings,
    *,
    rejected: Callable[[Row], None] = lambda _: None,
    valid: Callable[[Row], None] = lambda _: None,
    watch: Callable[[BatchPreview], None] = lambda _: None,
    strict: bool = False,
) -> BatchPreview:
    """Checks all rows in bounded memory. Calls ``rejected`` or ``valid`` with each row, and
    ``watch`` after it.

    A row whose template values no provider takes is invalid only if ``strict``. Sending publishes
    it, so that it stops no other row, and becomes a dead letter.
    """
    summary, now = BatchPreview(), datetime.now(UTC)
    with closing(DuplicateDetector()) as seen:
        for row in rows:
            summary.rows += 1
            row = prepare_row(row, settings, now)
            if (strict or not summary.first_unsendable) and (refused := _refused(row, settings)):
                if strict:
                    row = refused
                else:
                    summary.first_unsendable = refused
            notification = row.notification
            if notification is None:
                summary.rejected += 1
                summary.first_rejected = summary.first_rejected or row
                rejected(row)
            else:
                valid(row)
                summary.add(row, notification, settings)
                summary.repeated += seen.is_duplicate(
                    f"{notification.channel} {notification.recipient}"
                )
                summary.same_id += seen.is_duplicate(f"id {notification.id}")
            watch(summary)
    return summary


def prepare_row(row: Row, settings: Settings, now: datetime) -> Row:
    """Applies the client's checks; returns the row ready to publish, or with its problem."""
    if row.notification is None:
        return row
    try:
        return replace(row, notification=prepare(row.notification, settings, now))
    except InvalidNotification as error:
        return Row.invalid(row.number, error)


def _refused(row: Row, settings: Settings) -> Row | None:
    """Returns the row with its problem, if a worker would refuse its template's values."""
    try:
        if message := row.notification:
            check_template_values(settings.channel(message.channel).providers, message)
    except InvalidNotification as error:
        return Row(number=row.number, problem=error.problem)
    return None


def estimate(loads: Mapping[str, ChannelLoad], settings: Settings) -> dict[str, float | None]:
    """The delivery time of each channel in seconds; None for one without limits."""
    return {name: load.seconds(settings.channel(name)) for name, load in loads.items()}


class DuplicateDetector:
    """Recognises texts that it has seen before, by 64-bit hashes in a temporary database on
    disk."""

    def __init__(self) -> None:
        self._database = sqlite3.connect("", isolation_level=None)
        self._database.execute("PRAGMA synchronous=OFF")
        self._database.execute("PRAGMA journal_mode=OFF")
        self._database.execute("CREATE TABLE seen (hash INTEGER PRIMARY KEY)")
        self._database.execute("BEGIN")

    def is_duplicate(self, text: str) -> bool:
        """Whether the text was seen before. From now on, it was."""
        found = self._database.execute("INSERT OR IGNORE INTO seen VALUES (?)", (_hash(text),))
        return found.rowcount == 0

    def __contains__(self, text: str) -> bool:
        found = self._database.execute("SELECT 1 FROM seen WHERE hash = ?", (_hash(text),))
        return found.fetchone() is not None

    def close(self) -> None:
        self._database.close()


def _hash(text: str) -> int:
    return int.from_bytes(blake2b(text.encode(), digest_size=8).digest(), signed=True)
