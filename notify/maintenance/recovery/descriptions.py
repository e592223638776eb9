"""Puts together the record of a notification whose message is gone, from what the stores have.

What none of them knows stays empty, such as the recipient of a message that was never claimed.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import datetime

from notify.core.family import message_channel, run_id
from notify.core.kinds import Kind
from notify.core.labels import (
    APPLICATION_LABEL,
    BROADCAST_LABEL,
    DIGEST_LABEL,
    ENDPOINT_LABEL,
    PERSON_LABEL,
    RUN_LABEL,
    TENANT_LABEL,
    InternalLabels,
    without_labels,
)
from notify.core.lifecycle.record import NotificationRecord, State
from notify.core.placeholders import address_of
from notify.core.time.times import read_time
from notify.core.workflows.conditions import without_conditions
from notify.core.workflows.runs import PERSON, HistoryKind
from notify.formats.recipients import hash_recipient, mask
from notify.lookup.family import kind_of_routed
from notify.stores import Stores
from notify.stores.ledger import LedgerEntry
from notify.stores.ledger.admissions import Admission
from notify.stores.ledger.digests import Digest
from notify.stores.ledger.throttled import WaitNote


def of_entry(entry: LedgerEntry, archived: NotificationRecord | None) -> NotificationRecord:
    """Builds a record from the ledger's entry and the archived record.

    Only the archive has the recipient's hash and the callback, and all of a routed parent.
    """
    if archived and entry.created_at and archived.changed_at < entry.created_at:
        # It is of an earlier use of the id, unless a replay has followed it.
        archived = archived if archived.generation < entry.generation else None
    known = archived or _queued(entry.id, "", "normal", entry.changed_at)
    if not entry.queue:
        return replace(known, changed_at=entry.changed_at)
    channel, _, priority = entry.queue.partition(".")
    return replace(
        known,
        generation=entry.generation,
        is_second_try=entry.is_second_try,
        channel=channel,
        priority=priority,
        recipient=entry.details.get("recipient", known.recipient),
        template=entry.details.get("template", known.template),
        labels=without_conditions(entry.details.get("labels", known.labels)),
        created_at=datetime.fromisoformat(entry.first_queued),
        changed_at=entry.changed_at,
        provider=entry.provider,
        attempts=tuple(each for each in entry.attempts if each["generation"] == entry.generation),
    )


def of_note(note: Admission) -> NotificationRecord:
    """Builds a record from the HTTP API's note. A ``send_at`` is queued at its time."""
    return replace(
        _queued(note.id, note.channel, note.priority, max(note.at, note.send_at or note.at)),
        recipient=note.recipient or "",
        recipient_key=note.recipient_key,
        template=note.template,
        labels=note.labels or {},
        callback=note.callback,
    )


def of_throttled(id: str, delay: WaitNote) -> NotificationRecord:
    return replace(
        _queued(id, delay.channel, delay.priority, delay.first_queued),
        changed_at=delay.at,
        recipient=delay.recipient,
        recipient_key=delay.recipient_key,
        template=delay.template,
        labels=without_conditions(delay.labels),
    )


def of_digest(digest: Digest, stores: Stores) -> NotificationRecord:
    """Builds a digest's record. All its items have the same person, tenant and callback."""
    item = next((e for page in stores.digests.members(digest.id) for e in page.values()), None)
    tenant = InternalLabels(item.labels).tenant if item else None
    return replace(
        _queued(digest.id, PERSON, digest.priority, digest.opened_at),
        changed_at=digest.published_at or digest.opened_at,
        recipient=item.recipient if item else "",
        recipient_key=digest.person,
        template=digest.workflow,
        labels={DIGEST_LABEL: "true"} | ({TENANT_LABEL: tenant} if tenant else {}),
        callback=item.callback if item else None,
        moved=bool(item and item.callback and item.moved),
    )


def of_runs(
    broadcast: NotificationRecord, keys: Sequence[str], stores: Stores
) -> Iterator[NotificationRecord]:
    """Yields the runs to the people with these hashes, unless a worker has claimed them."""
    ids = {run_id(broadcast.id, key): key for key in keys}
    for id in stores.ledger.summaries([*ids])[0]:
        del ids[id]
    people = stores.people.get_many(ids.values())
    for id, key in ids.items():
        run = _child(broadcast, id, PERSON, {BROADCAST_LABEL: broadcast.id})
        name = people[key].id
        yield replace(run, recipient=mask(name) if name else "", recipient_key=key)


def of_children(
    parent: NotificationRecord, ids: Sequence[str], stores: Stores
) -> Iterator[NotificationRecord]:
    """Yields an event's deliveries, or the messages of a run or a digest."""
    kind = parent.kind if parent.channel else kind_of_routed(parent.id, stores)
    for id in ids:
        yield _delivery(parent, id) if kind is Kind.EVENT else _message(parent, id, kind)


def _delivery(event: NotificationRecord, id: str) -> NotificationRecord:
    endpoint = id.removeprefix(f"{event.id}:")
    delivery = _child(event, id, "webhook", {BROADCAST_LABEL: event.id, ENDPOINT_LABEL: endpoint})
    if (tenant := InternalLabels(event.labels).tenant) is None:
        return delivery
    url = address_of(tenant, endpoint)
    return replace(delivery, recipient=mask(url), recipient_key=hash_recipient("webhook", url))


def _message(run: NotificationRecord, id: str, kind: Kind) -> NotificationRecord:
    labels = {RUN_LABEL: run.id} | ({DIGEST_LABEL: "true"} if kind is Kind.DIGEST else {})
    if run.recipient_key:
        labels[PERSON_LABEL] = run.recipient_key
    events = (e for e in run.attempts if (e["reason"], e["code"]) == (HistoryKind.MESSAGE, id))
    published = next((read_time(each["at"]) for each in events), None) or run.changed_at
    message = _child(run, id, message_channel(id), labels)
    return replace(
        message,
        changed_at=min(published, run.changed_at),
        labels=without_labels(message.labels, APPLICATION_LABEL),
    )


def _child(
    parent: NotificationRecord, id: str, channel: str, labels: dict[str, str]
) -> NotificationRecord:
    """Builds a child's record from its parent's.

    For cancellations and erasures, a child is as old as its parent.
    """
    return replace(
        _queued(id, channel, parent.priority, parent.created_at),
        changed_at=parent.changed_at,
        template=parent.template,
        labels={**parent.labels, **labels},
        callback=parent.callback,
        moved=parent.moved,
    )


def _queued(id: str, channel: str, priority: str, at: datetime) -> NotificationRecord:
    return NotificationRecord(
        id=id,
        generation=1,
        state=State.QUEUED,
        channel=channel,
        priority=priority,
        recipient="",
        recipient_key="",
        created_at=at,
        changed_at=at,
    )
