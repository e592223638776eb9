"""Counts a parent's descendants, and names those that need attention.

A broadcast's are counted by the archive. Any other parent has few, which ``family`` has read.
Functions raise ``LedgerUnavailable`` and ``StoreUnavailable``.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any, Final, assert_never

from notify.batches.cancelled_letters import letter_cancellations
from notify.core.family import digest_in_family, parent_id
from notify.core.kinds import Kind
from notify.core.labels import DIGEST_LABEL
from notify.core.lifecycle.record import NotificationRecord, Result, State
from notify.core.lifecycle.status import FAILED_STATES
from notify.core.outcomes import Reason
from notify.core.workflows.broadcasts import FanOutProgress
from notify.core.workflows.runs import PERSON, HistoryKind
from notify.lookup.broadcast_counts import count_not_started, current_results
from notify.lookup.family import seconds_known
from notify.lookup.run_outcome import concerning_failures, fan_out_remarks, needs_action
from notify.lookup.story import UNRECORDED, Descendant, Descendants, Story
from notify.schedules.store import Schedules
from notify.stores import Stores
from notify.stores.archive import DeadLetterFilter
from notify.stores.archive.records import descendants as archived
from notify.stores.archive.records.descendants import StateCounts
from notify.stores.archive.records.rows import record_of_letter
from notify.stores.cancellations import items_in, not_cancelled

MAX_ATTENTION: Final = 20
# So many of a broadcast's failures are checked for cancellations of their own.
_EXAMINED: Final = 100


def with_descendants(story: Story, stores: Stores, schedules: Schedules) -> Story:
    """Adds the counts of its descendants to a story from ``family.with_children``."""
    match kind := story.kind:
        case Kind.RUN | Kind.DIGEST:
            return replace(story, descendants=_of_small_family(story, None, stores))
        case Kind.EVENT:
            found = _of_small_family(story, recorded_progress(story.history), stores)
        case Kind.BROADCAST:
            found = _of_broadcast(story, stores, schedules)
        case Kind.PLAIN | Kind.MESSAGE | Kind.DELIVERY | Kind.CALLBACK | Kind.HEARTBEAT:
            return story
        case _:
            assert_never(kind)
    story = replace(story, descendants=found)
    if story.state is State.SKIPPED and story.reason == Reason.NO_ENDPOINT and story.messages:
        story = replace(story, headline="skipped at first: its endpoints were disabled")
    return replace(story, headline="; ".join([story.headline, *fan_out_remarks(story)]))


def _of_small_family(parent: Story, progress: FanOutProgress | None, stores: Stores) -> Descendants:
    messages = [each for source in (parent, *parent.digests) for each in source.messages]
    counts = StateCounts((each.details.channel or "", each.state) for each in messages)
    if progress:
        counts["webhook", None] += max(0, progress.published - len(messages))
    kept = seconds_known(stores.settings)
    digests = Counter[str | None](each.state for each in parent.digests)
    attention = [
        Descendant(id=each.id, kind=each.kind, state=each.state, reason=each.reason)
        for each in concerning_failures(parent)
        if each.state and needs_action(each)
    ]
    return _summary(counts, digests, attention, progress, _without_record(parent, kept))


def _of_broadcast(parent: Story, stores: Stores, schedules: Schedules) -> Descendants:
    progress = stores.fan_outs.get(parent.id) or recorded_progress(parent.history)
    if not (progress or parent.ledger or parent.record):  # no worker has begun it
        return Descendants(results={str(each): 0 for each in Result})
    counts = archived.count_descendants(stores.database, parent.id)
    digests = archived.count_digests(stores.database, parent.id)
    if progress:
        runs = sum(number for (channel, _), number in counts.items() if channel == PERSON)
        counts[PERSON, None] += max(0, progress.published - runs)
    kept, states = stores.settings.archive.keep_sent, {*digests, *(state for _, state in counts)}
    is_well = bool(kept) and states.isdisjoint((*FAILED_STATES, State.SKIPPED))
    attention = [*_needing_attention(parent, stores, is_well=is_well)]
    if parent.records and archived.erased_since(stores.database, parent.records[0].created_at):
        kept = 0
    without_record = _without_record(parent, kept)
    found = _summary(counts, digests, attention, progress, without_record)
    return replace(
        found,
        results=_results(parent, counts, without_record, stores, schedules),
        not_started=count_not_started(parent.state, progress),
    )


def _results(
    broadcast: Story, counts: StateCounts, without_record: str, stores: Stores, schedules: Schedules
) -> dict[str, int]:
    """Counts a broadcast's runs by result.

    A run that has no stored result yet is pending. One whose id was taken is missed.
    """
    results = current_results(broadcast.id, broadcast.cancelled_at, stores, schedules)
    if counts[PERSON, State.FAILED]:
        results[Result.MISSED] += archived.count_taken(stores.database, broadcast.id)[PERSON]
    if _without_record(broadcast, stores.settings.archive.keep_sent) == State.QUEUED:
        runs = sum(number for (channel, _), number in counts.items() if channel == PERSON)
        gone = counts[PERSON, None] if without_record == UNRECORDED else 0
        results[Result.PENDING] += max(0, runs - gone - results.total())
    return {str(each): results[each] for each in Result}


def _summary(
    counts: StateCounts,
    digests: Counter[str | None],
    attention: Sequence[Descendant],
    progress: FanOutProgress | None,
    without_record: str,
) -> Descendants:
    by_state = Counter[str]()
    by_channel: dict[str, dict[str, int]] = {}
    for (channel, state), number in (+counts).items():
        by_state[str(state or without_record)] += number
        if state:
            by_channel.setdefault(channel, {})[str(state)] = number
    of_digests = Counter[str]()
    for state, number in digests.items():
        of_digests[str(state or without_record)] += number
    return Descendants(
        by_state=dict(sorted((by_state + of_digests).items())),
        runs=by_channel.pop(PERSON, {}),
        digests=dict(of_digests),
        messages=by_channel,
        attention=tuple(dict.fromkeys(attention))[:MAX_ATTENTION],
        progress=progress,
    )


def _without_record(parent: Story, kept: float) -> str:
    """Returns the state of a child without a record: queued, unless its record may be gone by
    now."""
    last = parent.ledger or parent.record
    is_recent = kept and last and datetime.now(UTC) - last.changed_at < timedelta(seconds=kept)
    return State.QUEUED if is_recent else UNRECORDED


def recorded_progress(history: Sequence[Mapping[str, Any]]) -> FanOutProgress | None:
    """What the parent's last event says, which outlasts Redis's copy."""
    for entry in reversed(history):
        if entry.get("reason") == HistoryKind.BROADCAST:
            with suppress(ValueError):
                published, excluded, audience = map(int, str(entry.get("code")).split(","))
                return FanOutProgress(published=published, excluded=excluded, audience=audience)
    return None


def _needing_attention(broadcast: Story, stores: Stores, *, is_well: bool) -> Iterator[Descendant]:
    """Yields the broadcast's descendants that need attention.

    ``is_well`` says that no descendant has failed.

    If the runs' results are not stored, every open failure counts.
    """
    archive, id, cancelled_at = stores.database, broadcast.id, broadcast.cancelled_at
    kept, limit = stores.settings.archive.keep_sent, _EXAMINED + 1
    found, is_unfilled = archived.open_concerns(archive, id, kept, limit=limit)
    if cancelled_at:
        found = archived.open_failures(archive, id, limit=limit, cancelled_at=cancelled_at)
    elif not is_well and (is_unfilled or _without_record(broadcast, kept) == UNRECORDED):
        found += archived.open_failures(archive, id, limit=limit)
        found += () if kept else _failures_of_unlinked_digests(id, stores)
    yield from _named(found, stores)
    letters = (
        [] if cancelled_at or is_well else archived.open_conflicts(archive, id, limit=_EXAMINED)
    )
    for letter, cancellation in zip(letters, letter_cancellations(letters, stores), strict=True):
        if letter.id and not cancellation:
            yield Descendant(
                id=letter.id, kind=letter.kind, state=State.FAILED, reason=letter.reason
            )


def _named(records: Sequence[NotificationRecord], stores: Stores) -> Iterator[Descendant]:
    """Yields a ``Descendant`` for each record that is not cancelled.

    Records beyond the first ``_EXAMINED`` are included unchecked, so that none is hidden.
    """
    for each in (*not_cancelled(records[:_EXAMINED], stores), *records[_EXAMINED:]):
        yield Descendant(id=each.id, kind=each.kind, state=each.state, reason=each.reason)


def _failures_of_unlinked_digests(id: str, stores: Stores) -> Iterator[NotificationRecord]:
    """Yields the records of recently failed digests that have one of this broadcast's items.

    If routed runs are not recorded, only Redis knows the items of the latest failed digests.
    """
    wanted = DeadLetterFilter(
        labels=((DIGEST_LABEL, "true"),), needs_attention=True, limit=_EXAMINED
    )
    for row in stores.dead_letters.find(wanted):
        if record := record_of_letter(row.letter):
            items = items_in(digest_in_family(record.id, record.labels) or "", stores)
            if any(parent_id(each.id, each.labels) == id for each, *_ in items):
                yield record
