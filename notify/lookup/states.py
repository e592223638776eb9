"""Derives notifications' own states and cancellations, without reading their families."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import fields, replace
from datetime import datetime
from functools import partial
from typing import Any, NamedTuple

from notify.core.lifecycle.record import NotificationRecord, State
from notify.core.lifecycle.status import PENDING_STATES, StatusEvidence, derive_state
from notify.core.workflows.conditions import without_conditions
from notify.core.workflows.runs import PERSON
from notify.formats.recipients import mask
from notify.lookup.story import Details
from notify.schedules.ending import accepted_as, schedule_selectors
from notify.schedules.storage.entry import Entry
from notify.schedules.store import Schedules
from notify.stores.archive import ArchivedLetter
from notify.stores.ledger import Cancellation, Ledger, LedgerEntry
from notify.stores.ledger.admissions import Admission
from notify.stores.ledger.cancellations import APPLICATION, AcceptedAs, selectors, tag
from notify.stores.ledger.digests import Membership
from notify.stores.ledger.throttled import WaitNote


class KnownFacts(NamedTuple):
    """What the stores know of a notification, apart from its cancellations."""

    id: str
    evidence: StatusEvidence
    record: LedgerEntry | None
    entry: Entry | None
    accepted: Callable[[], AcceptedAs | None]
    details: Details
    recipient_key: str


def look_up_states(
    ids: Collection[str],
    archived: Callable[[Collection[str]], Iterable[NotificationRecord]],
    ledger: Ledger,
    schedules: Schedules,
) -> dict[str, State | None]:
    """Returns only the states that ``look_up`` gives, or None for ids that Redis does not know.

    ``archived`` reads the latest records of those that a worker has claimed.
    """
    entries = {each.name: each for each in schedules.read([*ids])}
    scheduled = schedules.statuses([*entries.values()])
    notes, claimed = ledger.admissions(ids), ledger.records(ids)
    records = {each.id: each for each in archived([*claimed])} if claimed else {}

    def facts_of(id: str) -> KnownFacts:
        live, note = claimed.get(id), notes.get(id)
        record, entry = records.get(id) if live else None, entries[id] if id in scheduled else None
        evidence = StatusEvidence(
            scheduled=scheduled[id]["state"] if entry else None,
            accepted=note is not None,
            ledger=live.progress if live else None,
            record=record,
        )
        details = known_details(record, live, note, entry, None)
        accepted = partial(known_acceptance, id, details, live, entry, note, None)
        key = next((each.recipient_key for each in (record, note) if each), "")
        return KnownFacts(id, evidence, live, entry, accepted, details, key)

    found = add_cancellations([*map(facts_of, ids)], ledger)
    return {id: derive_state(evidence) for id, (evidence, *_) in zip(ids, found, strict=True)}


def first_covering(found: Iterable[Cancellation], accepted: AcceptedAs) -> Cancellation | None:
    return next((each for each in found if each.covers_accepted(accepted)), None)


def add_cancellations(
    known: Sequence[KnownFacts], ledger: Ledger
) -> list[tuple[StatusEvidence, Cancellation | None, Membership | None]]:
    """Adds to the evidence of each notification whether a cancellation will stop it."""
    memberships = ledger.digests.memberships(e.id for e in known if e.record and _is_run(e.record))
    items, pending = dict[str, Membership](), dict[str, list[str]]()
    for each in known:
        state = derive_state(each.evidence)
        if each.id in memberships and state in (State.ROUTED, *PENDING_STATES):
            items[each.id] = memberships[each.id]
        elif state in (None, *PENDING_STATES) or (each.record and each.record.is_lost):
            pending[each.id] = _selectors_of(each)
    in_force = ledger.cancellations(*set().union(*pending.values())) if pending else {}

    def judged(facts: KnownFacts) -> tuple[StatusEvidence, Cancellation | None, Membership | None]:
        id, evidence, cancellation = facts.id, facts.evidence, None
        if id in items:
            cancellation = _item_cancellation(id, items[id], ledger)
            evidence = replace(evidence, in_digest=True)
        elif id in pending:
            cancellation = _pending_cancellation(facts, pending[id], in_force, ledger)
        evidence = replace(evidence, cancelled=cancellation is not None)
        return evidence, cancellation, memberships.get(id)

    return [*map(judged, known)]


def _is_run(record: LedgerEntry) -> bool:
    return record.state == State.ROUTED or record.queue.startswith(f"{PERSON}.")


def known_details(
    record: NotificationRecord | None,
    ledger: LedgerEntry | None,
    note: Admission | WaitNote | None,
    entry: Entry | None,
    row: ArchivedLetter | None,
) -> Details:
    """Takes each detail from the first store that has it."""
    names = [each.name for each in fields(Details)]
    sources: list[dict[str, Any]] = []
    if ledger and ledger.queue:
        channel, _, priority = ledger.queue.partition(".")
        sources.append({"channel": channel, "priority": priority, **ledger.details})
    sources += [{name: getattr(each, name) for name in names} for each in (record, note) if each]
    if entry and (schedule := entry.schedule):
        stored = {name: getattr(schedule, name) for name in names}
        sources.append(stored | {"recipient": schedule.audience})
    if row:
        letter = row.letter
        stored = {name: getattr(letter, name) for name in ("channel", "priority", "labels")}
        sources.append(stored | {"recipient": letter.recipient and mask(letter.recipient)})
    known = {k: v for source in reversed(sources) for k, v in source.items() if v is not None}
    if "labels" in known:  # 0.3 and earlier stored every label.
        known["labels"] = without_conditions(known["labels"])
    return Details(**known)


def _item_cancellation(id: str, membership: Membership, ledger: Ledger) -> Cancellation | None:
    """Finds a cancellation that keeps an item out of its digest. A closed digest may be sent."""
    digest = membership.digest
    if digest.closed_at and not membership.withdrawn:
        return None
    member = ledger.digests.member(digest.id, id)
    accepted = (
        AcceptedAs.of_item(id, member) if member else AcceptedAs.queued(id, {}, digest.opened_at)
    )
    own = selectors(id, digest.workflow, accepted.labels, digest.person)
    return first_covering(ledger.cancellations(*own).values(), accepted)


def known_acceptance(
    id: str,
    details: Details,
    record: LedgerEntry | None,
    entry: Entry | None,
    note: Admission | None,
    delay: WaitNote | None,
) -> AcceptedAs | None:
    """Returns when and how the notification was accepted, or None if no store knows."""
    if record:
        queued = datetime.fromisoformat(record.first_queued)
        return AcceptedAs.queued(id, details.labels, queued, record.generation)
    if entry:
        return accepted_as(entry)
    if note and note.send_at and note.send_at > note.at:
        return AcceptedAs.of_send_at(id, note.at, note.send_at)
    at = note.at if note else delay.first_queued if delay else None
    return AcceptedAs.queued(id, details.labels, at) if at else None


def _selectors_of(facts: KnownFacts) -> list[str]:
    """What a notification can be cancelled by, as far as that is known without its message."""
    details, schedule = facts.details, facts.entry and facts.entry.schedule
    own = selectors(facts.id, details.template, details.labels or {}, facts.recipient_key)
    return own + schedule_selectors(schedule) if schedule else own


def _pending_cancellation(
    facts: KnownFacts, own: Sequence[str], in_force: Mapping[str, Cancellation], ledger: Ledger
) -> Cancellation | None:
    """``in_force`` has the cancellations of its ``own`` selectors, and perhaps others."""
    id, record, accepted = facts.id, facts.record, facts.accepted()
    stored = {name: each for name, each in in_force.items() if name in own}
    # Of an entry of 0.2 that the archive does not have, only the hashes of these are known.
    if record and record.tags and facts.details.labels is None:
        stored = ledger.cancellations()
    if accepted is None:
        by_id = (each for each in stored.values() if each.selector in selectors(id, None, {}))
        return next((each for each in by_id if each.kind != APPLICATION), None)
    tags = record.tags if record else ()
    matching = (each for name, each in stored.items() if name in own or tag(name) in tags)
    return first_covering(matching, accepted)
