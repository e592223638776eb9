"""``notify find``: gathers what it shows of a search's result, and gives that as JSON."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from typing import Any, Final

from notify.config import Settings
from notify.core.kinds import PARENT_KINDS
from notify.core.lifecycle.receipts import AppliedReceipt
from notify.core.lifecycle.record import NotificationRecord, State
from notify.errors import LedgerUnavailable
from notify.formats.recipients import mask
from notify.lookup.agenda import AgendaItem, WaitingRun
from notify.lookup.directory_matches import cause_report
from notify.lookup.find import Found, sequences_in
from notify.lookup.record_report import record_report
from notify.lookup.replies import RecordedReply
from notify.lookup.sequence_timeline import SequenceTimeline
from notify.lookup.standstills import Standstills
from notify.lookup.status import look_up_many
from notify.lookup.status_report import explained_report, summary_report
from notify.lookup.story import Story
from notify.lookup.unclaimed import UNSEEN_TEXT
from notify.schedules.store import Schedules
from notify.stores import Stores
from notify.stores.directory.suppressions import Suppression

RECEIPT_COLUMNS: Final = ("receipt_at", "receipt_says")


@dataclass(frozen=True, kw_only=True, slots=True)
class FindReport:
    """The result of a search, with what ``notify find`` looks up in addition."""

    found: Found
    recorded: Sequence[Mapping[str, Any]]
    """A row for each record of the page."""
    unrecorded: Sequence[Mapping[str, Any]]
    """A row for each notification that has no record yet."""
    stories: Sequence[Story]
    """Those of the page's parents and waiting notifications, whose records do not say enough."""
    sequences: Sequence[SequenceTimeline]
    recurring: Sequence[AgendaItem] = ()
    waiting: Sequence[WaitingRun] = ()
    replies: Sequence[RecordedReply] = ()

    @property
    def has_matches(self) -> bool:
        found = self.found
        rows = self.recorded, self.unrecorded, found.others.records
        others = found.people, found.directory, self.recurring, self.replies, self.sequences
        return any((*rows, *others))

    def gaps(self) -> Iterator[str]:
        """Yields a sentence for each way in which the report may be incomplete."""
        found = self.found
        for listed in (found.agenda, found.replies):
            if listed:
                yield from listed.gaps
        if found.lacks_country_code:
            yield "If this is a phone number, give it with its country code, like +491701234567."
        if found.more_people:
            yield "More people have this address than are shown."
        if found.has_unseen:
            yield UNSEEN_TEXT
        if found.others.next:
            yield "other_messages has only the latest; search for an address to see all."


def gather_report(
    found: Found,
    stores: Stores,
    schedules: Schedules,
    *,
    is_filtered: bool,
    is_first_page: bool,
    with_standstills: bool,
) -> FindReport:
    """Completes a search's result. Raises ``StoreUnavailable``, but needs no Redis.

    A search that ``is_filtered`` by a state or a result shows only notifications.
    """
    stories: list[Story] = []
    sequences: list[SequenceTimeline] = []
    if not found.without_redis:
        with suppress(LedgerUnavailable):
            if is_first_page and not is_filtered:
                sequences = sequences_in(found, stores, schedules)
            stories = _stories(found.page.records, stores, schedules)
            if with_standstills:
                add = Standstills(stores, schedules).added_to
                stories = [*map(add, stories)]
                found = replace(found, unrecorded=[*map(add, found.unrecorded)])
    report = FindReport(
        found=found,
        recorded=_recorded_rows(found.page.records, stories, stores),
        unrecorded=_unrecorded_rows(found),
        stories=stories,
        sequences=sequences,
    )
    if is_filtered:
        return report
    return replace(
        report,
        recurring=[each for each in found.scheduled.values() if not each.story],
        waiting=found.agenda.waiting if found.agenda else (),
        replies=found.replies.items if found.replies else (),
    )


def _stories(
    records: Sequence[NotificationRecord], stores: Stores, schedules: Schedules
) -> list[Story]:
    ids = [each.id for each in records if each.kind in PARENT_KINDS or each.state is State.WAITING]
    return [each for each in look_up_many(ids, stores, schedules) if each.state]


def _recorded_rows(
    records: Sequence[NotificationRecord], stories: Sequence[Story], stores: Stores
) -> list[dict[str, Any]]:
    explained = {each.id: explained_report(each) for each in stories}
    receipts = stores.records.receipts([each.id for each in records])
    return [
        record_report(each)
        | explained.get(each.id, {})
        | _deciding_receipt(each, receipts.get(each.id, ()))
        for each in records
    ]


def _deciding_receipt(
    record: NotificationRecord, receipts: Iterable[AppliedReceipt]
) -> dict[str, Any]:
    """The columns of the receipt that has decided the record's state, if one has."""
    for each in receipts:
        receipt = each.receipt
        if (each.generation, receipt.state.value) == (record.generation, record.state):
            return {"receipt_at": receipt.at, "receipt_says": receipt.detail or record.state}
    return dict.fromkeys(RECEIPT_COLUMNS)


def _unrecorded_rows(found: Found) -> list[dict[str, Any]]:
    scheduled = found.scheduled
    return [
        summary_report(each)
        | explained_report(each)
        | {"send_at": each.scheduled and each.scheduled["at"]}
        | ({"send_at": scheduled[each.id].due_at} if each.id in scheduled else {})
        for each in found.unrecorded
    ]


def find_report(report: FindReport, settings: Settings) -> dict[str, Any]:
    """The report as ``notify find --json`` prints it."""
    found, named = report.found, report.found.directory
    return {
        "notifications": report.recorded,
        "next": found.page.next,
        "keep_sent_seconds": settings.archive.keep_sent,
        "tenants": [
            {"id": each.id, "name": each.name, "endpoints": named.endpoints.get(each.id, [])}
            for each in named.tenants
        ],
        "has_unseen": found.has_unseen,
        "subscribers": named.topic_size,
        "schedules": [each.json_report for each in report.recurring],
        "sequences": [each.status.to_dict() for each in report.sequences],
        "other_messages": [*map(record_report, found.others.records)],
        "waiting": [*map(asdict, report.waiting)],
        "replies": [*map(asdict, report.replies)],
        "suppressions": [*map(_suppression_report, found.suppressions)],
        "unrecorded": report.unrecorded,
        "people": [{"id": each.id, "key": each.key} for each in found.people],
        "gaps": [*report.gaps()],
    }


def _suppression_report(entry: Suppression) -> dict[str, Any]:
    report = {"channel": entry.channel, "recipient": mask(entry.recipient), "scope": entry.scope}
    return report | {"causes": [*map(cause_report, entry.causes)]}
