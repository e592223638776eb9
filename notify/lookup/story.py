"""``Story``: everything that is known of one notification. ``status.look_up`` collects it."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import asdict, dataclass, field, replace
from datetime import datetime
from typing import Any, Final

from notify.core.copies import COPIES_SENT, SEPARATE, SOME_COPIES_SENT, CopyRecord, separate_id
from notify.core.family import parent_id
from notify.core.kinds import Kind, kind_from_labels
from notify.core.labels import InternalLabels
from notify.core.lifecycle.callbacks import CallbackEvent
from notify.core.lifecycle.receipts import AppliedReceipt, DeliveryReceipt
from notify.core.lifecycle.record import NotificationRecord, Result, State
from notify.core.lifecycle.sandbox import went_to_sandbox
from notify.core.lifecycle.second_tries import (
    FIRST,
    Generation,
    awaits_second_try,
    has_unsent_try,
    is_second_try,
)
from notify.core.lifecycle.settlement import settle_copy
from notify.core.lifecycle.status import (
    DEAD_STATES,
    FAILED_STATES,
    INTENDED_REASONS,
    PENDING_STATES,
)
from notify.core.outcomes import Reason
from notify.core.workflows.broadcasts import FanOutProgress
from notify.core.workflows.history import Cause, read_event
from notify.core.workflows.results import Judgment
from notify.core.workflows.runs import HistoryKind
from notify.lookup.causes import explain_for
from notify.lookup.waits import Wait, WaitReason
from notify.stores.archive.letters.rows import OPEN
from notify.stores.ledger import Cancellation, LedgerEntry
from notify.stores.ledger.admissions import Admission
from notify.stores.ledger.digests import Membership
from notify.stores.ledger.throttled import WaitNote

UNRECORDED: Final = "unrecorded"
"""Stands for the state of a descendant whose record was purged, or is not kept."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Details:
    """What a notification was accepted with, apart from its content. None is not known."""

    channel: str | None = None
    priority: str | None = None
    recipient: str | None = None
    """Masked."""
    template: str | None = None
    labels: Mapping[str, str] | None = None


@dataclass(frozen=True, kw_only=True, slots=True)
class CopyStatus:
    """What became of one copy of an email. ``state`` may be ``left_out`` or ``separate``."""

    kind: str
    recipient: str
    """Masked."""
    state: str
    reason: str | None = None
    code: str | None = None
    id: str | None = None
    """The notification that carries a ``separate`` copy."""


@dataclass(frozen=True, slots=True)
class Advice:
    """What an operator should do about a notification.

    ``text`` starts in lower case. ``command`` helps to follow it, and ``runbook`` says more.
    """

    text: str
    command: str = ""
    runbook: str = ""
    calls_for_action: bool = True
    because: str = ""
    """Why nothing needs doing, without the opening words of ``text``."""

    def json_report(self) -> dict[str, Any]:
        """The form that ``--json`` and the API have."""
        names = "text", "command", "runbook", "calls_for_action"
        return {name: getattr(self, name) for name in names}

    def lines(self) -> Iterator[str]:
        yield f"What to do: {self.text}"
        if self.command:
            yield f"Command: {self.command}"
        if self.runbook:
            yield f"More: notify runbook {self.runbook}"


@dataclass(frozen=True, kw_only=True, slots=True)
class RunEvent:
    """One line of a run's timeline. ``kind`` is an ``HistoryKind``, or ``item`` in a digest."""

    at: datetime | None
    kind: str
    text: str
    id: str | None = None
    """The message, digest or item that it is about."""
    channel: str | None = None
    state: State | None = None
    """The message's state now."""
    until: datetime | None = None
    """The end of quiet hours, or of a message's wait."""
    generation: int = 1
    reason: str | None = None
    """Why the message or digest was not sent, or did not arrive."""
    dead_letter: int | None = None
    """The number of its dead letter."""
    step: int | None = None
    """The index of the workflow's step, or -1 for ``always``."""
    cause: str | None = None
    """A ``Cause``. A message has the one with which its step ended."""
    why: str = ""
    """The obstacle of a channel that was passed over, in words."""
    remark: str = ""
    """What ``text`` says besides a message's state, for a page that shows the state as a badge."""

    def json_report(self) -> dict[str, Any]:
        """The form that ``--json`` and the API have."""
        return {name: value for name, value in asdict(self).items() if name != "remark"}


@dataclass(frozen=True, kw_only=True, slots=True)
class Descendant:
    """A descendant that needs attention."""

    id: str
    kind: Kind
    state: State
    reason: str | None


@dataclass(frozen=True, kw_only=True, slots=True)
class Descendants:
    """A parent's descendants, counted by state. ``messages`` includes deliveries, by channel.

    ``runs`` and ``messages`` have only those whose state is known.
    """

    by_state: dict[str, int] = field(default_factory=dict)
    runs: dict[str, int] = field(default_factory=dict)
    digests: dict[str, int] = field(default_factory=dict)
    messages: dict[str, dict[str, int]] = field(default_factory=dict)
    attention: tuple[Descendant, ...] = ()
    """The first few, if many need it."""
    progress: FanOutProgress | None = None
    results: dict[str, int] = field(default_factory=dict)
    """A broadcast's runs by their ``Result``. Those whose records are gone are not counted."""
    not_started: int | None = None
    """An upper bound of the people for whom a broadcast has published no run."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Story:
    """All that is known of one notification, without content and with its recipient masked."""

    id: str
    state: State | None = None
    """None if nothing is known. Publishers write to RabbitMQ only, so it may be in a queue."""
    headline: str = ""
    """The state in words, such as "sent, no receipt for 3 days"."""
    may_have_arrived: bool = False
    generation: int = 1
    details: Details = Details()
    """Those of the current generation."""
    records: tuple[NotificationRecord, ...] = ()
    """Its generations in the archive, oldest first. They lag a moment behind the ledger."""
    record: NotificationRecord | None = None
    """That of the current generation, even if it still waits for the archiver."""
    ledger: LedgerEntry | None = None
    admission: Admission | None = None
    """The note that it was accepted, until a worker has claimed it."""
    accepted_for: str = ""
    """The hash of its recipient according to its schedule or admission, which precede a record."""
    throttle_delay: WaitNote | None = None
    """The note of its latest wait for the throttle or a provider, unless it was claimed since."""
    provider_wait: str = ""
    """Says which breaker or limit of its providers keeps it waiting, if one does."""
    provider_trouble: str = ""
    """Says that the provider at which it has failed fails for all messages, if that is so."""
    attempts: tuple[dict[str, Any], ...] = ()
    """The failed attempts of all generations, oldest first, as ``explain_attempt`` gives them."""
    history: tuple[Mapping[str, Any], ...] = ()
    """What was recorded apart from failed attempts: a run's events, or a message's waits."""
    run: tuple[RunEvent, ...] = ()
    """A run's timeline, with the states of its messages."""
    messages: tuple["Story", ...] = ()
    """A run's or a digest's own messages, oldest first, or an event's deliveries."""
    digests: tuple["Story", ...] = ()
    """The digest that has this run as an item; several if it may be in any part of a split one."""
    membership: Membership | None = None
    wait: Wait | None = None
    """What it waits for. A routed run has the wait of its digest or of one of its messages."""
    receipts: tuple[AppliedReceipt, ...] = ()
    """What providers have reported of all generations, oldest first."""
    callbacks: tuple[CallbackEvent, ...] = ()
    """What its application is told, oldest first."""
    letters: tuple[dict[str, Any], ...] = ()
    """The dead letters with this id, oldest first, as ``letter_history`` gives them."""
    letter: dict[str, Any] | None = None
    """The one of them that a replay would send, if the notification has ended as a dead letter."""
    advice_by_letter: Mapping[int, Advice] = field(default_factory=dict)
    """What to do about each of the ``letters``, by its number."""
    schedule_problem: str = ""
    """Why the beat has given it up, if it has. Applications may read this."""
    scheduled: Mapping[str, Any] | None = None
    """What ``Schedules.scheduled`` says of it."""
    cancellation: Cancellation | None = None
    """One that will keep it from being sent."""
    late_cancellation: Cancellation | None = None
    """One that covers a parent which has ended, and so stops its descendants."""
    descendants: Descendants = field(default_factory=Descendants)
    implied_kind: Kind | None = None
    """Its kind according to its family, which holds even if no store has its details."""
    sandboxes: tuple[str, ...] = ()
    """The providers of its channel that point at the sandbox now."""
    may_have_content: bool = False
    """Whether its channel's settings keep the content of such a message."""
    resends: Mapping[str, State] = field(default_factory=dict)
    """The states of its recorded resends by id, oldest first."""
    id_is_taken: bool = False
    """Whether it is a child that has failed because an unrelated notification has its id."""
    unwanted: str = ""
    """Why an item that is still in its digest will be in none of its further messages."""
    lacks_item: bool = False
    """Of one of ``digests``: it has left the item out, and what it did afterwards is omitted."""
    awaits_recovery: bool = False
    """Whether it or a descendant was waiting when queues were lost, and no recovery has run."""
    standstill: Advice | None = None
    """What keeps it or its messages waiting until somebody acts; ``Standstills`` adds this."""
    judgment: Judgment = field(default_factory=Judgment)
    """That of a run or a digest."""

    @property
    def result(self) -> Result | None:
        """Whether a run has reached its person. Other kinds have no result."""
        return self.judgment.result if self.kind is Kind.RUN else None

    @property
    def result_cause(self) -> str | None:
        return self.judgment.cause if self.kind is Kind.RUN else None

    @property
    def kind(self) -> Kind:
        details = self.details
        return self.implied_kind or kind_from_labels(self.id, details.channel, details.labels or {})

    @property
    def parent(self) -> str | None:
        return parent_id(self.id, self.details.labels)

    @property
    def queued_at(self) -> datetime | None:
        """When its current generation began."""
        recorded = self.record.created_at if self.record else None
        return (self.ledger.progress.first_queued if self.ledger else None) or recorded

    @property
    def first_try(self) -> NotificationRecord | None:
        """The record of the first try, if the current generation is a second try."""
        own: tuple[Generation | None, ...] = self.record, self.ledger
        current = (each for each in own if each and each.generation == self.generation)
        first = self._first_record
        return first if any(is_second_try(each, first) for each in current) else None

    @property
    def has_second_try(self) -> bool:
        """Whether a worker has claimed a second try of the message, whatever came of it."""
        if (first := self._first_record) is None:
            return False
        archived = any(is_second_try(each, first) for each in self.records)
        return archived or self.first_try is not None or has_unsent_try(first)

    @property
    def _first_record(self) -> NotificationRecord | None:
        return next((each for each in self.records if each.generation == FIRST), None)

    @property
    def awaits_second_try(self) -> bool:
        """Whether its first try was undelivered, and a second is expected, or has no result yet."""
        is_open = self.state in (State.UNDELIVERED, State.SENDING, State.WAITING)
        return is_open and bool(self.records) and awaits_second_try(self.records[-1])

    @property
    def cancelled_at(self) -> datetime | None:
        cancellation = self.cancellation or self.late_cancellation
        return cancellation.before if cancellation else None

    def throttled_until(self, now: datetime) -> datetime | None:
        """Returns the end of the delay, if its recipient's throttle delays it now."""
        pending = self.state in PENDING_STATES
        delay = self.throttle_delay
        return delay.until if delay and pending and delay.until > now else None

    @property
    def in_sandbox(self) -> bool:
        """Whether it counts as sent, but only the sandbox has received it."""
        sent = (each for each in (self.record, self.ledger) if each)
        return self.state in (State.SENT, State.DELIVERED) and any(
            went_to_sandbox(each.provider, each.provider_id, self.sandboxes) for each in sent
        )

    @property
    def in_open_digest(self) -> bool:
        """Whether it is an item that can still be taken out of its digest."""
        joined = self.membership
        is_open = joined is not None and not joined.withdrawn and joined.digest.closed_at is None
        return is_open and self.state in (State.ROUTED, State.WAITING)

    @property
    def cancellable(self) -> bool:
        if self.membership:
            return self.in_open_digest
        return self.state in PENDING_STATES or (self.is_lost and not self.cancellation)

    @property
    def is_lost(self) -> bool:
        """Whether repeating its request would reopen it, unless it is cancelled."""
        return self.ledger is not None and self.ledger.is_lost

    @property
    def passed(self) -> list[RunEvent]:
        """For each channel that a run has left out and not used since, the latest reason."""
        used = {each.channel for each in self.run if each.kind == HistoryKind.MESSAGE}
        latest = {each.channel: each for each in self.run if each.kind == HistoryKind.PASSED}
        return [each for channel, each in latest.items() if channel not in used]

    @property
    def last_attempt(self) -> dict[str, Any] | None:
        """The current generation's latest failed attempt."""
        own = (each for each in reversed(self.attempts) if each["generation"] == self.generation)
        return next(own, None)

    @property
    def retried_attempt(self) -> dict[str, Any] | None:
        """The failed attempt for whose retry it waits."""
        is_retried = self.wait is not None and self.wait.reason is WaitReason.RETRY
        return self.last_attempt if is_retried else None

    @property
    def record_lags(self) -> bool:
        """Whether its record is missing, or has another state."""
        return self.record is None or self.record.state != self.state

    @property
    def reason(self) -> str | None:
        """Why it was not sent, or did not arrive, if it has ended that way."""
        if self.state not in (*DEAD_STATES, State.UNDELIVERED, State.SKIPPED):
            return None
        if self.id_is_taken:
            return Reason.CONFLICT.value
        if self.letter:
            return str(self.letter["reason"])
        recorded = self.record.reason if self.record and self.record.state is self.state else None
        return recorded or (self.ledger and self.ledger.progress.reason) or None

    @property
    def status_reason(self) -> str | None:
        """The ``reason`` of its status in the API: the latest obstacle, in any state.

        Unlike ``reason``, it also explains a retry or a cancellation that no worker has seen yet,
        and it never comes from a dead letter.
        """
        state, record, ledger = self.state, self.record, self.ledger
        if state is State.WAITING and self.wait:  # The record has only the first wait.
            return (self.retried_attempt or {}).get("reason") or None
        if state is State.CANCELLED and self.membership:
            return Reason.CANCELLED
        has_ended_in_both = record and record.state in DEAD_STATES and state in DEAD_STATES
        if ledger and self.record_lags and not has_ended_in_both:
            return (ledger.step and ledger.step.reason) or None
        return record.reason if record else None

    @property
    def cause(self) -> str:
        """``reason`` in words, or ""."""
        if self.letter:
            return str(self.letter["means"])
        if (attempt := self.last_attempt) and attempt["reason"] == self.reason:
            return str(attempt["means"])
        return explain_for(self.kind, self.reason).means if self.reason else ""

    @property
    def has_failed(self) -> bool:
        """Whether it has ended without arriving, or may have, and nobody wanted that."""
        if self.state is State.SKIPPED:
            return self.reason == Reason.UNREACHABLE
        return self.state in FAILED_STATES

    @property
    def is_open_failure(self) -> bool:
        """Whether it has failed, and nobody has dealt with that. ``open_failures`` is the SQL."""
        return self.has_failed and self.reason not in INTENDED_REASONS and not self.is_dealt_with

    @property
    def is_dealt_with(self) -> bool:
        """Whether it was resent, or its letter was dismissed, replayed, cancelled or erased."""
        if self.letter:
            return bool(self.letter["state"] != OPEN or self.letter["cancelled"])
        return self.letter_is_erased or self.resent_as is not None

    @property
    def resent_as(self) -> str | None:
        """The id of a resend that has arrived, or else of one that is still expected to."""
        hopeful = (State.DELIVERED, State.SENT, State.WAITING)
        return next((id for s in hopeful for id, state in self.resends.items() if state is s), None)

    @property
    def letter_is_erased(self) -> bool:
        """Whether the notification's dead letter has been erased.

        An erasure leaves a failed notification's entry without history, tags and details.
        """
        entry = self.ledger
        if entry is None or self.state not in DEAD_STATES or self.letter or self.record:
            return False
        return not (entry.attempts or entry.tags or entry.details)

    @property
    def outcome(self) -> str:
        """The state for a line about its run or item, with the cause if it has not arrived."""
        return "; ".join(filter(None, (self._own_outcome(), self.provider_wait)))

    @property
    def remark(self) -> str:
        """What ``outcome`` says besides the state, for a page that shows the state as a badge."""
        return "; ".join(filter(None, (self._own_remark(), self.provider_wait)))

    @property
    def skipped_because(self) -> str:
        if not (attempt := self.last_attempt):
            return "not sent, on purpose"
        quiet = f"; {attempt['means']}" if attempt.get("cause") == Cause.QUIET_HOURS else ""
        return f"{attempt['detail']}{quiet}"

    def _own_outcome(self) -> str:
        state, remark = self.state, self._own_remark()
        if state is None:
            return "queued; no worker has recorded it yet"
        if state is State.SKIPPED:
            return self.headline
        if state is State.WAITING and self.wait:
            return remark
        return f"{state}: {remark}" if remark else str(state)

    def _own_remark(self) -> str:
        state, attempt, cause = self.state, self.last_attempt, self.cause
        if state is State.SKIPPED:
            return self.skipped_because
        if state is State.WAITING and self.wait:
            retried = attempt and self.wait.reason == "retry"
            return (
                f"{self.wait.text}: {attempt['means']}" if attempt and retried else self.wait.text
            )
        if state is State.UNDELIVERED:
            latest = (each for each in self.receipts if each.generation == self.generation)
            own = (each.receipt for each in latest if each.of_recipient)
            cause = next((each.detail for each in own if each.state == str(state)), "") or cause
        elif attempt and self.reason == Reason.RETRIES_EXHAUSTED != attempt["reason"]:
            cause = f"{cause}; at the last one, {attempt['means']}"
        elif attempt and self.reason == Reason.INVALID and attempt["detail"] not in cause:
            cause = f"{cause} ({attempt['detail']})"
        return cause if self.has_failed else ""

    @property
    def run_id(self) -> str | None:
        """The id of the run that has produced this message."""
        return InternalLabels(self.details.labels).run

    @property
    def person_key(self) -> str | None:
        """The hash of the id of the person whom this run or message is for, if it is known."""
        if self.record and self.record.kind in (Kind.RUN, Kind.DIGEST):
            return self.record.recipient_key
        if self.kind is Kind.RUN and self.accepted_for:
            return self.accepted_for
        return InternalLabels(self.details.labels).person

    @property
    def copies(self) -> list[CopyStatus]:
        """The email's ``cc`` and ``bcc``, which are known once it has a record."""
        if (record := self.record) is None:
            return []
        receipts = [each.receipt for each in self.receipts if each.generation == record.generation]
        copies = record.copies
        if any(read_event(each).cause == Cause.SEPARATE_COPIES for each in self.history):
            copies = tuple(replace(each, code=SEPARATE) for each in copies)
        return [copy_status(record, each, receipts) for each in copies]

    @property
    def awaits_letter(self) -> bool:
        """Whether it has ended as a dead letter that the archive does not have (yet).

        A ``send_at`` that is cancelled before any attempt leaves none, and nor does a recovery.
        """
        if self.state not in DEAD_STATES or self.letter or not self.ledger or self.cancellation:
            return False
        if self.letter_is_erased or self.ledger.ended_by_recovery:
            return False
        return self.state is not State.CANCELLED or bool(self.ledger.attempts)


Reader = Callable[[str], Story]
"""Looks up one notification, without a timeline of its own."""


def copy_status(
    record: NotificationRecord, copy: CopyRecord, receipts: Iterable[DeliveryReceipt]
) -> CopyStatus:
    """Returns the status of one ``cc`` or ``bcc`` of an email.

    A copy shares the state of its email until it is left out, or a receipt names it. If the
    provider refused only the recipient, the copies were sent.
    """
    id = None
    if copy.code == SEPARATE:
        state, reason, code = SEPARATE, copy.reason, None
        id = separate_id(record.id, copy.recipient_key) if copy.recipient_key else None
    elif copy.is_left_out:
        state, reason, code = "left_out", copy.reason, copy.code
    else:
        if record.code in (COPIES_SENT, SOME_COPIES_SENT):
            handed_over = State.SENT if record.code == COPIES_SENT else State.UNKNOWN
            record = replace(record, state=handed_over, reason=None, code=None)
        own = settle_copy(record, copy, receipts)
        state, reason, code = own.state.value, own.reason, own.code
    return CopyStatus(
        kind=copy.kind, recipient=copy.recipient, state=state, reason=reason, code=code, id=id
    )
