"""Finds and repairs the schedules whose positions a wrong clock has left in the future."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Final

from notify.errors import LedgerUnavailable
from notify.schedules.applications import revoked_names
from notify.schedules.storage.entry import Entry
from notify.schedules.store import Schedules

# Hosts' clocks may differ by this much without harm.
_TOLERANCE: Final = timedelta(minutes=1)
_STOPPED: Final = "an erasure, a tenant's deletion or a revocation is dated in the future too"
_CHANGED: Final = "it was changed meanwhile; repeat the command"


def is_ahead(entry: Entry, now: datetime) -> bool:
    """Whether a recurring schedule's position is in the future, and not because of ``--early``."""
    if entry.schedule is None or entry.schedule.at:
        return False
    return entry.position.watermark > _right_watermark(entry, now) + _TOLERANCE


def _right_watermark(entry: Entry, now: datetime) -> datetime:
    fired_early = (e.planned for e in entry.position.history if e.at and e.at < e.planned)
    return max([now, *fired_early])


def rewind_all(schedules: Schedules, *, dry_run: bool) -> Iterator[tuple[str, str | None]]:
    """Scans all schedules, and moves the positions that are ahead back to Redis's time.

    Yields the name of each, with the reason if it is left as it is. Raises ``LedgerUnavailable``.
    """
    schedules.notice_loss()
    for page in schedules.scan():
        if schedules.ledger.restore.check():
            raise LedgerUnavailable("Redis is being restored; repeat the command afterwards")
        now = schedules.ledger.now()
        if ahead := [each for each in page if is_ahead(each, now)]:
            yield from _rewind(schedules, ahead, now, dry_run=dry_run).items()


def _rewind(
    schedules: Schedules, entries: Sequence[Entry], now: datetime, *, dry_run: bool
) -> dict[str, str | None]:
    """A watermark also decides which stops cover its entry, and that must not change."""
    stops = schedules.stops(entries)
    stopped = [each.after(stops)[0] for each in entries]
    rewound = [_rewound(each, now) for each in stopped if each.score is not None]
    # The event "started" moves the name's earlier removal below the new watermark.
    stops.subjects.update({each.name: {} for each in entries})
    covered = revoked_names(schedules, [each for each in rewound if each.state != "paused"])
    covered |= {each.name for each in rewound if each.after(stops)[1]}
    results = {each.name: _STOPPED if each.name in covered else None for each in rewound}
    if not dry_run:
        schedules.write_stopped([each for each in stopped if each.score is None])
        free = [each for each in rewound if each.name not in covered]
        written = schedules.write(free, replicated=True, event="started")
        results |= {e.name: _CHANGED for e, done in zip(free, written, strict=True) if not done}
        # That event has also cleared their pauses.
        paused = schedules.read([each.name for each in free if each.state == "paused"])
        schedules.write((e for e in paused if e.state == "paused"), replicated=True, event="paused")
    return results


def _rewound(entry: Entry, now: datetime) -> Entry:
    assert entry.schedule is not None
    old, watermark = entry.position, _right_watermark(entry, now)
    history = tuple(each for each in old.history if each.id or each.planned <= watermark)
    fired = {*old.fired_ahead, *old.running, *(each.planned for each in history)}
    ahead = tuple(sorted(each for each in fired if each > watermark))
    kept = tuple((planned, min(waited, now)) for planned, waited in old.kept if planned <= now)
    failures = tuple(replace(each, record_at=now) for each in old.failures if each.planned <= now)
    position = replace(
        old,
        watermark=watermark,
        history=history,
        fired_ahead=ahead,
        kept=kept,
        tried=None,
        begun=old.begun and tuple(each for each in old.begun if each.planned <= watermark),
        failures=failures,
    )
    if entry.state == "quarantined":
        return replace(entry, position=position)
    return entry.evolve(entry.schedule, position)
