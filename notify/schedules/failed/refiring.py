"""Sends an occurrence that the beat has given up, as a replay of its dead letter.

So the rules of replays decide whether it was replayed, cancelled or erased since.
"""

from dataclasses import replace
from datetime import datetime
from typing import Final

from notify.batches.old_letters import was_never_queued
from notify.batches.replay import Replays
from notify.batches.replay_rules import LeftOutReason, ReplayRequest
from notify.client import InternalClient
from notify.core.time.clock import site_now
from notify.errors import NotFound, PublishError, StoreUnavailable, UsageError
from notify.schedules.failed.recording import record_failures
from notify.schedules.failed.replaying import replays_on
from notify.schedules.schedule import firing_id
from notify.schedules.storage.entry import Entry, Occurrence
from notify.schedules.store import Schedules
from notify.stores import Stores

_REPLAYED: Final = (
    *(LeftOutReason.DELIVERED, LeftOutReason.ON_ITS_WAY, LeftOutReason.TAKEN),
    *(LeftOutReason.SUPERSEDED, LeftOutReason.FORGOTTEN),
)


def fire_failed(
    schedules: Schedules,
    client: InternalClient,
    entry: Entry,
    planned: datetime,
    by: str,
    *,
    unknown: bool = False,
) -> tuple[Occurrence, bool] | None:
    """Returns the occurrence, and whether it was replayed before; None if it has no failed record.

    ``unknown`` also sends one that may have arrived. Raises ``NotFound`` if it must not be sent,
    ``UsageError`` if it cannot be rendered, and ``Unavailable``.
    """
    schedule = entry.schedule
    assert schedule is not None
    id = firing_id(schedule, planned)
    if any(each.count and each.planned == planned for each in entry.position.failures):
        _record_now(schedules, client, entry.name, planned)
        raise StoreUnavailable(f"{id}: its failure is being archived; repeat the command")
    with Stores(schedules.settings) as stores:
        rows = [each for each in stores.dead_letters.get(id) if was_never_queued(each.letter)]
        if not rows:
            if any(each.id == id and each.error for each in entry.position.history):
                raise NotFound(f"{id}: has failed, but is not archived yet, or no longer")
            return None
        replays = replays_on(stores, renews_expiry=True)
        request = ReplayRequest(wanted=(rows[0].seq,), actor=by, cancelled=False, unknown=unknown)
        ((_, left_out, note),) = replays.plan(request).verdicts.values()
        if left_out is None or replays.interrupted(request):
            left_out = _run(replays, request)
            note = left_out.explanation if left_out else ""
    if left_out is LeftOutReason.UNWANTED:
        raise NotFound(f"{id}: was cancelled")
    if left_out is LeftOutReason.INVALID:
        raise UsageError(f"{id}: {note}")
    if left_out and left_out not in _REPLAYED:
        raise NotFound(f"{id}: is not sent, because {left_out.for_commands(note)}")
    return Occurrence(planned=planned, at=None if left_out else site_now(), id=id), bool(left_out)


def _run(replays: Replays, request: ReplayRequest) -> LeftOutReason | None:
    """Runs the replay of one letter, and returns why that was left out, if it was."""
    progress = replays.run(request)
    if not (progress.sent or progress.left_out):
        raise PublishError(f"it was not published; see: notify batch show {progress.batch.name}")
    return next((each for each in LeftOutReason if each in progress.left_out), None)


def _record_now(schedules: Schedules, client: InternalClient, name: str, planned: datetime) -> None:
    """Writes a record that would otherwise wait for the next day, or for a beat."""
    now = site_now()

    def make_due(entry: Entry) -> Entry:
        failures = entry.position.failures
        due = (replace(e, record_at=now) if e.planned == planned else e for e in failures)
        return replace(entry, position=replace(entry.position, failures=tuple(due)))

    schedules.update(name, make_due)
    record_failures(schedules, client, [name], now)
