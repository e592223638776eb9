"""Counts and finds in the archive the notifications that a broadcast or an event has caused.

One request can become a *family* of notifications. A broadcast starts a *run* of a workflow for
each person, and each run sends messages; an event causes webhook deliveries. These *descendants*
have a label with the id of the broadcast or event, which is the parameter ``id`` here. Status
lookups use this module to summarize a family, and to list its failures.

Two cases complicate the queries. A run may be an *item* of a *digest*, which combines several runs
and sends the messages for them, so those are reached through the item's *link* to its digest. And a
descendant's id may be *taken* by an unrelated notification. It then has no record, only a dead
letter with the reason ``conflict``.

Every query starts from one range of an index, and reaches the rest by key, so its cost grows with
the family and not with the archive. Functions raise ``StoreUnavailable``.

The queries use these values from other modules:

- ``BROADCAST_LABEL``: the name of the family's label, also in the family of an event.
- ``RUN_LABEL``: the label in which a message names the run or digest that has sent it.
- ``generation``: which send of an id a record or letter is about. A replay begins a new one.
- ``DEAD_STATES``: cancelled, failed and unknown, the states that can have a dead letter.
- ``FAILED_STATES``: failed, unknown, and undelivered according to the provider.
- ``INTENDED_REASONS``: cancelled, a suppressed address or a disabled endpoint.
- ``OPEN`` and ``REPLAYED``: nobody has dealt with a dead letter yet, or it was sent again.
"""

from collections import Counter
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from datetime import datetime
from functools import cache
from typing import Any, Final

from sqlalchemy import (
    JSON,
    ColumnElement,
    Connection,
    Select,
    bindparam,
    case,
    cast,
    false,
    func,
    select,
    true,
    union_all,
)

from notify.core.channels import CHANNELS
from notify.core.deadletter import DeadLetter
from notify.core.labels import BROADCAST_LABEL, RUN_LABEL, InternalLabels
from notify.core.lifecycle.record import NotificationRecord, State
from notify.core.lifecycle.status import DEAD_STATES, FAILED_STATES, INTENDED_REASONS
from notify.core.outcomes import Reason
from notify.core.time.times import micros
from notify.stores.archive.columns import clean
from notify.stores.archive.database import Database, among
from notify.stores.archive.letters.rows import OPEN, REPLAYED, from_row
from notify.stores.archive.records.digest_items import select_links
from notify.stores.archive.records.listing import table_of_names
from notify.stores.archive.records.results import preview_results
from notify.stores.archive.records.rows import STATES, label_key, record_from_row
from notify.stores.archive.schema import (
    DEAD_LETTERS,
    ERASURES,
    LABELS,
    NOTIFICATION_LABELS,
    NOTIFICATIONS,
)

StateCounts = Counter[tuple[str, str | None]]
"""Counts by channel and state. The state is None for a failed notification that an operator has
sent again (a *replay*), until that send has a record.
"""

_RECORDS: Final = NOTIFICATIONS.c
# The *label index* has an entry for each label of each id's latest record: the label's hash, and
# the record's state, channel and row number (``seq``). Dead letters (the stored copies of failed
# notifications) have their labels in another table, ``LABELS``.
_INDEX: Final = NOTIFICATION_LABELS.c
_LETTERS: Final = DEAD_LETTERS.c
# These columns are wrapped in expressions, so that the planner cannot use an index on them, which
# would span all families. Every ``+ ""`` and ``+ 0`` in this module hides a column in that way.
_LATEST: Final = func.coalesce(_RECORDS.latest, false())
_STATE: Final = _RECORDS.state + ""
_IS_CONFLICT: Final = _LETTERS.reason + "" == str(Reason.CONFLICT)
# Makes PostgreSQL join by index, in the written order. For a large family it would otherwise read
# whole tables.
_BY_KEY_ONLY: Final = """
SELECT set_config('enable_hashjoin', 'off', true), set_config('enable_mergejoin', 'off', true),
       set_config('enable_seqscan', 'off', true), set_config('join_collapse_limit', '1', true)
"""


def count_descendants(archive: Database, id: str) -> StateCounts:
    """Counts the descendants by channel and state, including the messages of digests.

    The digests themselves are not counted. A descendant whose id was taken counts as failed.
    """
    with _reading(archive) as connection:
        counts = _count_labelled(connection, id)
        if _has_digests(connection, id):
            counts += _count_in_digests(connection, id)
    for channel, number in count_taken(archive, id).items():
        counts[channel, State.FAILED.value] += number
    return +counts


def _count_in_digests(connection: Connection, id: str) -> StateCounts:
    """Counts the messages that digests have sent for the broadcast's runs."""
    counts, keys = StateCounts(), (_INDEX.state, _INDEX.channel)
    # For each state and channel, count all messages, and the failed ones that were replayed.
    letter = select(_letter_state()).select_from(NOTIFICATIONS).where(_RECORDS.seq == _INDEX.seq)
    of_dead = case((_INDEX.state.in_(DEAD_STATES), letter.scalar_subquery()))
    numbers = func.count(), func.count().filter(of_dead == REPLAYED)
    query = _digests_messages(id).add_columns(*keys, *numbers).group_by(*keys)
    for state, channel, number, replayed in connection.execute(query):
        counts.update({(channel, state): number - replayed, (channel, None): replayed})
    return counts


def _has_digests(connection: Connection, id: str) -> bool:
    return connection.execute(select_links(id).limit(1)).first() is not None


def _may_have_conflicts(connection: Connection, id: str) -> bool:
    return _has_digests(connection, id) or _may_have_letter(
        connection, id, "reason", Reason.CONFLICT
    )


def _may_have_letter(connection: Connection, id: str, column: str, value: str) -> bool:
    """A quick check whether the family could have a dead letter with this value in ``column``.

    It looks for any such letter between the times of the family's first and last letter. Replays
    and conflicts are rare, so these three index lookups usually save reading all the family's
    letters.
    """
    parameters = {"id": clean(id), "value": str(value)}
    return connection.scalar(_first_letter_with(column), parameters) is not None


@cache
def _first_letter_with(column: str) -> Select[Any]:
    own = LABELS.c.name == BROADCAST_LABEL, LABELS.c.value == bindparam("id")
    first, last = (
        select(end(LABELS.c.dead_at)).where(*own).scalar_subquery() for end in (func.min, func.max)
    )
    wanted = _LETTERS[column] == bindparam("value"), _LETTERS.dead_at.between(first, last)
    return select(_LETTERS.dead_at).where(*wanted).limit(1)


def _count_labelled(connection: Connection, id: str) -> StateCounts:
    """Counts the descendants outside digests.

    Each state and channel is counted as a range of the index, which is much faster than grouping.
    """
    rows = connection.execute(
        _count_ranges(), {"id": clean(id), "label": label_key(BROADCAST_LABEL, id)}
    )
    counts = +StateCounts({(channel, state): number for channel, state, number in rows})
    # Move the failures that were replayed, and have no newer record yet, to the state None.
    if _may_have_letter(connection, id, "state", REPLAYED):
        # Go from the family's replayed letters to each id's latest record, and count the record if
        # it is still that of the failed send.
        replayed = select(_RECORDS.channel, _RECORDS.state, func.count(_RECORDS.seq.distinct()))
        replayed = replayed.select_from(LABELS).join(
            DEAD_LETTERS, _LETTERS.seq == LABELS.c.dead_seq
        )
        replayed = replayed.join(NOTIFICATIONS, _RECORDS.id == _LETTERS.id + "").where(
            *(LABELS.c.name == BROADCAST_LABEL, LABELS.c.value == clean(id)),
            *(_LETTERS.state + "" == REPLAYED, ~_IS_CONFLICT, _LETTERS.id != clean(id)),
            *(_LATEST, _RECORDS.generation == _LETTERS.generation, _STATE.in_(DEAD_STATES)),
        )
        for channel, state, number in connection.execute(
            replayed.group_by(_RECORDS.channel, _RECORDS.state)
        ):
            counts.update({(channel, state): -number, (channel, None): number})
    return counts


@cache
def _count_ranges() -> Select[Any]:
    """Selects each channel and state, with the number of records that have the parent's label."""
    states, channels = table_of_names(STATES), table_of_names(CHANNELS)
    state, channel = states.c.name, channels.c.name
    entries = select(func.count()).where(
        _INDEX.label == bindparam("label"),
        _INDEX.state == state,
        _INDEX.channel == channel,
    )
    parent = select(func.count()).where(
        _RECORDS.id == bindparam("id"), _LATEST, state == _STATE, _RECORDS.channel == channel
    )
    # The broadcast or event itself (the parent) has the label too, and must not be counted.
    number = entries.scalar_subquery() - parent.scalar_subquery()
    return select(channel, state, number).select_from(states.join(channels, true()))


def count_taken(archive: Database, id: str) -> Counter[str]:
    """Counts by channel the descendants whose ids were taken by unrelated notifications."""
    with _reading(archive) as connection:
        if not _may_have_conflicts(connection, id):
            return Counter()
        taken = _conflicts(id, _LETTERS.channel, _LETTERS.id).distinct().subquery().c.channel
        rows = connection.execute(select(taken, func.count()).group_by(taken))
        return Counter({row[0]: row[1] for row in rows})


def count_digests(archive: Database, id: str) -> Counter[str | None]:
    """Counts by state the digests that contain one of the broadcast's runs."""
    links = _links(id)
    state = select(_RECORDS.state).where(_RECORDS.id == links.c.digest, _LATEST).scalar_subquery()
    states = select(state.label("state")).select_from(links).subquery().c.state
    with _reading(archive) as connection:
        rows = connection.execute(select(states, func.count()).group_by(states))
        return Counter({row[0]: row[1] for row in rows})


def descendant_ids(archive: Database, id: str) -> list[str]:
    """Returns the ids of the descendants outside digests, including ids that were taken.

    The result has no limit, so use this only for a small family.
    """
    recorded = _labelled(id).join(NOTIFICATIONS, _RECORDS.seq == _INDEX.seq)
    queries = recorded.add_columns(_RECORDS.id), _conflicts(id, _LETTERS.id)
    with _reading(archive) as connection:
        return sorted({each for query in queries for each in connection.scalars(query)})


def open_failures(
    archive: Database, id: str, *, limit: int, cancelled_at: datetime | None = None
) -> list[NotificationRecord]:
    """Returns the failed descendants whose dead letters nobody has dealt with yet.

    Those that ended for one of the ``INTENDED_REASONS`` are left out. If the family was cancelled
    at ``cancelled_at``, only those that were replayed afterwards count.
    """
    reason, states = func.coalesce(_RECORDS.reason, ""), (*FAILED_STATES, State.SKIPPED)
    # A failure is a failed record, or one that was skipped because its address was no longer the
    # person's. Its dead letter must be open, if it has one.
    is_open = (
        _STATE.in_(FAILED_STATES) | (_STATE.in_(states) & (reason == str(Reason.UNREACHABLE))),
        reason.not_in([*map(str, INTENDED_REASONS)]),
        func.coalesce(_letter_state(), OPEN) == OPEN,
    )
    own, *_ = sources = _in_states(id, states)
    if cancelled_at:
        # Keep only the descendants outside digests. A replay's record has a generation above 1, and
        # the replay's time as ``created_at``.
        sources = [own.where(_INDEX.created_at >= micros(cancelled_at), _RECORDS.generation > 1)]
    return _first_records(archive, [each.where(*is_open) for each in sources], limit)


def _in_states(id: str, states: Collection[State]) -> list[Select[Any]]:
    """Returns three queries for the family's records in these states.

    They select the descendants outside digests, the digests, and the digests' messages.
    """
    own, of_digests = (
        each.join(NOTIFICATIONS, _RECORDS.seq == _INDEX.seq).where(state.in_(states))
        for each, state in (
            (_labelled(id), _INDEX.state),
            # The expression hides the state from PostgreSQL. If it knew how rare failures are, it
            # would start from the failures of all families.
            (_digests_messages(id), _INDEX.state + ""),
        )
    )
    return [own, _carrying_digests(id).where(_STATE.in_(states)), of_digests]


def open_concerns(
    archive: Database, id: str, keep_sent: float, *, limit: int
) -> tuple[list[NotificationRecord], bool]:
    """Returns the failures that need attention in a broadcast's runs, and a flag.

    A background job stores with each run whether it has reached its person (its result), and the
    ids of its failures that need attention (its *concerns*). This returns the records of those ids,
    unless their dead letters are closed.

    The flag is true if runs that release 0.5 or earlier has stored still lack their results, so
    that the list may be incomplete. ``keep_sent`` is the records' retention in seconds.
    """
    runs = NOTIFICATIONS.alias("runs")
    named = runs.c.result_concerns
    if archive.dialect == "sqlite":
        ids = func.json_each(named).table_valued("value")
    else:
        ids = func.json_array_elements_text(cast(named, JSON)).table_valued("value")
    with _reading(archive) as connection:
        # Compute the concerns of the runs that have changed since that job last saw them.
        judged, is_unfilled = preview_results(connection, keep_sent)
        fresh = {run.seq: new.concerns for run, new in judged if run.parent == id}
        is_fresh = among(connection, _RECORDS.id, [clean(e) for own in fresh.values() for e in own])
    # For the other runs, use the stored concerns, which are a JSON array of ids.
    stored = select().select_from(runs).join(ids, true())
    stored = stored.join(NOTIFICATIONS, _RECORDS.id == ids.c.value).order_by(runs.c.seq)
    stored = stored.where(
        runs.c.result_broadcast == label_key(BROADCAST_LABEL, id),
        named.is_not(None),
        runs.c.seq.not_in(fresh),
    )
    is_open = _LATEST, func.coalesce(_letter_state(), OPEN) == OPEN
    sources = [each.where(*is_open) for each in (stored, select().where(is_fresh))]
    found = sorted(_first_records(archive, sources, limit), key=lambda each: each.id)
    # An unrelated notification may have taken a message's id, which ``open_conflicts`` reports.
    return [each for each in found if _may_descend(each, id)], is_unfilled


def _may_descend(record: NotificationRecord, id: str) -> bool:
    """Whether a record has the family's label, or is from a digest, which serves many families."""
    labels = InternalLabels(record.labels)
    return labels.origin == id or labels.of_digest


def _first_records(
    archive: Database, sources: list[Select[Any]], limit: int
) -> list[NotificationRecord]:
    found: list[NotificationRecord] = []
    with _reading(archive) as connection:
        for source in sources:
            query = source.add_columns(NOTIFICATIONS).limit(limit - len(found))
            found += map(record_from_row, connection.execute(query))
    return found


def open_conflicts(archive: Database, id: str, *, limit: int) -> list[DeadLetter]:
    """Returns the open dead letters of the descendants whose ids were taken."""
    with _reading(archive) as connection:
        if not _may_have_conflicts(connection, id):
            return []
        letters = _conflicts(id, *_LETTERS).subquery()
        query = select(letters).where(letters.c.state + "" == OPEN).limit(limit)
        return [from_row(row._asdict()).letter for row in connection.execute(query)]


def erased_since(archive: Database, time: datetime) -> bool:
    """Whether any person was erased since then. If so, some of a family's records may be gone."""
    with archive.reading() as connection:
        last = connection.scalar(select(ERASURES.c.at).order_by(ERASURES.c.seq.desc()).limit(1))
    return last is not None and last >= micros(time)


@contextmanager
def _reading(archive: Database) -> Iterator[Connection]:
    with archive.reading() as connection:
        if archive.dialect == "postgresql":
            connection.exec_driver_sql(_BY_KEY_ONLY)
        yield connection


def _labelled(id: str) -> Select[Any]:
    """Selects the label index's entries for the descendants outside digests.

    The broadcast or event itself has the same label, and is excluded.
    """
    parent = NOTIFICATIONS.alias().c
    is_other = _INDEX.seq.not_in(select(parent.seq).where(parent.id == clean(id)))
    entries = select().select_from(NOTIFICATION_LABELS)
    return entries.where(_INDEX.label == label_key(BROADCAST_LABEL, id), is_other)


def _links(id: str) -> Any:
    """Returns a subquery of the links of the broadcast's runs, except the cancelled runs.

    A link has the digest's id (``digest``), the hash of the label that the digest's messages carry
    (``digest_label``), and the comma-separated channels whose messages were rendered without this
    run (``digest_missed``).
    """
    return select_links(id).where(_RECORDS.state != str(State.CANCELLED)).subquery()


def _carrying_digests(id: str) -> Select[Any]:
    """Selects the digests that include the broadcast's item in all of their messages."""
    links = _links(id)
    digests = select().select_from(links).join(NOTIFICATIONS, _RECORDS.id == links.c.digest)
    return digests.where(_LATEST, links.c.digest_missed == "")


def _digests_messages(id: str) -> Select[Any]:
    """Selects the label index's entries for the digests' messages with the broadcast's item."""
    links = _links(id)
    entries = select().select_from(links)
    entries = entries.join(NOTIFICATION_LABELS, _INDEX.label == links.c.digest_label)
    missed = links.c.digest_missed
    return entries.where(
        (missed == "") | ~("," + missed + ",").contains("," + _INDEX.channel + ",")
    )


def _letter_state() -> ColumnElement[str]:
    """The state of the dead letter of the enclosing query's record, or NULL."""
    own = _LETTERS.id == _RECORDS.id, _LETTERS.generation == _RECORDS.generation, ~_IS_CONFLICT
    return select(func.max(_LETTERS.state + "")).where(*own).scalar_subquery()


def _conflicts(id: str, *columns: Any) -> Select[Any]:
    """Selects these columns from the dead letters of the descendants whose ids were taken."""
    # Start from the labels of dead letters: once the family's, and once those of its digests.
    links = _links(id)
    own = select(*columns).select_from(LABELS)
    own = own.where(LABELS.c.name == BROADCAST_LABEL, LABELS.c.value == clean(id))
    of_digests = select(*columns).select_from(links)
    # The CASE hides that the label's name is a constant. Otherwise SQLite would start from all
    # letters with that label, which are those of all runs.
    name = case((links.c.digest != "", RUN_LABEL))
    named = (LABELS.c.name == name) & (LABELS.c.value == links.c.digest)
    parts = []
    for query, label in (
        (own, label_key(BROADCAST_LABEL, id)),
        (of_digests.join(LABELS, named), links.c.digest_label),
    ):
        # If the id's record belongs to this family, the id was not taken: the letter is only a
        # duplicate with different content.
        related = select(func.count()).select_from(NOTIFICATIONS)
        related = related.join(NOTIFICATION_LABELS, _INDEX.seq == _RECORDS.seq)
        related = related.where(_RECORDS.id == _LETTERS.id, _INDEX.label + 0 == label)
        letters = query.join(DEAD_LETTERS, _LETTERS.seq == LABELS.c.dead_seq)
        parts.append(
            letters.where(_IS_CONFLICT, _LETTERS.id != clean(id), related.scalar_subquery() == 0)
        )
    return union_all(*parts).subquery().select()
