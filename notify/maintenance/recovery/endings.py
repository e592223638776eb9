"""Gives a final state to each notification whose message is gone."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import asdict, replace
from datetime import UTC
from typing import Final

from notify.archiver.mover import move_waiting
from notify.core.directory.preferences import ERASED_TEXT
from notify.core.family import ancestor_ids, digest_in_family, parent_id
from notify.core.kinds import PARENT_KINDS, Kind
from notify.core.labels import InternalLabels
from notify.core.lifecycle.record import NotificationRecord, State
from notify.core.lifecycle.status import FAILED_STATES, dead_state, record_ending
from notify.core.outcomes import Reason
from notify.core.time.times import EPOCH
from notify.maintenance.recovery.evidence import LossEvidence
from notify.maintenance.recovery.open_digests import publish_digest, resumed_digest
from notify.maintenance.recovery.repairs import OnExamined, Repair, RepairAction
from notify.maintenance.recovery.stranded import Stranded, find_stranded
from notify.schedules.store import Schedules
from notify.stores import Stores
from notify.stores.archive.callbacks import OUTBOXES, published_callbacks, requeue_callbacks
from notify.stores.cancellations import Candidate, covering_each, items_in, not_cancelled
from notify.stores.ledger import HistoryEntry
from notify.stores.ledger.cancellations import AcceptedAs
from notify.stores.ledger.families import UNKNOWN_MEMBER
from notify.stores.ledger.recovery import FinalState

_GONE: Final = "its message was lost"
_ACTIONS: Final[dict[str | None, RepairAction]] = {
    Reason.LOST: RepairAction.END_LOST,
    Reason.UNKNOWN_OUTCOME: RepairAction.END_UNKNOWN,
    Reason.CANCELLED: RepairAction.END_STOPPED,
    Reason.ERASED: RepairAction.END_STOPPED,
}


def end_stranded(evidence: LossEvidence, *, apply: bool, examined: OnExamined) -> Iterator[Repair]:
    stores = evidence.stores
    with closing(Schedules(stores.settings)) as schedules:
        for page in filter(None, find_stranded(evidence, schedules, examined)):
            endings = []
            for ending in _decide(page, evidence):
                if (digest := resumed_digest(ending, evidence)) is None:
                    endings.append(ending)
                    continue
                if apply:
                    publish_digest(digest, stores)
                yield Repair(RepairAction.REPUBLISH_DIGEST, ending.record.id)
            if apply:
                mark_ancestors(endings, evidence)
                ended = stores.ledger.end_recovered(endings)
                endings = [each for each in endings if each.record.id in ended]
                _renew_letters(endings, stores)
                move_waiting(stores.stream, stores.database)
            for record in (each.record for each in endings):
                parent = parent_id(record.id, record.labels)
                action = _ACTIONS.get(record.reason, RepairAction.RECORD_FAILURE)
                yield Repair(
                    action, record.id, f"{record.kind} of {parent}" if parent else record.kind
                )


def _decide(page: Sequence[Stranded], evidence: LossEvidence) -> list[FinalState]:
    records = [each.record for each in page]
    wanted = {each.id for each in not_cancelled(records, evidence.stores)}
    erased = _erased(page, evidence.stores)
    return [
        FinalState(
            record=_ended(each, evidence, erased=record.id in erased, wanted=record.id in wanted),
            seen=each.entry,
            kept=evidence.retention(record.channel).total_seconds(),
            content_hash=each.content_hash,
            request_hash=each.request_hash,
        )
        for each, record in zip(page, records, strict=True)
    ]


def _ended(
    stranded: Stranded, evidence: LossEvidence, *, erased: bool, wanted: bool
) -> NotificationRecord:
    """Returns the record with its final state, and with a last entry of its history that says
    why."""
    record, entry = stranded.record, stranded.entry

    def ending_with(
        outcome: str, reason: Reason, detail: str, provider: str = ""
    ) -> NotificationRecord:
        last = HistoryEntry(
            generation=record.generation,
            attempt=entry.attempt + (entry.state == State.WAITING) if entry else 1,
            at=evidence.now.astimezone(UTC).isoformat(timespec="milliseconds"),
            provider=provider,
            outcome=outcome,
            reason=reason,
            detail=detail,
        )
        attempts = *record.attempts, asdict(last)
        return replace(record, reason=reason, attempts=attempts, changed_at=evidence.now)

    if erased:
        record = replace(record, state=State.SKIPPED, labels={}, attempts=(), copies=())
        return ending_with("skipped", Reason.ERASED, ERASED_TEXT)
    if (
        entry and not entry.is_lost and (reason := entry.progress.reason)
    ):  # only its dead letter was lost
        return _with_state(replace(record, reason=reason))
    # A claim that was given back has no lease. A parent's evaluation is safe to repeat.
    is_claimed = entry and entry.state == State.SENDING and entry.lease_until != EPOCH
    if entry and is_claimed and record.kind not in PARENT_KINDS:
        record = ending_with(
            "unknown", Reason.WORKER_DIED, f"{_GONE} during a send", entry.provider
        )
    elif stranded.may_be_sent or not evidence.knows_all_since(record.id, record.changed_at):
        record = ending_with("unknown", Reason.LEDGER_LOST, f"{_GONE}, and Redis has lost data")
    else:
        record = ending_with("permanent", Reason.LOST, _GONE)
    if _with_state(record).state is State.UNKNOWN:  # also after an earlier unanswered attempt
        return replace(record, state=State.UNKNOWN, reason=Reason.UNKNOWN_OUTCOME)
    return _with_state(record if wanted else replace(record, reason=Reason.CANCELLED))


def _with_state(record: NotificationRecord) -> NotificationRecord:
    return replace(record, state=dead_state(record_ending(record)))


def _erased(page: Sequence[Stranded], stores: Stores) -> set[str]:
    """Returns the ids of those whose person or address was erased after they were accepted."""
    personal = (Kind.PLAIN, Kind.RUN, Kind.MESSAGE, Kind.DIGEST)
    records, keys = [each.record for each in page], {}
    for each in records:
        labels = InternalLabels(each.labels)
        own = labels.person or each.recipient_key
        keys[each.id] = own if each.kind in personal else labels.reply_from
    wanted = {*filter(None, keys.values())}
    people, addresses = stores.people.get_many(wanted), stores.erasures.times(wanted)
    found = {
        each.id
        for each in records
        if (key := keys[each.id])
        and (
            people[key].erased_since(each.created_at)
            or each.created_at <= addresses.get(key, EPOCH)
        )
    }
    # An erasure deletes the record, which had the hash, and strips the entry.
    entries = (each.entry for each in page if each.entry and each.entry.step)
    return found | {each.id for each in entries if not (each.details or each.attempts or each.tags)}


def _renew_letters(endings: Sequence[FinalState], stores: Stores) -> None:
    """Gives a lost replay a dead letter with the content of the last one, unless that was
    edited."""
    letters = []
    for record, seen in ((each.record, each.seen) for each in endings):
        if seen and record.generation > 1 and record.state in FAILED_STATES:
            rows = stores.dead_letters.get(record.id)
            same = [
                e.letter
                for e in rows
                if e.letter.notification and e.letter.content_hash == seen.content_hash
            ]
            letters += [
                each.evolve(
                    generation=record.generation,
                    reason=record.reason,
                    detail=_GONE,
                    attempts=(*each.attempts, *record.attempts),
                    first_queued=record.created_at,
                    dead_at=record.changed_at,
                )
                for each in same[-1:]
            ]
    if letters:
        stores.dead_letters.add(letters)


def mark_ancestors(endings: Sequence[FinalState], evidence: LossEvidence) -> None:
    """Marks the ancestors of those that have failed, also through digests, as incomplete."""
    stores = evidence.stores
    failed = [each.record for each in endings if each.record.state in FAILED_STATES]
    found, members = set[str](), defaultdict[str, set[str]](set)

    def mark(id: str, labels: Mapping[str, str], person: str | None) -> None:
        found.update(ancestor_ids(id, labels))
        if person is not None and (origin := InternalLabels(labels).origin) not in (None, id):
            members[str(origin)].add(person)

    for each in failed:
        named = InternalLabels(each.labels).person or UNKNOWN_MEMBER
        mark(
            each.id, each.labels, {Kind.RUN: each.recipient_key, Kind.MESSAGE: named}.get(each.kind)
        )
    for digest in filter(None, {digest_in_family(each.id, each.labels) for each in failed}):
        for item, _, person in items_in(digest, stores):
            found.add(item.id)
            mark(item.id, item.labels, person)
    kept = (evidence.now - evidence.horizon).total_seconds()
    stores.ledger.add_incomplete_members(members, kept)
    stores.ledger.mark_incomplete(found, kept)


def resend_callbacks(
    evidence: LossEvidence, *, apply: bool, examined: OnExamined
) -> Iterator[Repair]:
    """Queues the lost callbacks again that were certainly not sent. The archive has their
    content."""
    stores, oldest = evidence.stores, evidence.now - evidence.retention("webhook")
    pages = ((e, page) for e in OUTBOXES for page in published_callbacks(stores.database, e))
    for outbox, page in pages if evidence.queues else ():
        entries, lost = stores.ledger.records(page), {}
        for id, (_, name, at) in page.items():
            if entry := entries.get(id):
                is_lost = entry.is_lost and at < entry.changed_at
            else:
                is_certain = oldest < at and evidence.knows_all_since(id, at)
                is_lost = is_certain and evidence.queues.cover("webhook", "normal", at)
            if is_lost:
                lost[id] = Candidate(AcceptedAs(id, {"callback": name}, at, at, 1), None, "")
        cancellations = covering_each([*lost.values()], stores)
        wanted = [id for id, each in zip(lost, cancellations, strict=True) if not each]
        if apply and wanted:
            requeue_callbacks(stores.database, outbox, [page[id][0] for id in wanted])
        yield from (Repair(RepairAction.RESEND_CALLBACK, id) for id in wanted)
        examined(len(page))
