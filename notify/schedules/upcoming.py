"""Lists the ``send_at`` notifications that have not been published yet, soonest first."""

import re
from bisect import bisect_right
from collections.abc import Callable
from typing import Any, Final

from notify.core.pages import Page
from notify.errors import InvalidInput
from notify.redis_client.connection import translated
from notify.schedules.store import ENDED, QUARANTINED, Entry, Schedules

# The work for one page: names that are compared with the prefix, and entries that are read.
_MAX_NAMES: Final = 10_000
_MAX_READ: Final = 500
_READ_AT_ONCE: Final = 100
_CURSOR: Final = re.compile(r"(-?[0-9]{1,12}\.[0-9]{1,20})_(.+)", re.DOTALL)

_Position = tuple[float, str]


def list_upcoming(
    schedules: Schedules,
    *,
    prefix: str,
    matches: Callable[[Entry], bool],
    limit: int,
    cursor: str | None,
) -> Page[Entry, str]:
    """Returns entries whose names have the prefix, and the next cursor or None at the end.

    Paused and quarantined ones come first. Redis has no index for the filters, so the work is
    bounded, and a page may be short or empty although more follow. Raises ``InvalidInput`` for a
    cursor, and ``LedgerUnavailable``.
    """
    after: _Position = (QUARANTINED, "")
    if cursor is not None:
        if not (parts := _CURSOR.fullmatch(cursor)):
            raise InvalidInput("cursor: must be what the previous page gave as next")
        after = max(after, (float(parts[1]), parts[2]))
    # Most pages fill from their first few names.
    for names in (min(2 * limit, _MAX_NAMES), _MAX_NAMES):
        found, following = _read_page(schedules, after, names, prefix, matches, limit)
        if len(found) == limit or following is None:
            break
    return Page(found, following)


def _read_page(
    schedules: Schedules,
    after: _Position,
    names: int,
    prefix: str,
    matches: Callable[[Entry], bool],
    limit: int,
) -> Page[Entry, str]:
    with translated(schedules.redis):
        window, more = _positions_after(schedules, after, names)
    named = [each for each in window if each[1].startswith(prefix) and each[0] != ENDED]
    found: list[Entry] = []
    for start in range(0, len(named), _READ_AT_ONCE):
        if start == _MAX_READ:
            return Page(found, _cursor(named[start - 1]))
        chunk = named[start : start + _READ_AT_ONCE]
        entries = schedules.read([name for _, name in chunk])
        for index, entry in enumerate(entries, start):
            if _is_upcoming(entry) and matches(entry):
                if len(found) == limit:
                    return Page(found, _cursor(named[index - 1]))
                found.append(entry)
    return Page(found, _cursor(window[-1]) if more else None)


def _is_upcoming(entry: Entry) -> bool:
    is_once = entry.schedule is not None and entry.schedule.origin == "once"
    return is_once and entry.score is not None and entry.state not in ("cancelled", "ended")


def _cursor(position: _Position) -> str:
    score = position[0]
    return f"{score!r}_{position[1]}"


def _positions_after(
    schedules: Schedules, after: _Position, names: int
) -> tuple[list[_Position], bool]:
    """Reads a window of the sorted set, and says whether it goes on.

    Many entries can share a score, and the entry at ``after`` may be gone, so its rank is found by
    bisection. Ranks shift while entries fire; the window overlaps, which shows that none is missed.
    """
    redis: Any = schedules.redis
    key, score = schedules.due_key, after[0]

    def read(rank: int, count: int) -> list[_Position]:
        rows = redis.zrange(key, rank, rank + count - 1, withscores=True)
        return [(due, name.removeprefix(schedules.prefix)) for name, due in rows]

    overlap = 1
    while True:
        low, high = (redis.zcount(key, "-inf", bound) for bound in (f"({score!r}", score))
        rank = bisect_right(range(high), [after], low, key=lambda each: read(each, 1))
        start = max(0, rank - overlap)
        count = rank - start + names
        rows = read(start, count)
        if start == 0 or (rows and rows[0] <= after):
            window = [each for each in rows if each > after]
            if window or len(rows) < count:
                return window, len(rows) == count
        overlap *= 4
