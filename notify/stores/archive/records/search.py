"""Finds notification records in the archive by a filter, one page at a time.

The API, the console and the command line all list notifications through ``RecordFilter``. There are
three kinds of query. A *lookup* names an id, a recipient or a provider's message id, and uses the
index on that value. A *list* has only broader filters, such as a state or a template, and is
planned by the module ``listing``. With ``changed_after``, records come in the order in which they
changed, so that a client can poll for news.
"""

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import Any, Final

from sqlalchemy import (
    ColumnElement,
    Connection,
    Select,
    exists,
    false,
    func,
    select,
    tuple_,
    union_all,
)

from notify.core.channels import CHANNELS, PHONE_CHANNELS, has_phone_numbers
from notify.core.lifecycle.record import NotificationRecord, Result, State
from notify.core.time.times import instant, micros
from notify.errors import InvalidInput
from notify.formats.recipients import channel_of, hash_recipient
from notify.stores.archive.columns import clean
from notify.stores.archive.records.listing import (
    Criterion,
    Listing,
    ListPosition,
    select_positions,
    was_clicked,
)
from notify.stores.archive.records.rows import CHANGES, MAX_TEXT, STATES, label_key, record_from_row
from notify.stores.archive.schema import META, NOTIFICATION_LABELS, NOTIFICATIONS

_EXACT_FIELDS: Final = (
    "id",
    "recipient_key",
    "provider",
    "provider_id",
    "channel",
    "template",
)
# True for the latest record of an id. The column is wrapped in an expression, so that the query
# planner cannot choose the partial indexes that serve lists when another index is better.
_LATEST_UNINDEXED: Final = func.coalesce(NOTIFICATIONS.c.latest, false())
_PAGE_CURSOR: Final = re.compile(r"(-?[0-9]{1,18})_([0-9]{1,18})")
_BAD_CURSOR: Final = "must be what the previous page gave as next"
_CHANGE_CURSOR: Final = re.compile(r"[0-9]{0,18}")


@dataclass(frozen=True, kw_only=True, slots=True)
class RecordFilter:
    """Selects the records that match all given fields, with ``since <= created_at < until``.

    An id that was sent several times has a record for each send (generation), but is listed once,
    with the latest. A filter by recipient finds the latest generation that went to that recipient,
    and ``provider_id`` finds the generation that has this id. A phone number must be in E.164 form.
    ``application`` selects the ids that begin with that name and a colon.

    The newest come first, and ``cursor`` is the previous page's ``next``. With ``changed_after``,
    which is "0" at first and then the previous ``next``, they come in the order of their changes.
    """

    id: str | None = None
    recipient: str | None = None
    recipient_key: str | None = None
    with_runs_of: Sequence[str] = ()
    """Hashes of people's ids. A lookup also lists the workflow runs for these people."""
    with_addresses: Sequence[str] = ()
    """A lookup also lists what was sent to the addresses with these hashes."""
    provider: str | None = None
    provider_id: str | None = None
    state: State | Collection[State] | None = None
    result: Result | Collection[Result] | None = None
    """Selects the workflow runs with this result, or with one of these."""
    clicked: bool | None = None
    channel: str | None = None
    template: str | None = None
    labels: Mapping[str, str] | Sequence[tuple[str, str]] = ()
    application: str | None = None
    since: datetime | None = None
    until: datetime | None = None
    changed_after: str | None = None
    limit: int = 50
    cursor: str | None = None
    hide_internal: bool = False
    """Leaves Notify's own callbacks and heartbeats out of a list. Lookups ignore it."""
    bounded: bool = False
    """Limits the work for one page of a list, which may then be short although more follow."""

    @property
    def states(self) -> list[State]:
        """The wanted states as a list, which is empty if any state matches."""
        return [self.state] if isinstance(self.state, str) else sorted(set(self.state or ()))

    @property
    def results(self) -> list[Result]:
        """The wanted results as a list, which is empty if the result does not matter."""
        return [self.result] if isinstance(self.result, str) else sorted(set(self.result or ()))


@dataclass(frozen=True, kw_only=True, slots=True)
class RecordPage:
    """A page of records. ``next`` is the cursor of the next page, or None on the last page.

    With ``changed_after``, ``next`` is never None, because more changes may follow.
    """

    records: list[NotificationRecord] = field(default_factory=list)
    next: str | None = None
    searched_to: datetime | None = None
    """Where a bounded search stopped, if it did so before the page was full."""


def find_records(connection: Connection, wanted: RecordFilter) -> RecordPage:
    """Returns one page. Raises ``InvalidInput`` for an invalid cursor."""
    if wanted.changed_after is not None:
        return _changes(connection, wanted)
    horizon = None
    if _is_lookup(wanted):
        # Look up the filter itself, and each further recipient hash that it asks for.
        keys = dict.fromkeys((*wanted.with_runs_of, *wanted.with_addresses, *_twin_keys(wanted)))
        others = (replace(wanted, recipient=None, recipient_key=key) for key in keys)
        parts = [*map(_select_lookup, (wanted, *others))]
    else:
        # ``horizon`` is the position at which a bounded search stops, if it does not reach the end.
        parts, horizon = select_positions(
            connection, _listing(wanted), limit=wanted.limit + 1, bounded=wanted.bounded
        )
    rows = connection.execute(_select_newest(parts, wanted.limit + 1)).all() if parts else []
    records = [*map(record_from_row, rows[: wanted.limit])]
    if len(rows) > wanted.limit:
        last = rows[wanted.limit - 1]
        return RecordPage(records=records, next=f"{last.created_at}_{last.seq}")
    if horizon:
        following = f"{horizon[0]}_{horizon[1]}"
        return RecordPage(records=records, next=following, searched_to=instant(horizon[0]))
    return RecordPage(records=records)


def _twin_keys(wanted: RecordFilter) -> list[str]:
    """Returns the hashes of the filter's recipient on the other channels that use phone numbers.

    The list is empty if the recipient is no phone number, or the filter names a channel.
    """
    if (number := wanted.recipient) is None or wanted.channel is not None:
        return []
    channel = channel_of(number)
    others = PHONE_CHANNELS if has_phone_numbers(channel) else ()
    return [hash_recipient(each, number) for each in others if each != channel]


def cursor_before(time: datetime) -> str:
    """Returns the cursor of the page that begins with the newest record before this time."""
    return f"{micros(time)}_0"


def cursor_time(wanted: RecordFilter) -> datetime | None:
    """Returns the time at which the filter's page begins. Raises ``InvalidInput``."""
    position = _cursor_position(wanted)
    try:
        return instant(position[0]) if position else None
    except OverflowError:
        raise InvalidInput(_BAD_CURSOR, field="cursor") from None


def _cursor_position(wanted: RecordFilter) -> ListPosition | None:
    if wanted.cursor is None:
        return None
    if not (last := _PAGE_CURSOR.fullmatch(wanted.cursor)):
        raise InvalidInput(_BAD_CURSOR, field="cursor")
    return int(last[1]), int(last[2])


def _select_lookup(wanted: RecordFilter) -> Select[Any]:
    """Selects ``created_at`` and ``seq`` for a page, plus one row that shows if more follow."""
    columns = NOTIFICATIONS.c
    query = select(columns.created_at, columns.seq)
    query = query.where(*_conditions(wanted), *_within(columns.created_at, wanted))
    if position := _cursor_position(wanted):
        query = query.where(tuple_(columns.created_at, columns.seq) < position)
    return query.order_by(columns.created_at.desc(), columns.seq.desc()).limit(wanted.limit + 1)


def _listing(wanted: RecordFilter) -> Listing:
    criteria: list[Criterion] = [
        (name, clean(value, MAX_TEXT))
        for name in ("application", "template", "provider")
        if (value := getattr(wanted, name)) is not None
    ]
    if wanted.clicked is not None:
        criteria.append(("clicked", wanted.clicked))
    # A position is (``created_at``, ``seq``). With the ``seq`` -1, it lies just before all records
    # of that time.
    since, until = ((micros(at), -1) if at else None for at in (wanted.since, wanted.until))
    return Listing(
        states=wanted.states or STATES,
        results=wanted.results,
        channels=CHANNELS if wanted.channel is None else [clean(wanted.channel, MAX_TEXT)],
        criteria=[*criteria, *(("label", key) for key in _label_keys(wanted))],
        hide_internal=wanted.hide_internal,
        after=since,
        before=min(filter(None, (until, _cursor_position(wanted))), default=None),
    )


def _select_newest(parts: Sequence[Select[Any]], limit: int) -> Select[Any]:
    """Selects the newest records among those whose ``created_at`` and ``seq`` the parts select."""
    columns = NOTIFICATIONS.c
    merged = union_all(*(part.subquery().select() for part in parts)).subquery().c
    newest = select(merged.seq).order_by(merged.created_at.desc(), merged.seq.desc())
    page = select(NOTIFICATIONS).where(columns.seq.in_(newest.limit(limit)))
    return page.order_by(columns.created_at.desc(), columns.seq.desc())


def _label_keys(wanted: RecordFilter) -> list[int]:
    return [label_key(*each) for each in dict(wanted.labels).items()]


def _changes(connection: Connection, wanted: RecordFilter) -> RecordPage:
    """Returns the records that have changed since the filter's cursor, in that order."""
    columns, after = NOTIFICATIONS.c, wanted.cursor or wanted.changed_after or "0"
    # Each change to a record takes the next number from this counter, as its column ``change``.
    last = connection.execute(select(META.c.value).where(CHANGES)).scalar_one()
    # A cursor above the counter comes from another archive, or from before a backup was restored.
    if not _CHANGE_CURSOR.fullmatch(after) or int(after) > last:
        raise InvalidInput(
            "must be 0, or what the previous page gave as next", field="changed_after"
        )
    query = select(NOTIFICATIONS).where(
        columns.change.between(int(after) + 1, last),
        *_conditions(wanted),
        *_within(columns.created_at, wanted),
    )
    if not _is_lookup(wanted):
        query = query.where(_LATEST_UNINDEXED)
    rows = connection.execute(query.order_by(columns.change).limit(wanted.limit)).all()
    return RecordPage(
        records=[*map(record_from_row, rows)],
        next=str(rows[-1].change if len(rows) == wanted.limit else last),
    )


def _is_lookup(wanted: RecordFilter) -> bool:
    """Whether the filter is a lookup: it names an id, a recipient or a provider's message id."""
    return {wanted.id, wanted.recipient, wanted.recipient_key, wanted.provider_id} != {None}


def _conditions(wanted: RecordFilter) -> list[ColumnElement[bool]]:
    """Returns the filter's conditions on a row, except those on its time."""
    columns = NOTIFICATIONS.c
    found = [
        columns[name] == clean(value, MAX_TEXT)
        for name in _EXACT_FIELDS
        if (value := getattr(wanted, name)) is not None
    ]
    if wanted.states:
        found.append(columns.state.in_(wanted.states))
    if wanted.result:
        # Appending "" to a column keeps the query planner from using the column's index.
        found.append((columns.result + "").in_(wanted.results))
    if wanted.clicked is not None:
        found.append(was_clicked(wanted.clicked, by_index=False))
    if wanted.application is not None:
        # SQLite cannot know that an application has more rows than a recipient: hide its index.
        application = columns.application + "" if _is_lookup(wanted) else columns.application
        found.append(application == clean(wanted.application))
    if wanted.recipient is not None:
        channel = wanted.channel or channel_of(wanted.recipient)
        found.append(columns.recipient_key == hash_recipient(channel, wanted.recipient))
    if wanted.id or wanted.recipient or wanted.recipient_key:
        # List each id once, with its latest generation. A search by recipient alone also finds an
        # older generation, if no later one went to the same recipient.
        other = NOTIFICATIONS.alias().c
        later = select(func.count()).where(
            other.id == columns.id, other.generation > columns.generation
        )
        if not wanted.id:
            later = later.where(other.recipient_key + "" == columns.recipient_key)
        found.append(_LATEST_UNINDEXED | (later.scalar_subquery() == 0))
    for key in _label_keys(wanted):
        labels = NOTIFICATION_LABELS.alias().c
        found.append(exists().where(labels.seq == columns.seq, labels.label == key))
    return found


def _within(created_at: ColumnElement[int], wanted: RecordFilter) -> list[ColumnElement[bool]]:
    found = [] if wanted.since is None else [created_at >= micros(wanted.since)]
    return found if wanted.until is None else [*found, created_at < micros(wanted.until)]
