"""What a downgrade loses, and the rows that its target, any earlier release, cannot read.

The migrations take back tables and columns. Values that came without a change of the tables, such
as a state or a channel, are removed here first.
"""

from typing import Final, NamedTuple

from sqlalchemy import Connection, text

WITH_CHANGE_HISTORY: Final = 12
"""From this schema on, the archive has the history of consent and the receipts' opt-outs."""
_WITH_RECORDS: Final = 2
_WITH_PEOPLE: Final = 11

_CLOSED: Final = "state IN ('routed', 'skipped')"
_OF_PEOPLE: Final = f"({_CLOSED} OR channel IN ('person', 'push', 'inbox'))"
# All generations of an id go together, so that each remaining id has its latest one.
_HAS_SUCH_ID: Final = f"id IN (SELECT id FROM notifications WHERE {_OF_PEOPLE})"
_SUCH_CALLBACKS: Final = f"state != 'opted_out' AND ({_CLOSED} OR {_HAS_SUCH_ID})"


class _Loss(NamedTuple):
    """Rows that a downgrade deletes if it goes below the schema ``since``, which added them."""

    since: int
    rows: str
    what: str


_LOSSES: Final = (
    _Loss(13, "application_activity", "sums for the console's chart of applications"),
    _Loss(13, "provider_errors", "sums for the console's chart of providers' errors"),
    _Loss(
        WITH_CHANGE_HISTORY,
        "consent_changes",
        "entries in the history of people, preferences and suppressions",
    ),
    _Loss(_WITH_PEOPLE, "inbox_items", "inbox items"),
    _Loss(
        _WITH_PEOPLE,
        f"notifications WHERE {_HAS_SUCH_ID}",
        "records of runs, push notifications, inbox items and skipped messages",
    ),
    _Loss(
        _WITH_PEOPLE,
        f"callbacks WHERE published_at IS NULL AND {_SUCH_CALLBACKS}",
        "status callbacks about those records that were not published yet",
    ),
    _Loss(10, "notifications WHERE copies IS NOT NULL", "emails' lists of cc and bcc"),
    _Loss(9, "notifications WHERE parts IS NOT NULL", "counts of an SMS's parts"),
    _Loss(_WITH_RECORDS, "notifications", "records"),
)

_REMOVALS: Final = (
    f"DELETE FROM callbacks WHERE {_SUCH_CALLBACKS}",
    f"DELETE FROM receipts WHERE NOT unmatched AND {_HAS_SUCH_ID}",
    "DELETE FROM notification_labels"
    f" WHERE seq IN (SELECT seq FROM notifications WHERE {_HAS_SUCH_ID})",
    f"DELETE FROM notifications WHERE {_HAS_SUCH_ID}",
    f"DELETE FROM activity WHERE {_OF_PEOPLE}",
)
# The state is only shown. The webhook, which still says "opted_out", is published as it is.
_KEEP_OPT_OUTS: Final = (
    "UPDATE callbacks SET state = 'sent' WHERE state = 'opted_out' AND published_at IS NULL"
)


def losses(connection: Connection, found: int, to: int) -> dict[str, int]:
    """Counts what a downgrade from the schema ``found`` deletes. This reads whole tables."""
    counts = {
        loss.what: int(connection.execute(text(f"SELECT count(*) FROM {loss.rows}")).scalar_one())
        for loss in _LOSSES
        if to < loss.since <= found
    }
    return {what: count for what, count in counts.items() if count}


def remove_unreadable(connection: Connection, found: int, to: int) -> None:
    """Prepares the rows for the migrations from the schema ``found`` back to ``to``."""
    if to < _WITH_PEOPLE <= found:
        for statement in _REMOVALS:
            connection.execute(text(statement))
    if to < WITH_CHANGE_HISTORY <= found:
        connection.execute(text(_KEEP_OPT_OUTS))
