"""``notify cancel``: stops notifications that have not left yet, and counts those that have."""

import re
import time
from collections import Counter
from dataclasses import dataclass, replace
from datetime import UTC, timedelta
from typing import Final

from notify.batches import outcomes
from notify.batches.batch import CANCELLED, PAUSED, PUBLISHED, RUNNING
from notify.batches.cancelling import cancel_batch
from notify.batches.store import BatchStore
from notify.core.lifecycle.record import State
from notify.core.notification import ID_PATTERN
from notify.core.time.clock import site_now
from notify.core.time.times import duration
from notify.errors import (
    LedgerUnavailable,
    NotFound,
    ShardUnavailable,
    StoreUnavailable,
    Unavailable,
    UsageError,
)
from notify.lookup.queues import read_queues
from notify.operations.cancelling.counting import (
    SCHEDULED,
    UNPUBLISHED,
    CancelReport,
    count_records,
)
from notify.operations.cancelling.digest_item import leaves_its_digest, stop_item
from notify.operations.cancelling.full_redis import unless_full
from notify.operations.cancelling.targets import RECIPIENT_HASH
from notify.schedules.applications import pause_all
from notify.schedules.ending import (
    accepted_as,
    end_cancelled,
    restore_cancelled,
    schedule_selectors,
)
from notify.schedules.failed.replaying import replays_on
from notify.schedules.storage.entry import Entry
from notify.schedules.storage.recipient_index import application_key
from notify.schedules.store import Schedules
from notify.stores import Stores
from notify.stores.broker.topology import ARCHIVER_QUEUES
from notify.stores.cancellations import known_cancellations
from notify.stores.ledger import Cancellation, Ledger
from notify.stores.ledger.cancellations import (
    APPLICATION,
    BATCH,
    ID,
    LABEL,
    OPEN_ENDED,
    RECIPIENT,
    REPLAY,
    SCHEDULE,
    TEMPLATE,
)
from notify.stores.ledger.digests import Membership

_NAME: Final = re.compile(r".{1,256}"), "must be a name"
_VALUES: Final = {
    ID: (ID_PATTERN, "must be 1 to 128 letters, digits, '_', ':' or '-'"),
    LABEL: (re.compile(r"([\w-]{1,32}:)?[\w.-]{1,64}=.{0,256}"), "must be NAME=VALUE"),
    **dict.fromkeys((BATCH, TEMPLATE, SCHEDULE), _NAME),
    APPLICATION: (re.compile(r"#?[\w-]{1,32}"), "must be the name of an API key"),
    RECIPIENT: (RECIPIENT_HASH, "must be the hash of a recipient"),
}
# How many seconds a cancellation may reach ahead.
_MAX_AHEAD: Final = 12 * 3600
_NOTABLE_SKEW: Final = 5.0


@dataclass(frozen=True, kw_only=True, slots=True)
class CancelRequest:
    """Selects notifications by ``kind``: id, batch, schedule, label (``NAME=VALUE``), template,
    application, or recipient (its hash).

    By the last four, ``ahead`` also cancels what is published in so many seconds from now, and
    ``keep_scheduled`` spares what is stored for a later time. ``revoked`` says that an
    application's key was revoked, which also pauses its recurring schedules. Only a request that
    says so too lifts that cancellation. Raises ``UsageError``.
    """

    kind: str
    value: str
    by: str = ""
    ahead: float = 0.0
    keep_scheduled: bool = False
    revoked: bool = False

    def __post_init__(self) -> None:
        if self.kind not in _VALUES:
            raise UsageError(f"must be one of {', '.join(_VALUES)}", field="kind")
        pattern, problem = _VALUES[self.kind]
        if not pattern.fullmatch(self.value) or re.search("[\ud800-\udfff]", self.value):
            raise UsageError(problem, field=self.kind)
        if (self.ahead or self.keep_scheduled) and self.kind not in OPEN_ENDED:
            raise UsageError(
                "--for, --keep-scheduled: need --label, --template, --application or --recipient"
            )
        if self.revoked and (self.kind != APPLICATION or self.keep_scheduled):
            raise UsageError(
                "--revoked: needs --application, and cannot be combined with --keep-scheduled"
            )
        if not 0 <= self.ahead <= _MAX_AHEAD:
            raise UsageError(f"--for: must be at most {_MAX_AHEAD // 3600}h")


def application_request(name: str, ledger: Ledger, *, by: str) -> CancelRequest:
    """Returns a request to cancel by application that keeps what is left of a running ``--for``."""
    running = ledger.cancellation(f"{APPLICATION} {name}")
    ahead = max(0.0, (running.before - site_now()).total_seconds()) if running else 0.0
    return CancelRequest(kind=APPLICATION, value=name, by=by, ahead=ahead)


def cancel(
    stores: Stores,
    schedules: Schedules,
    request: CancelRequest,
    *,
    dry_run: bool,
    search: bool = True,
) -> CancelReport:
    """Cancels, then counts; a ``dry_run`` only counts. It is safe to repeat after a failure.

    A batch stops publishing, a schedule is paused, and what ``send_at`` has stored ends at once.
    Raises ``NotFound`` for an unknown batch, and ``Unavailable`` without Redis or, for a batch, the
    archive. RabbitMQ is not needed.

    Counting by label, template or schedule reads the whole ledger. Without ``search`` the work
    depends only on how much is cancelled.
    """
    before = site_now() + timedelta(seconds=request.ahead)
    cancellation = Cancellation(
        kind=request.kind,
        value=request.value,
        before=before,
        by=request.by,
        keep_scheduled=request.keep_scheduled,
    ).with_expiry(stores.settings.retentions())
    report = CancelReport(cancellation=cancellation, done=not dry_run)
    _warn_of_skew(time.time() + request.ahead - before.timestamp(), report)
    if request.kind == BATCH:
        _cancel_batch(stores, report)
        return report

    report.earlier = stores.ledger.cancellation(cancellation.selector)
    scheduled = _examine_schedules(schedules, request, report)
    report.cancellation = _dated(cancellation, request, scheduled, stores)
    if report.done:
        stores.ledger.cancel(report.cancellation)
    if search or request.kind == ID:
        _count_covered(stores, report)
    if report.done:
        with unless_full(report.notes):
            end_cancelled(schedules, scheduled, report.cancellation)
    if request.revoked:
        _pause_application(schedules, report)
    elif request.kind == APPLICATION and (
        count := schedules.by_recipient.count(application_key(request.value))
    ):
        report.notes.append(
            f"Its recurring schedules ({count}) are not affected, and go on firing unless paused."
        )

    if request.kind == SCHEDULE or (search and request.kind not in (ID, APPLICATION)):
        _check_running_batches(stores, report)
    if search and (request.kind != ID or not report.counts):
        _count_queued(stores, report)
    return report


def _warn_of_skew(skew: float, report: CancelReport) -> None:
    """Warns if this host's clock is notably wrong. It is ``skew`` seconds ahead of Redis's."""
    if abs(skew) > _NOTABLE_SKEW:
        report.notes.append(
            f"This host's clock is {duration(abs(skew))} {'ahead of' if skew > 0 else 'behind'}"
            " Redis's, which dates the cancellation. Python's Client dates notifications by its"
            " host's clock: see the runbook hosts-disagree."
        )


def _examine_schedules(
    schedules: Schedules, request: CancelRequest, report: CancelReport
) -> list[Entry]:
    """Pauses the schedule that the request names, or returns the ``send_at``s that it covers."""
    if request.kind == SCHEDULE:
        _pause_schedule(schedules, report)
        return []
    return _find_scheduled(schedules, report, revoked=request.revoked)


def _dated(
    cancellation: Cancellation, request: CancelRequest, scheduled: list[Entry], stores: Stores
) -> Cancellation:
    """Returns the cancellation as it is stored: made now, and outlasting the ``scheduled``."""
    if scheduled:
        # If the command is interrupted before it has ended them, the beat does so at their times.
        due = (each.schedule.at for each in scheduled if each.schedule)
        cancellation = cancellation.with_expiry(stores.settings.retentions(), *due)
    # Reading many schedules may have taken some seconds.
    now = stores.ledger.now().astimezone(UTC)
    return replace(
        cancellation,
        before=now + timedelta(seconds=request.ahead),
        made_at=now if request.ahead else None,
        revoked_before=now if request.revoked else None,
        revoked_by=request.by if request.revoked else "",
    )


def _count_covered(stores: Stores, report: CancelReport) -> None:
    """Counts the notifications that the cancellation covers, as far as the stores respond."""
    by_id, value = report.cancellation.kind == ID, report.cancellation.value
    if by_id and (joined := stores.digests.membership(value)):
        _count_item(stores, joined, report)
        return
    try:
        count_records(stores, report)
        if by_id and stores.ledger.further_recipients(value):
            report.notes.append("That covers every recipient of this email.")
    except ShardUnavailable as error:
        doubt = "It may have been sent" if by_id else "The numbers may be higher"
        report.notes.append(f"{doubt}, because a shard could not be asked: {error}")
    except StoreUnavailable as error:
        report.notes.append(f"The numbers may be higher without the archive: {error}")


def _count_queued(stores: Stores, report: CancelReport) -> None:
    """Notes an upper bound of the covered notifications that no worker has recorded."""
    try:
        queues = read_queues(stores).queues
    except Unavailable as error:
        report.queued_at_most = None
        report.notes.append(f"The queues could not be counted: {error}")
    else:
        queued = sum(each.messages for each in queues if each.name not in ARCHIVER_QUEUES)
        report.queued_at_most = 1 if report.cancellation.kind == ID else queued


def _count_item(stores: Stores, joined: Membership, report: CancelReport) -> None:
    id, digest, dry_run = report.cancellation.value, joined.digest.id, not report.done
    verb, too_late = "would be" if dry_run else "is", None
    if leaves_its_digest(id, joined, stores.ledger, dry_run=dry_run):
        report.notes.append(f"It {verb} taken out of its digest.")
    elif too_late := stop_item(id, digest, stores, dry_run=dry_run):
        report.notes.append(
            f"Its digest has closed: {too_late}. To stop what is left of that digest:"
            f" notify cancel {digest}"
        )
    else:
        report.notes.append(f"It {verb} left out of its digest's further messages.")
    report.counts[outcomes.OUTCOMES[State.ROUTED if too_late else State.CANCELLED]] += 1


def lift(
    stores: Stores, schedules: Schedules, request: CancelRequest, *, dry_run: bool
) -> Cancellation:
    """Removes a cancellation, and returns it. What has not been archived yet is sent after all.

    A batch with unpublished rows becomes paused, and a schedule stays paused. A ``send_at`` is
    scheduled again, unless it was cancelled by its id. Its ``revocation`` stays, unless the request
    names that. Raises ``NotFound``, ``Unavailable``, and ``UsageError`` if all of it would stay.
    """
    ledger = stores.ledger
    kinds = (BATCH, REPLAY) if request.kind == BATCH else (request.kind,)
    wanted = [f"{kind} {request.value}" for kind in kinds]
    known = ledger.cancellations(*wanted) or known_cancellations(wanted, stores)
    found = next(iter(known.values()), None)
    if found is None:
        raise NotFound(f"that {request.kind} is not cancelled; see notify cancel --list")
    leaving = None if request.revoked else found.revocation
    if leaving and leaving.before >= found.before:
        raise UsageError(
            f"{found.selector} was cancelled because a key was revoked, so lifting would also send"
            " what that key has left behind; to do that anyway, add --revoked"
        )
    if dry_run:
        return found
    if found.kind == BATCH:
        batches = BatchStore(stores.database)
        if batch := batches.find(found.value):
            complete = batch.sent + batch.rejected + batch.failed == batch.total
            batches.set_state(batch.name, PUBLISHED if complete else PAUSED, (CANCELLED,))
    if found.kind != ID:
        restore_cancelled(schedules, found.selector, leaving=leaving)
    ledger.lift(found, request.by, leaving=leaving)
    return found


def _cancel_batch(stores: Stores, report: CancelReport) -> None:
    """Cancels a batch or a replay. Its ids are known, so every row can be counted."""
    name = report.cancellation.value
    batches = BatchStore(stores.database)
    if batches.get(name).is_replay:
        report.cancellation = replace(report.cancellation, kind=REPLAY)
    report.earlier = stores.ledger.cancellation(report.cancellation.selector)
    if report.done and (running := cancel_batch(stores, replays_on(stores), report.cancellation)):
        report.notes.append(f"It still runs {running}: repeat this in a minute.")
    batch = batches.get(name)
    report.counts = outcomes.count_outcomes(batch, stores).rows
    if batch.total is None:
        report.notes.append("It is not known how many rows it has not published yet.")
    else:
        skipped = batch.cursor - batch.sent - batch.failed if batch.is_replay else batch.rejected
        report.counts += Counter({UNPUBLISHED: batch.total - batch.sent - skipped})


def _pause_schedule(schedules: Schedules, report: CancelReport) -> None:
    name = report.cancellation.value
    schedule = schedules.read([name])[0].schedule
    if schedule is None:
        report.notes.append(f"There is no schedule {name} now: check the spelling.")
    elif schedule.origin == "once":
        raise UsageError(f"{name} is a single notification: cancel it by its id", field="schedule")
    elif report.done:
        try:
            schedules.pause(name)
        except LedgerUnavailable as error:
            if not error.out_of_memory:
                raise
            schedules.ledger.cancel(report.cancellation)
            raise LedgerUnavailable(
                "Redis is full: what the schedule has published is cancelled, but it is not paused;"
                " raise maxmemory, and repeat this"
            ) from error
        report.notes.append(f"The schedule is paused until: notify schedule resume {name}")
    else:
        report.notes.append("The schedule would be paused.")


def _pause_application(schedules: Schedules, report: CancelReport) -> None:
    name = report.cancellation.value
    if count := schedules.by_recipient.count(application_key(name)):
        with unless_full(report.notes):
            if report.done:
                pause_all(schedules, name)
            report.notes.append(
                f"Its recurring schedules ({count}) {'are' if report.done else 'would be'} paused;"
                f" to review them: notify schedule list --prefix {name}."
            )


def _find_scheduled(schedules: Schedules, report: CancelReport, *, revoked: bool) -> list[Entry]:
    """Counts and returns the notifications of ``send_at`` that the cancellation covers."""
    cancellation, found, recurring = report.cancellation, [], []
    by_id = cancellation.kind == ID
    entries = (
        schedules.read([cancellation.value]) if by_id else schedules.selected(cancellation.selector)
    )
    for entry in entries:
        schedule = entry.schedule
        if schedule is None or cancellation.selector not in schedule_selectors(schedule):
            continue
        if schedule.origin == "once" and schedule.at and entry.state != "ended":
            found.append(entry)
        elif entry.state == "active":
            recurring.append(entry.name)
    if recurring and not revoked:
        names = ", ".join(recurring[:10]) + (", …" if recurring[10:] else "")
        report.notes.append(f"Schedules go on firing unless cancelled with --schedule: {names}")
    if not found:
        return []
    if cancellation.keep_scheduled:
        earlier = report.earlier
        stopped = sum(
            each.state == "cancelled"
            or bool(earlier and earlier.covers_accepted(accepted_as(each)))
            for each in found
        )
        if stopped < len(found):
            report.notes.append(
                "Scheduled ones are spared, and keep the content with which they were accepted."
            )
        if stopped:
            report.notes.append(
                f"Scheduled ones that were cancelled earlier ({stopped}) stay cancelled;"
                " only --lift restores them."
            )
        return []
    # The ledger has those that are cancelled already, and they are counted there.
    report.counts += Counter({SCHEDULED: sum(each.state != "cancelled" for each in found)})
    if by_id:
        report.notes.append("Cancelling deletes its content, so --lift cannot restore it.")
    elif cancellation.kind == TEMPLATE:
        report.notes.append(
            "Scheduled ones were rendered when they were accepted. Correcting the template does not"
            " change them."
        )
    return found


def _check_running_batches(stores: Stores, report: CancelReport) -> None:
    """Pauses a cancelled schedule's batches, or warns of those that may publish more matches."""
    kind, value = report.cancellation.kind, report.cancellation.value
    try:
        batches = BatchStore(stores.database)
        for batch in batches.unfinished():
            if kind != SCHEDULE:
                report.notes.append(
                    f"Batch {batch.name} has more rows to publish. If they are wrong, too:"
                    f" notify cancel --batch {batch.name}"
                )
            elif batch.source.get(SCHEDULE) == value:
                if report.done:
                    batches.set_state(batch.name, PAUSED, (RUNNING,))
                verb = "is" if report.done else "would be"
                report.notes.append(f"Its batch {batch.name} {verb} paused.")
    except Unavailable as error:
        report.notes.append(f"It is not known whether a batch is still publishing: {error}")
