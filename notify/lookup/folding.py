"""Leaves out of a list the runs and digests that say nothing which their messages do not."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Final

from notify.core.family import departed_items, joined_digest, message_ids, parent_id
from notify.core.kinds import Kind
from notify.core.lifecycle.record import NotificationRecord, State
from notify.core.workflows.history import Cause, passed_channels, read_history
from notify.core.workflows.results import NOT_CONFIRMED
from notify.lookup.listing import ListedPage, list_notifications
from notify.schedules.store import Schedules
from notify.stores.archive import RecordFilter, RecordStore

_MAX_READS: Final = 5


def list_folded(wanted: RecordFilter, records: RecordStore, schedules: Schedules) -> ListedPage:
    """Like ``list_notifications``. It reads on, a few times, until half a page is left."""
    page = list_notifications(wanted, records, schedules)
    # These filters separate runs from their messages.
    if wanted.states or wanted.result or wanted.channel or wanted.provider:
        return page
    kept = _fold(page.records, wanted, records)
    for _ in range(_MAX_READS - 1):
        if not page.next or page.searched_to or 2 * len(kept) >= wanted.limit:
            break
        page = list_notifications(replace(wanted, cursor=page.next), records, schedules)
        kept += _fold(page.records, wanted, records)
    return replace(page, records=kept)


def omissions(run: NotificationRecord) -> list[str]:
    """What only the run's history says: skipped channels, and a last step that is unconfirmed."""
    events = read_history(run.attempts)
    shown = passed_channels(events)
    if run.result_cause == NOT_CONFIRMED:
        shown += [each for each in events if each.cause == Cause.NOT_DELIVERED][-1:]
    return [each.detail for each in shown]


def _fold(
    page: Sequence[NotificationRecord], wanted: RecordFilter, records: RecordStore
) -> list[NotificationRecord]:
    known = {each.id: each for each in page}
    if missing := {id for each in page for id in _successors(each)} - known.keys():
        latest = (each[-1] for each in records.get_many(missing).values() if each)
        known |= {each.id: each for each in latest if _is_selected(each, wanted)}
    return [each for each in page if not _is_represented(each, known)]


def _successors(run: NotificationRecord) -> list[str]:
    """The ids of the messages and the digest that can stand for an uneventful run."""
    if run.state is not State.ROUTED or run.kind not in (Kind.RUN, Kind.DIGEST) or omissions(run):
        return []
    digest = joined_digest(run.id, run.attempts) if run.kind is Kind.RUN else None
    return [*message_ids(run.attempts), *([digest] if digest else [])]


def _is_represented(run: NotificationRecord, listed: Mapping[str, NotificationRecord]) -> bool:
    ids = _successors(run)
    return bool(ids) and all(id in listed and _continues(listed[id], run.id) for id in ids)


def _continues(successor: NotificationRecord, run_id: str) -> bool:
    if successor.kind is Kind.DIGEST:
        return run_id not in departed_items(successor.attempts)
    return parent_id(successor.id, successor.labels) == run_id


def _is_selected(record: NotificationRecord, wanted: RecordFilter) -> bool:
    """Whether another page of this list has the record. A digest lacks the labels of its items."""
    return (
        dict(wanted.labels).items() <= record.labels.items()
        and wanted.template in (None, record.template)
        and (wanted.application is None or record.id.startswith(f"{wanted.application}:"))
        and (wanted.since is None or wanted.since <= record.created_at)
        and (wanted.until is None or record.created_at < wanted.until)
    )
