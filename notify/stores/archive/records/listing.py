"""Builds the queries that list notification records newest first, without scanning the table.

The module ``search`` calls this one for filters such as a state, a template or a label. Each index
for lists is sorted by one such value, then by state, channel and time. A list reads the newest
entries of each pair of state and channel and merges them, so a rare combination is found as quickly
as a common one.

With several filters, one index is read and the other filters are checked row by row. If two values
are both common but never occur together, that would read the whole index. So a search can be
*bounded*: it stops after a fixed number of entries, at a position called the *horizon*, from which
the next page continues.

The queries use these columns of a record:

    seq           its row number
    latest        true for the newest record of an id; a notification that was sent again has more
    application   the start of its id, up to the colon; ``_INTERNAL`` has those of Notify's own ids
    result        for a run (one workflow sent to one person), whether it has reached the person
"""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

from sqlalchemy import (
    ColumnElement,
    Connection,
    Select,
    Subquery,
    Text,
    func,
    literal,
    select,
    true,
    tuple_,
    union_all,
)

from notify.core.kinds import CALLBACK_PREFIX
from notify.core.lifecycle.heartbeats import HEARTBEAT_ID
from notify.core.lifecycle.status import SENT_STATES
from notify.stores.archive.schema import NOTIFICATION_LABELS, NOTIFICATIONS

ListPosition = tuple[int, int]
"""A record's place in a list: its ``created_at`` and row number. Lists are in descending order."""
Criterion = tuple[str, Any]
"""A filter: the name of an indexed column (or "label" or "clicked"), and the required value."""

EXAMINED: Final = 3000
"""How many entries of one state and channel a bounded search checks for one page."""
_CALLBACKS: Final = CALLBACK_PREFIX.removesuffix(":")
_INTERNAL: Final = (_CALLBACKS, HEARTBEAT_ID.removesuffix(":"))


@dataclass(frozen=True, kw_only=True, slots=True)
class Listing:
    """The filters of a list.

    ``after`` and ``before`` are exclusive bounds. ``hide_internal`` leaves out the notifications
    that Notify itself creates: status callbacks and heartbeats.
    """

    states: Collection[str]
    results: Collection[str]
    channels: Collection[str]
    criteria: Sequence[Criterion]
    hide_internal: bool
    after: ListPosition | None
    before: ListPosition | None


@dataclass(frozen=True, kw_only=True, slots=True)
class _Range:
    """The records of one state and channel that match all ``criteria``.

    The index of the first criterion is read, and the others are checked row by row.
    """

    state: str
    channel: str
    criteria: Sequence[Criterion]
    hide_internal: bool

    def entries(self, listing: Listing) -> Select[Any]:
        """Selects the positions in the index, newest first, without reading any record."""
        name, value = self.criteria[0] if self.criteria else (None, None)
        index = NOTIFICATION_LABELS.c if name == "label" else NOTIFICATIONS.c
        query = select(index.created_at, index.seq)
        query = query.where(index.state == self.state, index.channel == self.channel)
        if name != "label":
            query = query.where(index.latest)
        if name == "clicked":
            query = query.where(was_clicked(bool(value)))
        elif name:
            query = query.where(index[name] == value)
        if listing.before:
            query = query.where(tuple_(index.created_at, index.seq) < listing.before)
        if listing.after:
            query = query.where(tuple_(index.created_at, index.seq) > listing.after)
        return query.order_by(index.created_at.desc(), index.seq.desc())

    def matches(self, listing: Listing) -> Select[Any]:
        """Selects those of the entries whose records pass the remaining filters."""
        query, columns = self.entries(listing), NOTIFICATIONS.c
        checks = [*self._checks()]
        if checks and self.criteria and self.criteria[0][0] == "label":
            # A subquery forces the database to begin with the label index. A join would not.
            record = select(columns.seq).where(columns.seq == NOTIFICATION_LABELS.c.seq, *checks)
            return query.where(record.scalar_subquery().is_not(None))
        return query.where(*checks)

    @property
    def may_skip_callbacks(self) -> bool:
        """Whether the range may have many callbacks, which must be read only to be left out."""
        return self.hide_internal and self.channel == "webhook"

    def _checks(self) -> Iterator[ColumnElement[bool]]:
        columns = NOTIFICATIONS.c
        for name, value in self.criteria[1:]:
            if name == "label":
                labels = NOTIFICATION_LABELS.alias().c
                found = select(labels.seq).where(labels.seq == columns.seq, labels.label == value)
                yield found.limit(1).scalar_subquery().is_not(None)
            elif name == "clicked":
                yield was_clicked(value, by_index=False)
            else:
                yield columns[name] + "" == value  # The expression hides the column's own index.
        if self.hide_internal:
            yield func.coalesce(columns.application, "").not_in(_INTERNAL)


def was_clicked(wanted: bool, *, by_index: bool = True) -> ColumnElement[bool]:
    """Returns the condition that a link in the message was clicked, or that none was.

    Without ``by_index``, it is written so that the planner cannot use the index of clicks.
    """
    at = NOTIFICATIONS.c.clicked_at if by_index else NOTIFICATIONS.c.clicked_at + 0
    return at.is_not(None) if wanted else at.is_(None)


def select_positions(
    connection: Connection, listing: Listing, *, limit: int, bounded: bool
) -> tuple[list[Select[Any]], ListPosition | None]:
    """Returns queries whose merged results begin with the ``limit`` newest matches.

    If ``bounded``, also returns the horizon: the oldest position that the queries examine. It is
    None if they reach the end of the list.
    """
    ranges, horizons = [], []
    for each in _ranges(connection, listing):
        # Only a range in which rows may be read and then rejected needs a horizon.
        if len(each.criteria) > 1 or (bounded and each.may_skip_callbacks):
            each, horizon = _by_sparsest_index(connection, each, listing)
            horizons += [horizon] if horizon and bounded else []
        ranges.append(each)
    # All ranges stop at the newest horizon, so that the merged list has no gaps. ``after`` is
    # exclusive, so subtract 1 to include the horizon itself.
    if horizon := max(horizons, default=None):
        listing = replace(listing, after=(horizon[0], horizon[1] - 1))
    return [each.matches(listing).limit(limit) for each in ranges], horizon


def _ranges(connection: Connection, listing: Listing) -> Iterator[_Range]:
    """Splits a list into the index ranges whose merged entries make it up."""
    providers = None
    for state, channel in _occupied(connection, listing):
        hide = listing.hide_internal
        whole = _Range(state=state, channel=channel, criteria=listing.criteria, hide_internal=hide)
        if listing.results:
            for result in listing.results:
                yield replace(whole, criteria=[("result", str(result)), *listing.criteria])
        elif hide and channel == "webhook" and state in SENT_STATES and not listing.criteria:
            # Callbacks can outnumber other webhooks by far. They have providers of their own, so
            # reading only the other providers' ranges skips them.
            providers = _providers(connection) if providers is None else providers
            for name in providers:
                yield replace(whole, criteria=[("provider", name)])
        else:
            yield whole


def table_of_names(names: Collection[str]) -> Subquery:
    """Returns a table with these values in its column ``name``."""
    return union_all(*(select(literal(str(each), Text).label("name")) for each in names)).subquery()


def _occupied(connection: Connection, listing: Listing) -> list[tuple[str, str]]:
    """Returns the wanted pairs of state and channel that have any record."""
    states, channels = table_of_names(listing.states), table_of_names(listing.channels)
    columns = NOTIFICATIONS.c
    newest = select(columns.created_at).order_by(columns.created_at.desc()).limit(1)
    newest = newest.where(
        columns.latest, columns.state == states.c.name, columns.channel == channels.c.name
    )
    query = select(states.c.name, channels.c.name).select_from(states.join(channels, true()))
    rows = connection.execute(query.where(newest.scalar_subquery().is_not(None)))
    return [(state, channel) for state, channel in rows]


def _providers(connection: Connection) -> list[str]:
    """Returns all providers that have records, except those of callbacks; one seek for each."""
    columns, names, last = NOTIFICATIONS.c, [], ""
    query = select(columns.provider, columns.application).where(columns.latest)
    query = query.order_by(columns.provider).limit(1)
    while row := connection.execute(query.where(columns.provider > last)).first():
        last = row.provider
        if row.application != _CALLBACKS:
            names.append(last)
    return names


def _by_sparsest_index(
    connection: Connection, whole: _Range, listing: Listing
) -> tuple[_Range, ListPosition | None]:
    """Reorders the criteria so that the one with the fewest recent entries drives the search.

    That is the one whose index reaches furthest back in time with ``EXAMINED`` entries. Also
    returns the position of the last of these entries, or None if the index has fewer.
    """
    reaches = []
    for first in range(max(1, len(whole.criteria))):
        each = replace(whole, criteria=[*whole.criteria[first:], *whole.criteria[:first]])
        last = connection.execute(each.entries(listing).offset(EXAMINED - 1).limit(1)).first()
        if last is None:
            return each, None
        reaches.append((each, (last.created_at, last.seq)))
    return min(reaches, key=lambda reach: reach[1])
