"""Who did what: the console's actions, together with what commands record in the archive."""

from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final

from sqlalchemy import Subquery, Text, case, cast, exists, insert, literal, select, union_all

from notify.archive.database import Database
from notify.archive.letters import clean, instant, micros
from notify.archive.schema import ACTIONS, BATCHES, ERASURES, REVEALS

REPLAY_ACTION: Final = "dead replay"
"""The subject of this action is the name of the replay."""
_MAX_TEXT: Final = 500


@dataclass(frozen=True, kw_only=True, slots=True)
class ActionEntry:
    """``action`` has the words of the command, like "batch pause"."""

    at: datetime
    actor: str
    action: str
    subject: str
    detail: str


def note_action(archive: Database, actor: str, action: str, subject: str, detail: str) -> None:
    """Record what somebody is about to do. Raises ``StoreUnavailable``."""
    texts = {"actor": actor, "action": action, "subject": subject, "detail": detail}
    values = {name: clean(text, _MAX_TEXT) for name, text in texts.items()}
    with archive.writing() as connection:
        connection.execute(insert(ACTIONS).values(at=micros(datetime.now(UTC)), **values))


def list_actions(
    archive: Database,
    *,
    limit: int,
    before: int | None = None,
    actor: str = "",
    action: str = "",
    subject: str = "",
) -> tuple[list[ActionEntry], int | None]:
    """Return a page, newest first, and the ``before`` of the next one, in microseconds.

    Entries must contain the given texts; ``subject`` may also be in their detail. Raises
    ``StoreUnavailable``.
    """
    entries = _all_entries()
    query = select(entries).order_by(entries.c.at.desc())
    about = entries.c.subject + " " + entries.c.detail
    for column, text in ((entries.c.actor, actor), (entries.c.action, action), (about, subject)):
        if text:
            query = query.where(column.icontains(clean(text), autoescape=True))
    if before is not None:
        query = query.where(entries.c.at < before)
    with archive.reading() as connection:
        rows = connection.execute(query.limit(limit + 1)).all()
        last = rows[limit - 1].at if len(rows) > limit else None
        # A page takes all entries of its last microsecond, or the next one would skip some.
        tied = last is not None and rows[limit].at == last
        rows = connection.execute(query.where(entries.c.at >= last)).all() if tied else rows[:limit]
    return [ActionEntry(**row._asdict() | {"at": instant(row.at)}) for row in rows], last


def _all_entries() -> Subquery:
    """The four tables that name an actor, with the columns of ``actions``."""
    actions, reveals, batches, erasures = ACTIONS.c, REVEALS.c, BATCHES.c, ERASURES.c
    shown = cast(reveals.letters, Text) + " shown"
    erased = cast(erasures.letters, Text) + " dead letters"
    kind = case((batches.source.startswith('{"replay"'), REPLAY_ACTION), else_="batch")
    in_console = exists().where(actions.subject == batches.name, actions.action == REPLAY_ACTION)
    parts: list[Any] = [
        select(actions.at, actions.actor, actions.action, actions.subject, actions.detail),
        select(reveals.at, reveals.actor, literal("reveal"), reveals.what, shown),
        select(erasures.at, erasures.actor, literal("privacy erase"), literal("a person"), erased),
        select(batches.created_at, batches.actor, kind, batches.name, literal("")).where(
            ~in_console
        ),
    ]
    return union_all(*parts).subquery()
