"""The limits on a schedule's timing fields, which are checked before these are parsed. Pure.

They apply to new values from a request or a command. Stored schedules, copies and configuration
files may exceed them, because 0.6 and earlier had no limits.
"""

from collections.abc import Mapping
from typing import Any, Final

from notify.config.cron import step_problem
from notify.core.directory.quiet_hours import normalize_span, size_problem
from notify.errors import FieldProblem, InvalidSchedule
from notify.schedules.recurrence import Recurrence

MAX_TIMING_TEXT: Final = 256
MAX_QUIET_SPANS: Final = 7 * 24
"""One for each hour of the week. The spans are parsed once, and cost nothing at a lookup."""
_FIELDS: Final = (*Recurrence.model_fields, "jitter", "spread", "misfire", "expires_after")


def check_timing(values: Mapping[str, Any], stored: Recurrence | None = None) -> None:
    """Raises ``InvalidSchedule`` for a value above its limit, unless it is the ``stored`` one.

    Wrong types are left for ``read_schedule`` to refuse.
    """
    for key in _FIELDS if isinstance(values, Mapping) else ():
        texts = _texts(values.get(key))
        if (problem := _problem(key, texts)) and not _is_same(texts, getattr(stored, key, None)):
            raise InvalidSchedule(FieldProblem(key, problem))


def _problem(key: str, texts: list[str]) -> str | None:
    if key == "quiet":
        return size_problem(texts, MAX_QUIET_SPANS)
    if any(len(each) > MAX_TIMING_TEXT for each in texts):
        return f"must have at most {MAX_TIMING_TEXT} characters"
    return step_problem(texts[0]) if key == "cron" and texts else None


def _is_same(texts: list[str], stored: Any) -> bool:
    old = _texts(stored)
    return len(texts) == len(old) and [*map(normalize_span, texts)] == [*map(normalize_span, old)]


def _texts(value: Any) -> list[str]:
    if isinstance(value, Mapping):
        value = [*value.values()]
    items = value if isinstance(value, list | tuple) else [value]
    return [each for each in items if isinstance(each, str)]
