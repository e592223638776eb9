"""Looks up what happened to one notification, for ``notify status``, the API and the console."""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from typing import Any

from notify.batches.old_letters import was_never_queued
from notify.config.destinations import sandbox_names
from notify.core.family import message_ids
from notify.core.kinds import PARENT_KINDS, Kind, kind_from_labels
from notify.core.lifecycle.record import NotificationRecord, State
from notify.core.lifecycle.status import (
    DEAD_STATES,
    PENDING_STATES,
    SENT_STATES,
    StatusEvidence,
    derive_state,
    may_have_arrived,
)
from notify.core.workflows.runs import EVENT, PERSON
from notify.lookup.dead_letters import examine_letter, explain_attempts
from notify.lookup.descendants import with_descendants
from notify.lookup.family import digest_items, kind_of_routed, with_children
from notify.lookup.headlines import headline_of
from notify.lookup.provider_waits import provider_trouble, provider_wait
from notify.lookup.resends import recorded_resends
from notify.lookup.run_result import judge_story
from notify.lookup.second_tries import remark_on_tries, without_stopped_try
from notify.lookup.secrecy import exclusion_of
from notify.lookup.sources import StorySources, read_sources
from notify.lookup.states import (
    KnownFacts,
    add_cancellations,
    first_covering,
    known_acceptance,
    known_details,
)
from notify.lookup.story import Details, Reader, Story
from notify.lookup.waits import WaitReason, wait_of
from notify.schedules.ending import accepted_as, schedule_selectors
from notify.schedules.failed.failures import without_directories
from notify.schedules.storage.entry import Entry
from notify.schedules.storage.entry_store import chunks
from notify.schedules.storage.recipient_index import recipient_key
from notify.schedules.store import Schedules
from notify.stores import Stores
from notify.stores.archive import ArchivedLetter
from notify.stores.cancellations import Candidate, covering_each
from notify.stores.ledger import Cancellation, LedgerEntry
from notify.stores.ledger.admissions import Admission
from notify.stores.ledger.cancellations import AcceptedAs, tag
from notify.stores.ledger.digests import Digest, Membership
from notify.workflows.digest_runs import digest_labels


class _Stories:
    """A ``Reader`` that reads each id once, and many of them with shared round trips."""

    def __init__(self, stores: Stores, schedules: Schedules) -> None:
        self._collect = partial(_collect, stores=stores, schedules=schedules)
        self._found: dict[str, Story] = {}

    def __call__(self, id: str) -> Story:
        return self.many([id])[0]

    def many(self, ids: Sequence[str]) -> list[Story]:
        for chunk in chunks([id for id in dict.fromkeys(ids) if id not in self._found]):
            self._found.update((each.id, each) for each in self._collect(chunk))
        return [self._found[id] for id in ids]


def look_up(id: str, stores: Stores, schedules: Schedules) -> Story:
    """Collects what the schedules, the ledger and the archive know of ``id``.

    A parent comes with its family. Raises ``LedgerUnavailable`` and ``StoreUnavailable``.
    """
    read = _Stories(stores, schedules)
    story = read(id)
    if story.state is None and (digest := stores.digests.collecting(id)):
        (story,) = _collect([id], stores, schedules, implied=_note_of(digest))
    story = _complete(story, read, stores, schedules)
    items = digest_items(story, read, stores)
    return replace(story, run=(*items, *story.run)) if items else story


def look_up_many(ids: Iterable[str], stores: Stores, schedules: Schedules) -> list[Story]:
    """Like ``look_up``, but reads a shared digest once, and does not list a digest's items."""
    read = _Stories(stores, schedules)
    stories = read.many([*ids])
    read.many([id for each in stories for id in message_ids(each.history)])
    return [_complete(each, read, stores, schedules) for each in stories]


def look_up_scheduled(
    entries: Sequence[Entry], stores: Stores, schedules: Schedules
) -> list[Story]:
    """Like ``look_up_many``, for stored ``send_at``s, in a fixed number of round trips.

    Only one whose id a worker has claimed meanwhile is looked up on its own.
    """
    if not (statuses := schedules.statuses(entries)):
        return []
    claimed, notes = stores.ledger.records(statuses), stores.ledger.admissions(statuses)
    own = {each.name: schedule_selectors(each.schedule) for each in entries if each.schedule}
    in_force = stores.ledger.cancellations(*set().union(*own.values())).values()

    def story_of(entry: Entry) -> Story:
        id, note = entry.name, notes.get(entry.name)
        if id in claimed:
            return look_up(id, stores, schedules)
        evidence = StatusEvidence(scheduled=statuses[id]["state"], accepted=bool(note))
        covering = first_covering(
            (e for e in in_force if e.selector in own[id]), accepted_as(entry)
        )
        cancellation = covering if derive_state(evidence) in PENDING_STATES else None
        story = Story(
            id=id,
            state=derive_state(replace(evidence, cancelled=cancellation is not None)),
            details=known_details(None, None, note, entry, None),
            accepted_for=_accepted_for(note, entry),
            admission=note,
            scheduled=statuses[id],
            cancellation=cancellation,
        )
        now = datetime.now(UTC)
        if story.kind is Kind.RUN:
            story = replace(story, judgment=judge_story(story, now))
        return replace(story, headline=headline_of(story, stores.settings, now))

    return [story_of(each) for each in entries if each.name in statuses]


def _complete(story: Story, read: Reader, stores: Stores, schedules: Schedules) -> Story:
    """Adds to a parent what became of its family."""
    if story.state is State.ROUTED and story.details.channel is None:
        story = replace(story, implied_kind=kind_of_routed(story.id, stores))
    elif story.ledger and story.ledger.state == State.CANCELLED:  # taken out of its digest
        story = replace(story, implied_kind=Kind.RUN)
    if story.kind in PARENT_KINDS and not story.cancellation:
        story = replace(story, late_cancellation=_late_cancellation(story, stores))
    story = with_descendants(with_children(story, read, stores), stores, schedules)
    return replace(story, awaits_recovery=True) if _awaits_recovery(story, stores) else story


def _awaits_recovery(story: Story, stores: Stores) -> bool:
    states, note = {story.state, *story.descendants.by_state}, story.admission
    if states.isdisjoint((State.QUEUED, State.SENDING, State.WAITING)):
        return False
    accepted = (note.send_at or note.at) if note else None
    since = story.ledger.changed_at if story.ledger else accepted
    return since is not None and any(since < e for e in stores.queue_losses.read().times.values())


def _note_of(digest: Digest) -> Admission:
    """The admission of a new digest, which its items name before a worker has claimed it."""
    return Admission(
        id=digest.id,
        content_hash="",
        channel=PERSON,
        priority=digest.priority,
        template=digest.workflow,
        labels=digest_labels((digest.route or {}).get("tenant")),
        recipient_key=digest.person,
        at=digest.opened_at,
    )


def _collect(
    ids: Sequence[str], stores: Stores, schedules: Schedules, implied: Admission | None = None
) -> list[Story]:
    """Returns the notifications' own stories, without their families."""
    found, stories = read_sources(ids, stores, schedules, implied), []
    known = [*map(_known_facts, found)]
    judged = add_cancellations(known, stores.ledger)
    for sources, facts, verdict in zip(found, known, judged, strict=True):
        story = _derive_story(sources, facts.details, *verdict, stores)
        story = _with_letters(story, sources, stores)
        story = _with_resending(story, stores)
        stories.append(_with_headline(without_stopped_try(story), stores))
    return stories


def _known_facts(sources: StorySources) -> KnownFacts:
    id, ledger, entry, delay = sources.id, sources.ledger, sources.entry, sources.delay
    details = known_details(sources.record, ledger, sources.note or delay, entry, sources.row)
    accepted = partial(known_acceptance, id, details, ledger, entry, sources.admission, delay)
    return KnownFacts(id, sources.evidence, ledger, entry, accepted, details, sources.recipient_key)


def _derive_story(
    sources: StorySources,
    details: Details,
    evidence: StatusEvidence,
    cancellation: Cancellation | None,
    membership: Membership | None,
    stores: Stores,
) -> Story:
    """Derives the state, with any cancellation that decides it, and the history."""
    id, ledger, record, entry = sources.id, sources.ledger, sources.record, sources.entry
    admission, delay = sources.admission, sources.delay
    state = derive_state(evidence)

    earlier = [each for each in sources.records if each.generation != sources.generation]
    entries = merged_attempts(ledger, [*earlier, record] if record else earlier)
    kind = kind_from_labels(id, details.channel, details.labels or {})
    explained = explain_attempts(entries, details.channel, stores.settings, kind)
    return Story(
        id=id,
        state=state,
        may_have_arrived=may_have_arrived(evidence),
        generation=sources.generation,
        details=details,
        records=tuple(sources.records),
        record=record,
        ledger=ledger,
        accepted_for=_accepted_for(admission, entry),
        admission=admission,
        throttle_delay=delay,
        attempts=tuple(each for each in explained if each["outcome"] != EVENT),
        history=tuple(each for each in entries if each.get("outcome") == EVENT),
        membership=membership,
        wait=wait_of(ledger, stores) if ledger and state is State.WAITING else None,
        receipts=sources.receipts,
        callbacks=sources.callbacks,
        scheduled=sources.scheduled,
        cancellation=cancellation,
        sandboxes=sandbox_names(stores.settings.channels.get(details.channel or "")),
    )


def _with_letters(story: Story, sources: StorySources, stores: Stores) -> Story:
    """Adds its dead letters, and which of them a replay would send."""
    if not sources.rows:
        return story
    state, record = story.state, story.record
    letters = {each.seq: examine_letter(each, stores, reveal=False) for each in sources.rows}
    # An attempt without a response can be settled as undelivered, and then has its dead letter.
    denied = state is State.UNDELIVERED and record is not None and record.sent_at is None
    row = sources.row if (state in DEAD_STATES or denied) and not story.cancellation else None
    return replace(
        story,
        letters=tuple(facts for facts, _ in letters.values()),
        letter=letters[row.seq][0] if row else None,
        advice_by_letter={seq: advice for seq, (_, advice) in letters.items()},
        schedule_problem=_schedule_problem(row) if row else "",
    )


def _with_resending(story: Story, stores: Stores) -> Story:
    """Adds whether its content may be kept for a resend, and the resends that are recorded."""
    if (record := story.record) is None:
        return story
    channel = stores.settings.channels.get(story.details.channel or "")
    # A channel may have kept content earlier, which matters only for a message that has failed.
    may_be_resent = story.state is State.UNDELIVERED or (
        story.state in SENT_STATES and channel and channel.content.keep
    )
    return replace(
        story,
        may_have_content=not exclusion_of(record, stores.settings),
        resends=recorded_resends(record, stores) if may_be_resent else {},
    )


def _with_headline(story: Story, stores: Stores) -> Story:
    """Adds the headline, and the trouble of its providers, which the headline may name."""
    now = datetime.now(UTC)
    headline = headline_of(story, stores.settings, now) + remark_on_tries(story)
    if trouble := provider_trouble(story, stores):
        story = replace(story, provider_trouble=trouble)
    if _needs_a_provider(story, now) and (wait := provider_wait(story, stores)):
        return replace(story, headline=f"{headline}; {wait}", provider_wait=wait)
    return replace(story, headline=headline)


def _needs_a_provider(story: Story, now: datetime) -> bool:
    """Whether the notification waits for nothing but its next attempt."""
    if story.throttled_until(now):
        return False
    if wait := story.wait:
        return wait.reason is WaitReason.RETRY or bool(wait.until and wait.until <= now)
    return story.state is State.QUEUED


def _schedule_problem(row: ArchivedLetter) -> str:
    return without_directories(row.letter.detail) if was_never_queued(row.letter) else ""


def merged_attempts(
    ledger: LedgerEntry | None, records: Sequence[NotificationRecord]
) -> list[dict[str, Any]]:
    """Combines the attempts in the archive with those in the ledger.

    The ledger has the latest attempts, and forgets them all when the notification is sent.
    """
    latest = ledger.attempts if ledger else ()
    covered = {attempt["generation"] for attempt in latest}
    earlier = [each for each in records if each.generation not in covered]
    return [*(attempt for each in earlier for attempt in each.attempts), *latest]


def _accepted_for(note: Admission | None, entry: Entry | None) -> str:
    if entry and entry.schedule:
        return recipient_key(entry.schedule)
    return note.recipient_key if note else ""


def _late_cancellation(parent: Story, stores: Stores) -> Cancellation | None:
    """Finds a cancellation of a parent that it no longer stops, even if Redis has forgotten it."""
    at = parent.queued_at or (parent.ledger.changed_at if parent.ledger else None)
    if at is None or (parent.state in PENDING_STATES and not parent.membership):
        return None
    details = parent.details
    accepted = AcceptedAs.queued(parent.id, details.labels, at, parent.generation)
    (found,) = covering_each(
        [Candidate(accepted, details.template, parent.person_key or "")], stores
    )
    if found or details.labels is not None or parent.kind not in (Kind.BROADCAST, Kind.EVENT):
        return found
    # Without a record, only the hashes of its labels are known.
    tags, stored = stores.ledger.tags(parent.id), stores.ledger.cancellations().values()
    return first_covering((each for each in stored if tag(each.selector) in tags), accepted)
