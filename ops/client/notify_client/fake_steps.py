"""Plans a sequence's steps from an exported site, as the API would, for ``FakeClient``."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta, timezone, tzinfo
from typing import Any, Final
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from notify_client.fake_checks import require

_JUST_PASSED: Final = timedelta(minutes=5)
_MAX_SPAN: Final = timedelta(days=400)
_LONGEST_LIFETIME: Final = timedelta(days=366)


@dataclass
class _Step:
    file: Mapping[str, Any]
    recipient: tuple[str | None, int]
    at: datetime
    is_overdue: bool
    limits: list[datetime]
    """The times at which it expires, whatever the other steps are."""


def plan_steps(
    steps: Sequence[Mapping[str, Any]],
    new: Mapping[str, Any],
    start: datetime,
    stored_zone: Callable[[str], str | None],
) -> list[dict[str, Any]]:
    """Returns the status of each step at the start. ``new`` is checked, and has its full id."""
    planned = [_plan(each, new, start, stored_zone) for each in steps]
    return [
        {
            "name": step.file["name"],
            "id": f"{new['id']}:{step.file['name']}",
            "workflow": step.file["workflow"],
            "at": step.at.isoformat(),
            "expires_at": _expiry(step, planned, new.get("priority")),
            "state": "skipped" if step.is_overdue else "scheduled" if step.at > start else "queued",
            "reason": "overdue" if step.is_overdue else None,
        }
        for step in planned
    ]


def _plan(
    step: Mapping[str, Any],
    new: Mapping[str, Any],
    start: datetime,
    stored_zone: Callable[[str], str | None],
) -> _Step:
    first, topic = str(new["person"]), step["topic"]
    person = None if topic else str(new["roles"][step["role"]]) if step["role"] else first
    given = (new.get("to") or {}).get("zone") if person == first else None
    name = given or (person and stored_zone(person))
    anchor = _read_anchor(new["variables"][step["of"]]) if step["of"] else start
    try:
        zone = ZoneInfo(name) if name else getattr(anchor, "tzinfo", None) or UTC
    except (ValueError, ZoneInfoNotFoundError):
        require(not given, "to/zone", "is not a known time zone")
        raise
    offset = timedelta(seconds=-step["before"] if step["before"] else step["after"] or 0)
    if isinstance(anchor, datetime):
        day, end = anchor.astimezone(zone).date(), anchor
    else:
        day, end = anchor, _instant(anchor + timedelta(days=1), time(), zone)
    due = (
        _instant(day + offset, time.fromisoformat(step["time"]), zone)
        if step["time"]
        else end + offset
    )
    field = f"variables/{step['of']}" if step["of"] else "sequence"
    problem = f"makes the step {step['name']} due more than {_MAX_SPAN.days} days from now"
    require(due <= start + _MAX_SPAN, field, problem)
    at, limits = max(due, start), [] if step["before"] is None else [end]
    is_overdue = due < start - _JUST_PASSED or any(each <= at for each in limits)
    if step["lifetime"]:
        limits.append(at + timedelta(seconds=step["lifetime"]))
    local = (due if is_overdue else at).astimezone(zone)
    at = local.astimezone(timezone(local.utcoffset() or timedelta()))
    return _Step(step, (person, topic), at, is_overdue, limits)


def _expiry(own: _Step, steps: Sequence[_Step], priority: str | None) -> str | None:
    file, limits = own.file, [*own.limits]
    if own.is_overdue or (file["has_digest"] and (file["priority"] or priority) != "urgent"):
        return None
    is_timed = any(file[key] is not None for key in ("after", "before", "of"))
    if is_timed and not file["even_if_acknowledged"]:
        later = [e for e in steps if e.recipient == own.recipient and e.at > own.at]
        later = [each for each in later if not each.is_overdue]
        limits += (
            each.at
            for each in later
            if each.at == min(one.at for one in later)
            if file["before"] is not None or each.file["workflow"] == file["workflow"]
        )
    return min(*limits, own.at + _LONGEST_LIFETIME).isoformat() if limits else None


def _read_anchor(value: str) -> date | datetime:
    return date.fromisoformat(value) if len(value) <= 10 else datetime.fromisoformat(value)


def _instant(day: date, time_of_day: time, zone: tzinfo) -> datetime:
    """Of a repeated time the first counts, and a skipped one is read with the earlier offset."""
    return datetime.combine(day, time_of_day, zone).astimezone(UTC)
