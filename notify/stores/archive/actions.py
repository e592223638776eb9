"""Writes and reads the audit log: who did what, in the web console and on the command line.

Most entries are rows of the table ``actions``. The listing merges them with three other tables that
name an actor: views of personal data ("reveals"), erasures of a person, and batches, which include
replays of dead letters.
"""

import re
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final

from sqlalchemy import (
    Select,
    Text,
    case,
    cast,
    exists,
    insert,
    literal,
    select,
    true,
    union_all,
)

from notify.core.storage.pages import Page
from notify.core.text.key_masking import without_api_keys
from notify.core.time.times import instant, micros
from notify.stores.archive.columns import clean
from notify.stores.archive.database import Database
from notify.stores.archive.schema import ACTIONS, BATCHES, ERASURES, REVEALS

REPLAY_ACTION: Final = "dead replay"
"""The action of sending dead letters again. Its ``subject`` is the name of the replay."""
_MAX_TEXT: Final = 500
# Release 0.4 wrote a person's name, without quotes, among the options of this command.
WITH_NAME: Final = "person set"
_NAME: Final = re.compile(r"(?s)--name .*?(?=(?: --[a-z]+(?: [^-\s]\S*)?)*$)")


@dataclass(frozen=True, kw_only=True, slots=True)
class ActionEntry:
    """An entry of the audit log.

    ``action`` has the words of the command, like "batch pause", and ``subject`` is what it acted
    on.
    """

    at: datetime
    actor: str
    action: str
    subject: str
    detail: str


def store_action(
    archive: Database,
    actor: str,
    action: str,
    subject: str,
    detail: str,
    at: datetime | None = None,
) -> None:
    """Records what somebody is about to do, or what they began at the time ``at``.

    API keys in the texts are masked. Raises ``StoreUnavailable``.
    """
    texts = {"actor": actor, "action": action, "subject": subject, "detail": detail}
    values = {name: clean(without_api_keys(text), _MAX_TEXT) for name, text in texts.items()}
    with archive.writing() as connection:
        connection.execute(insert(ACTIONS).values(at=micros(at or datetime.now(UTC)), **values))


def was_done_since(archive: Database, action: str, subject: str, since: datetime) -> bool:
    """Whether this action on this subject was logged since then. Raises ``StoreUnavailable``."""
    columns = ACTIONS.c
    wanted = columns.subject == subject, columns.action == action, columns.at >= micros(since)
    with archive.reading() as connection:
        return bool(connection.scalar(select(exists().where(*wanted))))


def list_actions(
    archive: Database,
    *,
    limit: int,
    before: int | None = None,
    actor: str = "",
    action: str = "",
    subject: str = "",
) -> Page[ActionEntry, int]:
    """Returns a page of entries, newest first, and the value of ``before`` for the next page.

    ``before`` is a time in microseconds. ``actor``, ``action`` and ``subject`` are case-insensitive
    substrings that an entry must contain; ``subject`` may also match the entry's detail. Raises
    ``StoreUnavailable``.
    """

    def newest(limit: int | None, since: int = 0) -> Select[Any]:
        """Selects the newest matching entries of all tables.

        Each table is limited separately before they are merged, so that none is read to its end.
        """
        parts = []
        for source in _sources():
            at, who, what, name, detail = source.selected_columns
            source = source.where(at >= since, true() if before is None else at < before)
            for column, text in ((who, actor), (what, action), (name + " " + detail, subject)):
                if text:
                    source = source.where(column.icontains(clean(text), autoescape=True))
            parts.append(source.order_by(at.desc()).limit(limit).subquery().select())
        entries = union_all(*parts).subquery()
        return select(entries).order_by(entries.c.at.desc()).limit(limit)

    with archive.reading() as connection:
        rows = connection.execute(newest(limit + 1)).all()
        last = rows[limit - 1].at if len(rows) > limit else None
        # A page takes all entries of its last microsecond, or the next one would skip some.
        tied = last is not None and rows[limit].at == last
        rows = connection.execute(newest(None, rows[limit].at)).all() if tied else rows[:limit]
    return Page([*map(_entry, rows)], last)


def _entry(row: Any) -> ActionEntry:
    return ActionEntry(**row._asdict() | {"at": instant(row.at), "detail": masked_detail(row)})


def masked_detail(row: Any) -> str:
    """Returns an entry's detail without the person's name, which 0.4 and earlier stored."""
    return str(_NAME.sub("--name ***", row.detail) if row.action == WITH_NAME else row.detail)


def _sources() -> list[Any]:
    """Returns a query for each of the four tables of the log, with the columns of ``actions``."""
    actions, reveals, batches, erasures = ACTIONS.c, REVEALS.c, BATCHES.c, ERASURES.c
    shown = cast(reveals.letters, Text) + " shown"
    erased = cast(erasures.letters, Text) + " dead letters"
    kind = case((batches.source.startswith('{"replay"'), REPLAY_ACTION), else_="batch")
    # A replay that already has a row in ``actions`` is left out of the batches, so that it is
    # listed only once.
    in_console = exists().where(actions.subject == batches.name, actions.action == REPLAY_ACTION)
    return [
        select(actions.at, actions.actor, actions.action, actions.subject, actions.detail),
        select(reveals.at, reveals.actor, literal("reveal"), reveals.what, shown),
        select(erasures.at, erasures.actor, literal("privacy erase"), literal("a person"), erased),
        select(batches.created_at, batches.actor, kind, batches.name, literal("")).where(
            ~in_console
        ),
    ]
