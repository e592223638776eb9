"""Finds out whether the cancellation of a digest's item has come in time.

Store the cancellation first. Every later step of the digest then leaves the item out, so only what
the digest has rendered until now can still carry it.
"""

import time
from typing import Any, Final

from notify.core.family import message_ids, messages_without
from notify.core.labels import RUN_LABEL
from notify.core.lifecycle.record import State
from notify.core.lifecycle.status import StatusEvidence, derive_state, may_have_arrived
from notify.stores import Stores
from notify.stores.archive import DeadLetterFilter
from notify.stores.archive.ids import latest_states
from notify.stores.archive.records.digest_items import digests_of
from notify.stores.cancellations import covering_each, items_in
from notify.stores.ledger import Ledger, LedgerEntry
from notify.stores.ledger.digests import Membership

# For how many seconds it waits for a worker that is evaluating the digest.
_PATIENCE: Final = 2.0
_UNSENT: Final = (None, State.QUEUED, State.WAITING, State.FAILED, State.UNKNOWN)


def digest_of(id: str, stores: Stores) -> str | None:
    """Returns the digest that a run has joined. Raises ``Unavailable``."""
    joined = stores.digests.membership(id)
    return joined.digest.id if joined else digests_of(stores.database, [id]).get(id)


def leaves_its_digest(id: str, joined: Membership, ledger: Ledger, *, dry_run: bool) -> bool:
    """Takes an item out of its digest, unless that has closed. Returns whether it is out."""
    if dry_run:
        return joined.withdrawn or joined.digest.closed_at is None
    return ledger.withdraw(id, joined.digest)


def stop_item(id: str, digest: str, stores: Stores, *, dry_run: bool) -> str | None:
    """Applies a cancellation to a digest's item.

    Returns what it is too late for, as a clause. None means that the cancellation keeps the item
    out of a message, and that no further message carries it. Raises ``Unavailable``.
    """
    ledger = stores.ledger
    record = _between_steps(digest, stores)
    is_busy = record is not None and record.state == State.SENDING
    if joined := stores.digests.membership(id):  # a split may have moved it meanwhile
        if joined.withdrawn:
            return None
        if joined.digest.id != digest:
            return stop_item(id, joined.digest.id, stores, dry_run=dry_run)
    fixed = ledger.runs.get(digest).messages
    history, state = _history_and_state(digest, record, stores)
    rendered = {*fixed, *message_ids(history), *ledger.run_messages(digest)}
    if state is None and not joined:  # Its record has been purged.
        letters = stores.dead_letters.find(DeadLetterFilter(labels=((RUN_LABEL, digest),)))
        state, rendered = State.ROUTED, {each.letter.id or "" for each in letters}
    if not rendered and not is_busy and state is not State.ROUTED:
        # A dead letter keeps its items for a deliberate replay. Any other replay drops this one.
        if joined and not dry_run and state is not State.FAILED:
            ledger.withdraw(id, joined.digest, even_if_closed=True)
        return None

    items = items_in(digest, stores)
    others = [each for each in items if each.accepted.id != id]
    is_last = bool(items) and all(covering_each(others, stores))
    if is_busy and not is_last:
        return "a worker is rendering the digest's next message"
    carrying = rendered - {*messages_without(id, history)}
    stops_something = state is not State.ROUTED or carrying != rendered
    for message, evidence in sorted(_evidence(digest, record, carrying, stores).items()):
        own = derive_state(evidence)
        if own is State.SENDING:
            return f"{message} is being sent"
        if own in _UNSENT and not is_last:
            return f"{message} is already rendered, and stays unchanged for the other items"
        stops_something |= own is not State.UNDELIVERED and not may_have_arrived(evidence)
    return None if stops_something else "a provider has got, or may have got, each of its messages"


def carries_cancelled_item(message: str, digest: str, stores: Stores) -> bool:
    """Whether a digest's message was rendered with an item that a cancellation covers now."""
    items = items_in(digest, stores)
    covering = zip(items, covering_each(items, stores), strict=True)
    if not (cancelled := [each.accepted.id for each, found in covering if found]):
        return False
    history, _ = _history_and_state(digest, stores.ledger.record(digest), stores)
    return any(message not in messages_without(id, history) for id in cancelled)


def _between_steps(digest: str, stores: Stores) -> LedgerEntry | None:
    deadline = time.monotonic() + _PATIENCE
    while (record := stores.ledger.record(digest)) and record.state == State.SENDING:
        if time.monotonic() > deadline:
            break
        time.sleep(0.05)
    return record


def _history_and_state(
    digest: str, record: LedgerEntry | None, stores: Stores
) -> tuple[list[dict[str, Any]], State | None]:
    if record and record.state != State.ROUTED:
        return [*record.attempts], record.progress.state
    unarchived = stores.stream.find(digest, record.changed_at) if record else None
    records = [unarchived] if unarchived else stores.records.get(digest)
    state = State.ROUTED if record else records[-1].state if records else None
    return [entry for each in records for entry in each.attempts], state


def _evidence(
    digest: str, record: LedgerEntry | None, ids: set[str], stores: Stores
) -> dict[str, StatusEvidence]:
    own, taken = stores.ledger.children(digest, record.content_hash if record else "", ids)
    missing = ids - {*own, *taken}
    archived = latest_states(stores.database, missing) if missing else {}
    found = {id: StatusEvidence(ledger=each.progress) for id, each in own.items()}
    return found | {id: StatusEvidence(record=archived.get(id)) for id in missing}
