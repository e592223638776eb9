"""The archive queries with which ``notify recover`` repairs the effects of a data loss.

After Redis, RabbitMQ or the archive has lost data, that command goes through the notifications'
records and dead letters to find what is missing or out of date. An id has one record for each
*generation*: sending a dead letter again (a replay) starts the next. Functions raise
``StoreUnavailable``.
"""

from collections.abc import Collection, Iterable, Iterator
from datetime import datetime
from typing import Final, NamedTuple

from sqlalchemy import select, update

from notify.core.lifecycle.record import NotificationRecord, State
from notify.core.outcomes import Reason
from notify.core.time.times import micros
from notify.stores.archive.database import Database, among
from notify.stores.archive.letters.rows import DISMISSED, OPEN, REPLAYED
from notify.stores.archive.records.rows import record_from_row
from notify.stores.archive.schema import DEAD_LETTERS, NOTIFICATIONS

_PAGE: Final = 500
_RECORDS: Final = NOTIFICATIONS.c


class LetterStanding(NamedTuple):
    """The hash of a dead letter's content, and its state, such as open or replayed."""

    content_hash: str
    state: str


def latest_records(archive: Database, since: datetime) -> Iterator[list[NotificationRecord]]:
    """Yields pages of the records that have changed since then, most recently changed first.

    Only each id's latest generation is included. This reads the whole table, and pages may be
    empty.
    """
    page = query = select(NOTIFICATIONS).order_by(_RECORDS.change.desc()).limit(_PAGE)
    oldest = micros(since)
    while True:
        with archive.reading() as connection:
            rows = connection.execute(page).all()
        if not rows:
            return
        yield [record_from_row(row) for row in rows if row.latest and row.changed_at >= oldest]
        page = query.where(_RECORDS.change < rows[-1].change)


def has_open_records(archive: Database, since: datetime, until: datetime) -> bool:
    """Whether any record that changed in that period may still have messages to send.

    That is a record that is waiting, or one in the state ``routed``: it has produced other
    notifications, as a workflow produces messages, and those may be waiting.
    """
    query = select(_RECORDS.seq).where(
        _RECORDS.changed_at.between(micros(since), micros(until)),
        _RECORDS.state.in_((State.WAITING.value, State.ROUTED.value)),
    )
    with archive.reading() as connection:
        return connection.scalar(query.limit(1)) is not None


def letter_summaries(
    archive: Database, ids: Collection[str]
) -> dict[tuple[str, int], LetterStanding]:
    """Returns the dead letters of these ids, by id and generation.

    Letters with the reason ``conflict`` are left out: each is of a different notification, which
    was refused because its id was already in use.
    """
    letters = DEAD_LETTERS.c
    # The column ``digest`` has the hash of the letter's content.
    query = select(*letters["id", "generation", "digest", "state", "reason"])
    with archive.reading() as connection:
        return {
            (row.id, row.generation): LetterStanding(row.digest or "", row.state)
            for row in connection.execute(query.where(among(connection, letters.id, ids)))
            if row.reason != Reason.CONFLICT
        }


def close_replayed_letters(archive: Database, records: Iterable[NotificationRecord]) -> None:
    """Marks the dead letters of these records' earlier generations as replayed."""
    letters = DEAD_LETTERS.c
    # An ``OPEN`` letter awaits an operator, and a ``DISMISSED`` one was set aside by an operator.
    # Adding "" keeps the planner from using the index on the state instead of that on the id.
    unreplayed = (letters.state + "").in_((OPEN, DISMISSED)), letters.reason != str(Reason.CONFLICT)
    with archive.writing() as connection:
        for each in (record for record in records if record.generation > 1):
            earlier = letters.id == each.id, letters.generation < each.generation, *unreplayed
            connection.execute(update(DEAD_LETTERS).where(*earlier).values(state=REPLAYED))
