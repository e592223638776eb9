"""Cancels one notification with its descendants, and says whether that has come in time.

One stored cancellation covers the whole family, because each descendant names its ancestors. The
archive is needed only for what Redis cannot tell. Functions raise ``NotFound`` and ``Unavailable``.
"""

from contextlib import suppress
from typing import Final, assert_never

from notify.core.kinds import Kind
from notify.core.labels import BROADCAST_LABEL, RUN_LABEL, InternalLabels
from notify.core.lifecycle.record import State
from notify.core.lifecycle.status import CLOSED_STATES, PENDING_STATES, SENT_STATES, dead_state
from notify.errors import NotFound, StoreUnavailable
from notify.lookup.broadcasts import fans_out
from notify.lookup.status import look_up
from notify.operations.cancelling.by_id import cancel_id, cancel_one, is_stopped
from notify.operations.cancelling.digest_item import digest_of, stop_item
from notify.operations.cancelling.recipients import unsent_recipients
from notify.schedules.store import Schedules
from notify.stores import Stores
from notify.stores.archive import DeadLetterFilter, RecordFilter

_GONE: Final = "A provider may have it, or it has been given up"
_UNSENT: Final = (State.WAITING, State.FAILED, State.CANCELLED)


def cancel_family(
    id: str, stores: Stores, schedules: Schedules, *, by: str, dry_run: bool = False
) -> str | None:
    """Cancels a notification and its descendants.

    Returns None if that has taken effect, or else a sentence that says why it came too late.
    A message that was sent can then no longer be resent.
    """
    too_late = _cancel(id, stores, schedules, by, dry_run)
    if too_late and not dry_run and _may_be_resent(id, stores, schedules):
        cancel_id(id, stores.ledger, stores.settings, by=by)
    return too_late


def _may_be_resent(id: str, stores: Stores, schedules: Schedules) -> bool:
    if not any(each.content.keep for each in stores.settings.channels.values()):
        return False
    try:
        story = look_up(id, stores, schedules)
    except StoreUnavailable:  # A cancellation also works without the archive.
        record = stores.ledger.record(id)
        return record is not None and record.state == State.SENT
    return story.state in SENT_STATES and story.kind in (Kind.PLAIN, Kind.MESSAGE)


def _cancel(id: str, stores: Stores, schedules: Schedules, by: str, dry_run: bool) -> str | None:
    if _stops_further_recipients(id, stores, by, dry_run):
        return None
    with suppress(NotFound):
        if cancel_one(id, stores.ledger, schedules, by=by, dry_run=dry_run):
            return None
        if stores.fan_outs.get(id):  # it has ended, but what it has published may wait
            return None
        if joined := stores.digests.membership(id):
            return _stop_item(id, joined.digest.id, stores, dry_run)
        record = stores.ledger.record(id)
        if (record and record.state not in CLOSED_STATES) or stores.ledger.run_messages(id):
            return _GONE
    return _cancel_archived(id, stores, schedules, by, dry_run)


def _stops_further_recipients(id: str, stores: Stores, by: str, dry_run: bool) -> bool:
    """Cancels a finished email whose first recipient may have got it already."""
    ledger = stores.ledger
    unsent = unsent_recipients(id, ledger)
    if unsent and not dry_run:
        cancel_id(id, ledger, stores.settings, by=by)
    records = ledger.records(unsent)  # A worker may have claimed them meanwhile.
    return any(is_stopped(records.get(each)) for each in unsent)


def cancel_broadcast(
    id: str, stores: Stores, schedules: Schedules, *, by: str, dry_run: bool = False
) -> None:
    """Like ``cancel_family``, only for a broadcast or an event, and never too late."""
    ledger = stores.ledger
    note, schedule = ledger.admission(id), schedules.read([id])[0].schedule
    labels = (note and note.labels) or (schedule and schedule.labels) or {}
    if not (
        InternalLabels(labels).origin == id
        or stores.fan_outs.get(id)
        or fans_out(look_up(id, stores, schedules))
        or _archived_descendants(id, stores, BROADCAST_LABEL)
    ):
        raise NotFound(f"there is no broadcast {id}")
    if schedule is not None:
        cancel_one(id, ledger, schedules, by=by, dry_run=dry_run)
    elif not dry_run:
        cancel_id(id, ledger, stores.settings, by=by)


def _cancel_archived(
    id: str, stores: Stores, schedules: Schedules, by: str, dry_run: bool
) -> str | None:
    """Like ``cancel_family``, for a notification that Redis has forgotten or compacted."""

    def store() -> None:
        if not dry_run:
            cancel_id(id, stores.ledger, stores.settings, by=by)

    story = look_up(id, stores, schedules)
    if story.details.channel is None:  # Dead letters outlive their parent's record.
        if descendants := _archived_descendants(id, stores, RUN_LABEL, BROADCAST_LABEL):
            store()
            return None if _any_stopped(descendants, stores) else _GONE
        if story.state is None:
            raise NotFound(f"nothing is known of {id}")
    too_late = None if story.state is State.CANCELLED else f"Its state is {story.state}"
    match kind := story.kind:
        case Kind.BROADCAST:
            store()
            return None
        case Kind.RUN | Kind.DIGEST | Kind.EVENT:
            store()
            if too_late and (digest := digest_of(id, stores)):
                return _stop_item(id, digest, stores, dry_run)
            if story.state in (*PENDING_STATES, State.FAILED, State.UNKNOWN):
                return None
            descendants = _archived_descendants(id, stores, RUN_LABEL, BROADCAST_LABEL)
            return None if _any_stopped(descendants, stores) else too_late
        case Kind.PLAIN | Kind.MESSAGE | Kind.DELIVERY | Kind.CALLBACK | Kind.HEARTBEAT:
            return too_late
        case _:
            assert_never(kind)


def _stop_item(id: str, digest: str, stores: Stores, dry_run: bool) -> str | None:
    too_late = stop_item(id, digest, stores, dry_run=dry_run)
    return too_late and f"It is in a digest that has closed: {too_late}"


def _archived_descendants(id: str, stores: Stores, *labels: str) -> dict[str, State]:
    """Returns the states of a page of descendants that could still be sent, found by these
    labels."""
    found: dict[str, State] = {}
    for label in labels:
        letters = stores.dead_letters.find(DeadLetterFilter(labels=((label, id),), state="open"))
        found |= {each.letter.id or "": dead_state(each.ending) for each in letters}
        page = stores.records.find(RecordFilter(labels={label: id}, state=_UNSENT))
        found |= {each.id: each.state for each in page.records}
    return found


def _any_stopped(descendants: dict[str, State], stores: Stores) -> bool:
    newer = stores.ledger.records(descendants)
    return any(state in _UNSENT and is_stopped(newer.get(id)) for id, state in descendants.items())
