"""Cancels one notification with its descendants."""

from notify.core.labels import InternalLabels
from notify.operations.broadcasts import broadcast_status
from notify.operations.cancel import cancel_id, cancel_one
from notify.schedules.store import Schedules
from notify.stores import Stores


def cancel_broadcast(
    id: str, stores: Stores, schedules: Schedules, *, by: str, dry_run: bool = False
) -> None:
    """Stops a broadcast, and those of its runs and messages that have not been sent.

    It needs the archive only for an id of which Redis has no progress, note or schedule.
    """
    ledger = stores.ledger
    note, schedule = ledger.admission(id), schedules.read([id])[0].schedule
    labels = (note and note.labels) or (schedule and schedule.labels) or {}
    if InternalLabels(labels).origin != id and stores.fan_outs.get(id) is None:
        broadcast_status(id, stores, schedules)
    if schedule is not None:
        cancel_one(id, ledger, schedules, by=by, dry_run=dry_run)
    elif not dry_run:  # also if it has failed, because its earlier runs may still wait
        cancel_id(id, ledger, stores.settings, by=by)
