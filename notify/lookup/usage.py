"""``notify usage``: what was sent in a month, and by whom. It reads only sums, and no record."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass
from datetime import datetime, timedelta
from typing import Any, Final, Literal, get_args

from notify.core.channels import has_segments
from notify.core.time.months import USAGE_MONTHS, Month
from notify.core.time.times import instant, utc
from notify.errors import InvalidInput, LedgerUnavailable
from notify.formats.recipients.routes import country_code
from notify.lookup.spreadsheets import id_cell
from notify.stores import Stores
from notify.stores.archive.records.usage import UsageSum, read_usage, uncounted_since
from notify.stores.archive.records.usage_gaps import Gap, read_gaps

Dimension = Literal["day", "application", "tenant", "provider", "country"]
DIMENSIONS: Final[tuple[Dimension, ...]] = get_args(Dimension)
_COUNTS: Final = ("messages", "segments")
_USUAL_DELAY: Final = timedelta(minutes=2)
_CAUSES: Final = {
    Gap.EXPIRED: "their records were deleted before an archiver of this release could count them",
    Gap.DROPPED: "records were dropped while the archiver was too far behind (archive.max_backlog)",
    Gap.NOT_KEPT: "sent notifications were not recorded (archive.keep_sent was 0)",
    Gap.RESTORED: "the archive was restored; those that were recovered have no channel",
}


@dataclass(frozen=True, kw_only=True, slots=True)
class UsageCaveat:
    """A reason why a month's figures may be too low."""

    cause: str
    text: str


def read_month(text: str, now: datetime) -> Month:
    """Returns a month whose usage is kept. Raises ``InvalidInput`` for the field ``month``."""
    month, current = Month.parse(text, now), Month.of(now)
    if month > current:
        raise InvalidInput("has not begun yet in UTC", field="month")
    if month < (oldest := current.plus(-USAGE_MONTHS)):
        raise InvalidInput(f"is no longer kept; usage begins with {oldest}", field="month")
    return month


def usage_columns(per: Sequence[Dimension]) -> list[str]:
    """Returns the keys of each of the ``usage_rows``. Channels are never added together."""
    return [*dict.fromkeys(per), "channel", *_COUNTS]


def usage_rows(stores: Stores, month: Month, per: Sequence[Dimension]) -> Iterator[dict[str, Any]]:
    """Yields the sums by day, and otherwise the largest first. Raises ``StoreUnavailable``.

    A value that the messages lack is None, as are the segments of a channel without any.
    """
    names = usage_columns(per)[: -len(_COUNTS)]
    columns = ["at" if name == "day" else name for name in names]
    # One day at a time keeps the memory flat for an export with all dimensions.
    starts = month.days if "day" in per else [month.start]
    for since, until in zip(starts, [*starts[1:], month.end], strict=True):
        with stores.database.reading() as connection:
            sums = read_usage(connection, since, until, columns)
        for each in sorted(sums, key=lambda each: (-each.messages, each.key)):
            yield _row(names, each)


def _row(names: Sequence[str], sums: UsageSum) -> dict[str, Any]:
    row = {name: value or None for name, value in zip(names, sums.key, strict=True)}
    if "day" in row:
        row["day"] = instant(sums.key[names.index("day")]).date()
    if destination := row.get("country"):
        row["country"] = country_code(destination)
    segments = sums.segments if has_segments(row["channel"] or "") else None
    return row | {"messages": sums.messages, "segments": segments}


def usage_report(
    stores: Stores, month: Month, per: Sequence[Dimension], now: datetime
) -> dict[str, Any]:
    """The JSON of the command and of the API. Raises ``StoreUnavailable``."""
    notes = [*map(asdict, usage_caveats(stores, month, now))]
    return {"month": str(month), "rows": [*usage_rows(stores, month, per)], "notes": notes}


def csv_rows(stores: Stores, month: Month, per: Sequence[Dimension]) -> Iterator[list[str]]:
    """Yields the headings and the ``usage_rows``, as cells that no spreadsheet runs."""
    yield usage_columns(per)
    for row in usage_rows(stores, month, per):
        yield ["" if value is None else id_cell(str(value)) for value in row.values()]


def usage_caveats(stores: Stores, month: Month, now: datetime) -> list[UsageCaveat]:
    """Says why the month's figures may be too low. Raises ``StoreUnavailable``."""
    with stores.database.reading() as connection:
        gaps = read_gaps(connection, month.start, month.end)
        channels = read_usage(connection, month.start, month.end, ["channel"])
        waiting = [uncounted_since(connection)]
    with suppress(LedgerUnavailable):
        waiting.append(stores.stream.oldest())
    texts: dict[str, str] = {}
    for cause, (first, last) in gaps.items():
        days = f"on {last:%-d %B}" if first == last else f"from {first.day} to {last:%-d %B}"
        texts[str(cause)] = f"Messages that were sent {days} may be missing: {_CAUSES[cause]}."
    if not stores.settings.archive.keep_sent and now < month.end:
        texts[str(Gap.NOT_KEPT)] = "Usage is not counted, because archive.keep_sent is 0."
    if (since := min(filter(None, waiting), default=now)) < min(now - _USUAL_DELAY, month.end):
        texts["behind"] = f"The archiver has not yet counted what was sent since {utc(since)} UTC."
    if estimated := sum(each.estimated for each in channels):
        texts["estimated"] = (
            f"The number of segments was not recorded for {estimated:,} of the messages."
            " Each counts as one segment."
        )
    return [UsageCaveat(cause=cause, text=text) for cause, text in texts.items()]
