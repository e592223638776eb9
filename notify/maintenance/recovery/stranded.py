"""Finds the notifications whose messages are gone, a page at a time. It changes nothing.

A claimed notification has an entry in the ledger. Any other is known only from a note, from its
parent, or from the archive. Each of these sources has a function, and ``find_stranded`` their
order.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Any

from notify.core.family import joined_digest, message_ids, parent_id
from notify.core.kinds import Kind
from notify.core.lifecycle.record import NotificationRecord, State
from notify.core.outcomes import Reason
from notify.core.time.times import read_time
from notify.core.workflows.broadcasts import LARGE_AUDIENCE
from notify.core.workflows.runs import HistoryKind
from notify.maintenance.recovery import descriptions
from notify.maintenance.recovery.evidence import LossEvidence, is_behind
from notify.maintenance.recovery.repairs import OnExamined
from notify.schedules.store import Schedules
from notify.stores.archive.records.scanning import latest_records
from notify.stores.broker.topology import DEAD
from notify.stores.ledger import LedgerEntry


@dataclass(frozen=True, slots=True)
class Stranded:
    """A notification whose message is gone.

    ``record`` has what is known of it. Its ``changed_at`` is when that was last true.
    """

    record: NotificationRecord
    entry: LedgerEntry | None = None
    content_hash: str = ""
    request_hash: str = ""
    may_be_sent: bool = False
    """Whether something else than its own entry leaves that open."""


_Pages = Iterator[list[Stranded]]


def find_stranded(evidence: LossEvidence, schedules: Schedules, examined: OnExamined) -> _Pages:
    """Yields pages of the notifications whose messages are gone.

    Children come before their parents, so that an interruption leaves none of them behind.
    """
    if max(evidence.intact_since.values()) > evidence.horizon:
        yield from _from_archive(evidence, examined)
    if evidence.unnoticed_since:
        yield from _from_resumed_digests(evidence, examined)
    if evidence.queues:
        yield from _from_broadcasts(evidence, examined)
        yield from _from_entries(evidence, examined)
        yield from _from_digests(evidence, examined)
        yield from _from_notes(evidence, schedules, examined)
        yield from _from_throttled(evidence, examined)


def find_unclaimed(evidence: LossEvidence, examined: OnExamined) -> _Pages:
    """Finds only what no worker has claimed, beginning with the cheapest source."""
    with closing(Schedules(evidence.stores.settings)) as schedules:
        yield from _from_notes(evidence, schedules, examined)
    for source in (_from_broadcasts, _from_digests, _from_entries):
        for page in source(evidence, examined):
            yield [each for each in page if each.entry is None]


def _from_entries(evidence: LossEvidence, examined: OnExamined) -> _Pages:
    stores = evidence.stores
    for size, page in stores.ledger.unsent():
        archived = _latest([each.record.id for each in page], evidence)
        claimed = stores.ledger.summaries([id for each in page for id in each.children])[0]
        children, own = list[NotificationRecord](), []
        for entry, ids in page:
            record = archived.get(entry.id)
            if record and is_behind(entry, record) and record.changed_at >= entry.changed_at:
                described, ids = record, message_ids(record.attempts)
            else:
                described = descriptions.of_entry(entry, record)
                if resumed := _resumed_at(entry, described, evidence):
                    is_gone = _is_gone(replace(described, changed_at=resumed), evidence)
                    own += [Stranded(described, entry)] if is_gone else []
                elif _has_lost_its_message(entry, record, evidence):
                    own.append(Stranded(described, entry))
                elif entry.is_lost and (at := entry.repeated_at):
                    repeat = replace(
                        described, generation=entry.generation + 1, changed_at=at, attempts=()
                    )
                    own += [Stranded(repeat, entry)] if _is_gone(repeat, evidence) else []
            if unclaimed := [id for id in ids if id not in claimed]:
                children += descriptions.of_children(described, unclaimed, stores)
        yield _unclaimed(map(Stranded, children), evidence)
        yield own
        examined(size)


def _resumed_at(
    entry: LedgerEntry, record: NotificationRecord, evidence: LossEvidence
) -> datetime | None:
    """When a recovery published a digest again, if no worker has claimed it since."""
    is_pending = record.kind is Kind.DIGEST and entry.state in (State.SENDING, State.WAITING)
    digest = evidence.stores.digests.get(entry.id) if is_pending else None
    at = digest.resumed_at if digest else None
    return at if at and at > entry.changed_at else None


def _has_lost_its_message(
    entry: LedgerEntry, record: NotificationRecord | None, evidence: LossEvidence
) -> bool:
    losses, since = evidence.queues, entry.changed_at
    channel, _, priority = entry.queue.partition(".")
    was_with_a_worker = entry.unpublished and losses.cover(channel, priority, since)
    if entry.state in (State.SENDING, State.WAITING):
        delay = entry.step.seconds if entry.step else 0
        return was_with_a_worker or losses.cover(channel, priority, since, delay)
    is_archived = record and record.generation >= entry.generation and record.state != State.WAITING
    # One without attempts is routed, was erased, or is a cancelled send_at. None has a dead letter.
    if is_archived or not entry.attempts or entry.ended_by_recovery:
        return False
    return was_with_a_worker or losses.of_queue(DEAD, since)


def _from_broadcasts(evidence: LossEvidence, examined: OnExamined) -> _Pages:
    stores = evidence.stores
    for ids in stores.ledger.partitions.scan_ids("fan-out"):
        archived = _latest(ids, evidence)
        for id, entry in stores.ledger.records(ids).items():
            if recent := stores.fan_outs.recent(id):
                parent = descriptions.of_entry(entry, archived.get(id))
                priority = "bulk" if recent.audience > LARGE_AUDIENCE else parent.priority
                parent = replace(parent, changed_at=recent.at, priority=priority)
                runs = descriptions.of_runs(parent, recent.keys, stores)
                yield _unclaimed(map(Stranded, runs), evidence)
        examined(len(ids))


def _from_digests(evidence: LossEvidence, examined: OnExamined) -> _Pages:
    stores = evidence.stores
    for page in stores.digests.scan():
        claimed = stores.ledger.summaries([each.id for each in page])[0]
        unclaimed = (descriptions.of_digest(e, stores) for e in page if e.id not in claimed)
        yield _unclaimed(map(Stranded, unclaimed), evidence)
        examined(len(page))


def _from_resumed_digests(evidence: LossEvidence, examined: OnExamined) -> _Pages:
    """Finds the due digests that a recovery has published without knowing of the restore."""
    stores = evidence.stores
    for page in stores.digests.scan():
        due = [e for e in page if e.resumed_at and e.due <= e.resumed_at and not e.closed_at]
        entries, found = stores.ledger.records([each.id for each in due]), []
        for digest in due:
            entry, record = entries.get(digest.id), descriptions.of_digest(digest, stores)
            if entry is None or entry.state in (State.SENDING, State.WAITING):
                record = descriptions.of_entry(entry, record) if entry else record
                found.append(Stranded(record, entry, may_be_sent=True))
        yield found
        examined(len(page))


def _from_notes(evidence: LossEvidence, schedules: Schedules, examined: OnExamined) -> _Pages:
    ledger = evidence.stores.ledger
    for family in ("note", "a"):  # see ``admissions.admission_keys``
        for ids in ledger.partitions.scan_ids(family):
            notes = ledger.admissions(ids)
            later = schedules.read([id for id, each in notes.items() if each.send_at])
            stored = {each.name for each in later if each.definition}
            found = (
                Stranded(descriptions.of_note(each), None, each.content_hash, each.request_hash)
                for id, each in notes.items()
                if id not in stored
            )
            yield _unclaimed(found, evidence)
            examined(len(ids))


def _from_throttled(evidence: LossEvidence, examined: OnExamined) -> _Pages:
    """Finds the lost notifications that a throttle had put into a delay queue without a claim."""
    ledger = evidence.stores.ledger
    for ids in ledger.throttled.all_ids():
        notes, found = ledger.admissions(ids), []
        for id in ids:
            if (delay := ledger.throttled.get(id)) and delay.by_throttle:
                note, record = notes.get(id), descriptions.of_throttled(id, delay)
                if note:
                    record = replace(descriptions.of_note(note), changed_at=delay.at)
                is_known_elsewhere = note or parent_id(id, delay.labels)
                if not (is_known_elsewhere and _is_gone(record, evidence)):
                    hashes = (note.content_hash, note.request_hash) if note else ("", "")
                    found.append(Stranded(record, None, *hashes))
        yield _unclaimed(found, evidence, delayed=True)
        examined(len(ids))


def _from_archive(evidence: LossEvidence, examined: OnExamined) -> _Pages:
    """Finds what Redis has forgotten as well, and the digest items that it alone had."""
    stores = evidence.stores
    for page in latest_records(stores.database, evidence.horizon):
        recent = [each for each in page if evidence.seconds_left(each) > 0]
        items = [each for each in recent if each.changed_at < evidence.home_intact_since]
        yield [*_forgotten_items(items, evidence)]
        doubtful = [
            each for each in recent if not evidence.knows_all_since(each.id, each.changed_at)
        ]
        if evidence.queues and doubtful:
            known = stores.ledger.summaries([each.id for each in doubtful])[0]
            forgotten = [each for each in doubtful if each.id not in known]
            children = (
                child
                for each in forgotten
                for child in descriptions.of_children(each, message_ids(each.attempts), stores)
            )
            # One that has a record is found through that.
            yield _unclaimed(map(Stranded, children), evidence)
            waiting = (each for each in forgotten if each.state is State.WAITING)
            yield [Stranded(each) for each in waiting if _is_gone(each, evidence, delayed=True)]
        examined(len(page))


def _forgotten_items(
    records: Sequence[NotificationRecord], evidence: LossEvidence
) -> Iterator[Stranded]:
    """Yields the next generation of each routed item that its unfinished digest no longer has."""
    stores = evidence.stores
    routed = {e.id: e for e in records if e.state is State.ROUTED and e.kind is Kind.RUN}
    joined = {id: name for id, e in routed.items() if (name := joined_digest(id, e.attempts))}
    digests = _latest([*joined.values()], evidence)
    for id, digest_id in joined.items():
        item, record = routed[id], digests.get(digest_id)
        has_ended = record and record.state is not State.WAITING and not _was_invalid(record)
        if has_ended or stores.digests.membership(id):
            continue
        entry, digest = stores.ledger.record(id), stores.digests.get(digest_id)
        if entry is None or entry.generation <= item.generation:
            due = digest.due if digest else _collecting_until(record.attempts) if record else None
            lost = replace(
                item, generation=item.generation + 1, changed_at=evidence.now, attempts=()
            )
            yield Stranded(lost, entry, may_be_sent=not due or due <= evidence.home_intact_since)


def _was_invalid(digest: NotificationRecord) -> bool:
    """Whether a digest has failed before its first message, as it does without its items."""
    return (
        digest.reason == Reason.INVALID
        and digest.generation == 1
        and not message_ids(digest.attempts)
    )


def _collecting_until(history: Iterable[Mapping[str, Any]]) -> datetime | None:
    waits = (each for each in history if each.get("reason") == HistoryKind.DEFERRED)
    return next((read_time(each.get("code")) for each in waits), None)


def _unclaimed(
    candidates: Iterable[Stranded], evidence: LossEvidence, *, delayed: bool = False
) -> list[Stranded]:
    """Keeps those whose queue has lost them, and of which neither store has heard since."""
    gone = {
        each.record.id: each
        for each in candidates
        if _is_gone(each.record, evidence, delayed=delayed)
        and evidence.seconds_left(each.record) > 0
    }
    if not gone:
        return []
    for id in evidence.stores.ledger.summaries([*gone])[0]:
        del gone[id]
    for id, record in _latest([*gone], evidence).items():
        if evidence.seconds_left(record) > 0:  # or else it is of an earlier use of the id
            del gone[id]
    return [*gone.values()]


def _is_gone(record: NotificationRecord, evidence: LossEvidence, *, delayed: bool = False) -> bool:
    """Whether the notification's message may have been in a lost queue.

    A ``delayed`` one may be in any delay queue.
    """
    delays = evidence.stores.settings.broker.retry_delays if delayed else ()
    return any(
        evidence.queues.cover(record.channel, record.priority, record.changed_at, delay)
        for delay in (0, *delays)
    )


def _latest(ids: Sequence[str], evidence: LossEvidence) -> dict[str, NotificationRecord]:
    found = evidence.stores.records.get_many({*ids}) if ids else {}
    return {id: records[-1] for id, records in found.items() if records}
