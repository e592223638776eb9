"""Recognises in SQL a routed run or digest that has left something undone without a dead letter.

Only its history says so. ``operations.lookup.run_outcome`` decides the same for a single run.
"""

from sqlalchemy import ColumnElement, Text, func, or_, select

from notify.archive.schema import NOTIFICATIONS
from notify.core.channels import CHANNELS
from notify.core.record import State
from notify.core.runs import ORDINARY_OBSTACLES, UNCONFIRMED, HistoryKind


def has_gap() -> ColumnElement[bool]:
    return _has_unbuilt_message() | _ends_unconfirmed()


def _has_unbuilt_message() -> ColumnElement[bool]:
    rest: ColumnElement[str] = NOTIFICATIONS.c.attempts
    for obstacle in ORDINARY_OBSTACLES:
        rest = func.replace(rest, f" skipped: {obstacle}", "", type_=Text)
    return NOTIFICATIONS.c.attempts.like("% skipped: %") & rest.like("% skipped: %")


def _ends_unconfirmed() -> ColumnElement[bool]:
    """Whether no message follows a step that timed out, and no late receipt has made up for it."""
    run, message = NOTIFICATIONS.c, NOTIFICATIONS.alias().c
    fallback, mark = f'"{HistoryKind.FALLBACK}","detail":"', "\n"  # JSON has no raw line break
    marked: ColumnElement[str] = run.attempts
    for detail in UNCONFIRMED:
        marked = func.replace(marked, fallback + detail, mark, type_=Text)
    # LIKE cannot say "the last mark", but a run has at most one step for each channel.
    patterns = (f"%{mark}" * steps for steps in range(1, len(CHANNELS)))
    is_last = (
        marked.like(f"{each}%") & ~marked.like(f'{each}%"{HistoryKind.MESSAGE}"%')
        for each in patterns
    )
    delivered = select(func.count()).where(
        message.id.between(run.id + ":", run.id + ";"), message.state + "" == str(State.DELIVERED)
    )
    none_delivered = delivered.correlate(NOTIFICATIONS).scalar_subquery() == 0
    return run.attempts.like(f"%{fallback}%") & or_(*is_last) & none_delivered
