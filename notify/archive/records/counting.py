"""Counts the records that have a label."""

from sqlalchemy import func, select

from notify.archive.database import Database
from notify.archive.records.rows import label_key
from notify.archive.schema import NOTIFICATION_LABELS


def count_labelled(archive: Database, name: str, value: str) -> dict[str, dict[str, int]]:
    """Return the numbers by channel and state. This reads one range of an index, and no record."""
    index = NOTIFICATION_LABELS.c
    query = select(index.channel, index.state, func.count())
    query = query.where(index.label == label_key(name, value)).group_by(index.state, index.channel)
    counts: dict[str, dict[str, int]] = {}
    with archive.reading() as connection:
        for channel, state, count in connection.execute(query):
            counts.setdefault(channel, {})[state] = count
    return counts
