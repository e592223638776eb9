"""Reads schedules in the order of their due times, a window of the sorted set at a time."""

import re
from bisect import bisect_right
from collections import Counter
from collections.abc import Callable, Iterator
from itertools import islice
from math import inf
from typing import Any, Final

from notify.core.storage.pages import Page
from notify.errors import InvalidInput
from notify.intake.fairness import ALLOWANCE, sender_name
from notify.schedules.names import application_of, sender_of
from notify.schedules.storage.entry import ENDED, QUARANTINED, STATES, Entry
from notify.schedules.storage.entry_store import CHUNK, chunks
from notify.schedules.store import Schedules
from notify.stores.redis.connection import translated

# The work for one page: names that are compared with the prefix, and entries that are read.
_MAX_NAMES: Final = 10_000
_MAX_READ: Final = 500
_READ_AT_ONCE: Final = 100
# The names that a beat examines between two renewals of its lock.
_LOOK_AHEAD: Final = 100_000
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
    """Returns waiting ``send_at``s whose ids have the prefix, and the next cursor or None.

    Paused and quarantined ones come first. Redis has no index for the filters, so the work is
    bounded, and a page may be short or empty although more follow. Raises ``InvalidInput`` for a
    cursor, and ``LedgerUnavailable``.
    """
    after: _Position = (QUARANTINED, "")
    if cursor is not None:
        if not (parts := _CURSOR.fullmatch(cursor)):
            raise InvalidInput("must be what the previous page gave as next", field="cursor")
        after = max(after, (float(parts[1]), parts[2]))
    # Most pages fill from their first few names.
    for names in (min(2 * limit, _MAX_NAMES), _MAX_NAMES):
        found, following = _read_page(schedules, after, names, prefix, matches, limit)
        if len(found) == limit or following is None:
            break
    return Page(found, following)


def entries_in_order(
    schedules: Schedules, *, prefix: str, state: str | None, origin: str | None
) -> Iterator[Entry]:
    """Yields the matching entries: the active ones, soonest first, then the inactive ones.

    An entry is read only if its name and its score can match.
    """

    def may_match(score: float, name: str) -> bool:
        is_applications = bool(application_of(name))
        if not name.startswith(prefix) or (origin and (origin == "api") != is_applications):
            return False
        # An unreadable entry counts as quarantined before a beat has met it.
        if state == STATES[QUARANTINED] and not is_applications:
            return True
        return state in (None, STATES.get(score, "active" if score >= 0 else "cancelled"))

    seen = set[str]()  # An entry that fires meanwhile moves to a later window.
    for low, high in ((0.0, inf), (-inf, max(STATES))):
        positions = _positions(schedules, (low, ""), high)
        for names in chunks(name for score, name in positions if may_match(score, name)):
            for each in schedules.read([name for name in names if name not in seen]):
                has_origin = origin in (None, each.schedule and each.schedule.origin)
                if each.score is not None and state in (None, each.state) and has_origin:
                    seen.add(each.name)
                    yield each


class Overtaking:
    """Finds the due entries that wait behind another sender's burst, so that they fire first.

    A sender is an application or, ``by_tenant``, one tenant of it. One instance serves one backlog,
    and looks at each of its names once.
    """

    def __init__(self, schedules: Schedules, *, by_tenant: bool) -> None:
        self._schedules = schedules
        self._by_tenant = by_tenant
        self._after: _Position = (0.0, "")
        self._counts = Counter[str]()
        self._bursting = set[str]()

    def names(self, now: float) -> list[str]:
        """Returns the entries of senders without a burst that the earlier calls have not seen."""
        found: dict[str, str] = {}
        for position, sender in self._senders(now):
            self._after = position
            if sender in self._bursting:
                continue
            found[position[1]] = sender
            self._counts[sender] += 1
            if self._counts[sender] == ALLOWANCE:
                self._bursting.add(sender)
                found = {name: each for name, each in found.items() if each != sender}
            if len(found) == CHUNK:
                break
        # A steady trickle during a long backlog must not add up to a burst.
        if len(found) < CHUNK or len(self._counts) > _MAX_NAMES:
            self._counts.clear()
        return [*found]

    def _senders(self, now: float) -> Iterator[tuple[_Position, str]]:
        for chunk in chunks(islice(_positions(self._schedules, self._after, now), _LOOK_AHEAD)):
            names = [name for _, name in chunk]
            senders = [*map(sender_of, names)]
            if self._by_tenant:
                senders = [*map(sender_name, senders, self._schedules.tenants(names))]
            yield from zip(chunk, senders, strict=True)


def _positions(schedules: Schedules, after: _Position, until: float) -> Iterator[_Position]:
    size, more = _READ_AT_ONCE, True
    while more:
        with translated(schedules.redis):
            window, more = _positions_after(schedules, schedules.due_key, after, size)
        for position in window:
            if position[0] > until:
                return
            after = position
            yield position
        size = min(4 * size, _MAX_NAMES)


def _read_page(
    schedules: Schedules,
    after: _Position,
    names: int,
    prefix: str,
    matches: Callable[[Entry], bool],
    limit: int,
) -> Page[Entry, str]:
    with translated(schedules.redis):
        key = schedules.by_recipient.send_at_key()
        window, more = _positions_after(schedules, key, after, names)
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
    schedules: Schedules, key: str, after: _Position, names: int
) -> tuple[list[_Position], bool]:
    """Reads a window of the sorted set, and says whether it goes on.

    Many entries can share a score, and the entry at ``after`` may be gone, so its rank is found by
    bisection. Ranks shift while entries fire; the window overlaps, which shows that none is missed.
    """
    redis: Any = schedules.redis
    score = after[0]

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
