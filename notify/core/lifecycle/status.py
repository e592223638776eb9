"""Derives the status of a notification from what each store knows about it.

The ledger, in Redis, knows the current progress. The archive, in SQL, knows the providers' delivery
receipts, the past, and the dead letters (notifications that were given up), including those that no
worker has seen. Neither is complete. So the API, the command line and the console all collect
``StatusEvidence``, and call ``derive_state`` and ``may_have_arrived``, which do no I/O.

A generation is one send of an id; a replay, which sends a dead letter again, starts the next. A
parent is a notification that only produces others, such as a workflow sent to a person.

The less obvious states and reasons are:

- ``State.ROUTED``: a parent has finished, or a workflow has joined a digest (a combined message).
- ``State.SKIPPED``: the notification was not sent, usually on purpose, as after an opt-out.
- ``State.UNKNOWN``: the notification was given up, but may have arrived.
- ``Reason.UNKNOWN_OUTCOME``: it was given up after an attempt whose result nobody knows.
- ``Reason.POISON``: it was given up because workers died repeatedly while handling it.
- ``Reason.LOST``: it was lost before it was sent, for example with one of RabbitMQ's queues.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Any, Final, Protocol

from notify.core.kinds import PARENT_KINDS, Kind
from notify.core.lifecycle.receipts import AppliedReceipt, ReceiptState
from notify.core.lifecycle.record import NotificationRecord, State
from notify.core.outcomes import Reason

DEAD_STATES: Final = (State.CANCELLED, State.FAILED, State.UNKNOWN)
"""The final states of a notification that no provider is known to have accepted."""
FAILED_STATES: Final = (State.FAILED, State.UNKNOWN, State.UNDELIVERED)
"""The final states of a notification that should have arrived, and is not known to have."""
SENT_STATES: Final = (State.SENT, State.DELIVERED, State.UNDELIVERED)
CLOSED_STATES: Final = (State.ROUTED, State.SKIPPED)
"""The final states of a notification that was neither sent nor became a dead letter."""
PENDING_STATES: Final = (State.SCHEDULED, State.QUEUED, State.WAITING)
"""The states in which a cancellation still stops a notification."""
INTENDED_REASONS: Final = (Reason.CANCELLED, Reason.SUPPRESSED, Reason.ENDPOINT_DISABLED)
"""Dead letters with these reasons were held back on purpose, and need nobody's attention."""
DELIBERATE_REASONS: Final = frozenset(
    {
        *(Reason.CANCELLED, Reason.ERASED, Reason.OPTED_OUT, Reason.LEFT_TOPIC),
        *(Reason.ALREADY_READ, Reason.TENANT_DELETED, Reason.NOT_ON_ALLOWLIST),
        *(Reason.NO_ENDPOINT, Reason.ENDPOINT_DELETED, Reason.EXCLUDED, Reason.ALREADY_DELIVERED),
        Reason.TOO_FREQUENT,
    }
)
"""The reasons which mean that a notification was not wanted, or had ceased to be wanted."""

# The provider never responded, or the worker died during the send.
_UNANSWERED_REASONS: Final = frozenset({Reason.UNKNOWN_OUTCOME, Reason.POISON})

Attempts = Sequence[Mapping[str, Any]]


@dataclass(frozen=True, kw_only=True, slots=True)
class Progress:
    """A notification's progress according to the ledger."""

    state: State
    """The state in the ledger: ``QUEUED`` after a replay, ``SENDING``, ``WAITING``, ``SENT``, one
    of the ``CLOSED_STATES``, or ``FAILED`` for any other end."""
    generation: int
    first_queued: datetime | None = None
    reason: str = ""
    """Why the notification ended without being sent."""
    attempts: Attempts = ()
    """The failed attempts of all generations."""
    kind: Kind = Kind.PLAIN


class Recorded(Protocol):
    """The fields of a ``NotificationRecord`` that the status depends on."""

    @property
    def generation(self) -> int: ...
    @property
    def state(self) -> State: ...
    @property
    def created_at(self) -> datetime: ...


@dataclass(frozen=True, kw_only=True, slots=True)
class Ending:
    """The fields of a dead letter that the status depends on."""

    generation: int
    reason: str
    attempts: Attempts = ()
    """The failed attempts. Any publisher may have written these, so each field may be missing or
    malformed."""
    kind: Kind = Kind.PLAIN


@dataclass(frozen=True, kw_only=True, slots=True)
class StatusEvidence:
    """The data that the stores hold for a notification's id. A caller omits any unread store."""

    scheduled: str | None = None
    """For a notification that is to be sent later (``send_at``), its state in the scheduler. None
    once it has been published."""
    accepted: bool = False
    """Whether Redis has noted the notification as accepted, and no worker has claimed it since."""
    ledger: Progress | None = None
    record: Recorded | None = None
    """The archive's record of the latest generation."""
    letter: Ending | None = None
    """The dead letter that is being judged. For a status lookup, it is the latest generation's."""
    receipts: Sequence[AppliedReceipt] = ()
    cancelled: bool = False
    """Whether an active cancellation covers the notification."""
    in_digest: bool = False
    """Whether the notification was collected into a digest (one combined message). It can then be
    cancelled even in the state ``ROUTED``.
    """


def derive_state(evidence: StatusEvidence) -> State | None:
    """Returns the state of a notification, or None if no store knows it."""
    state = _stored_state(evidence)
    stoppable = state in PENDING_STATES or (state is State.ROUTED and evidence.in_digest)
    # A notification that RabbitMQ has lost would be sent if its request were repeated, so a
    # cancellation applies to it too.
    stoppable |= evidence.ledger is not None and evidence.ledger.reason == Reason.LOST
    if stoppable and evidence.cancelled:
        return State.CANCELLED
    # A failed notification that may have arrived is shown as unknown. Receipts are left out of that
    # test: the record reflects those of this generation, and the others must not change the state.
    if state is State.FAILED and may_have_arrived(replace(evidence, receipts=())):
        return State.UNKNOWN
    return state


def may_have_arrived(evidence: StatusEvidence) -> bool:
    """Returns whether sending the notification again could give its recipient a second copy.

    An attempt that got no response may have arrived, whatever later attempts said, until that
    provider's receipt says otherwise. Attempts before a replay do not count, because whoever
    replayed the notification accepted that risk. They do count if the notification was cancelled,
    because the state "cancelled" would claim that nothing was sent.
    """
    ledger, record, letter = evidence.ledger, evidence.record, evidence.letter
    # First look for evidence of a send: a receipt, the ledger's state, or the archive's record.
    if any(each.receipt.state is ReceiptState.DELIVERED for each in evidence.receipts):
        return True
    latest = max((each.generation for each in (ledger, record) if each), default=1)
    generation = letter.generation if letter else latest
    recorded = record.state if record and record.generation == generation else None
    sources = [each for each in (ledger, letter) if each]
    is_parent = any(each.kind in PARENT_KINDS for each in sources)
    # A send is under way, or it has succeeded and no receipt has reported it as undelivered.
    if ledger and ledger.state in (State.SENDING, State.SENT) and not is_parent:
        return recorded is not State.UNDELIVERED or ledger.state is State.SENDING
    if recorded in (State.SENT, State.DELIVERED):
        return True

    # No send is known to have succeeded. What remains are the attempts with an unknown outcome,
    # each of which counts unless a receipt denies it.
    reasons = {each.reason for each in sources if not _ended_by_interruption(each)}
    cancelled = evidence.cancelled or Reason.CANCELLED in reasons
    if unanswered := _unanswered_sends(sources, generation, of_any_generation=cancelled):
        return not unanswered <= _denied_sends(evidence.receipts)
    # The history lists no such attempt, so go by the recorded state and the final reasons.
    if is_parent and any(each.reason for each in sources):
        # Ignore an ended parent's recorded state. Releases up to 0.6 recorded it as unknown if a
        # worker died while processing it, although a parent sends nothing.
        recorded = None
    return recorded is State.UNKNOWN or not reasons.isdisjoint(_UNANSWERED_REASONS)


def _unanswered_sends(
    sources: Sequence[Progress | Ending], generation: int, *, of_any_generation: bool
) -> set[tuple[str, str]]:
    """Returns the generation and the provider of each attempt that got no response."""
    return {
        (str(attempt.get("generation")), str(attempt.get("provider")))
        for each in sources
        for attempt in each.attempts
        if attempt.get("outcome") == "unknown"
        and not is_interruption(attempt, each.kind)
        and (of_any_generation or attempt.get("generation") == generation)
    }


def _denied_sends(receipts: Sequence[AppliedReceipt]) -> set[tuple[str, str]]:
    """Returns the generation and the provider of each receipt that denies the delivery."""
    return {
        (str(each.generation), each.receipt.provider)
        for each in receipts
        # ``of_recipient`` leaves out the receipts that may be about a cc or bcc address.
        if each.receipt.denies_delivery and each.of_recipient
    }


def is_interruption(entry: Mapping[str, Any], kind: Kind) -> bool:
    """Whether an entry of a history says that a worker died while it was processing a parent.

    The ledger stores this like a send without a response. But nothing can have been sent, because a
    parent calls no provider, and its children have records of their own. An entry with the reason
    ``ledger_lost`` (Redis has lost data) is no interruption, because the children's records may
    then be missing.
    """
    return kind in PARENT_KINDS and entry.get("reason") == Reason.WORKER_DIED


def _ended_by_interruption(source: Progress | Ending) -> bool:
    """Whether this is a parent that was given up because workers died while processing it."""
    if source.reason == Reason.UNKNOWN_OUTCOME and source.attempts:
        return is_interruption(source.attempts[-1], source.kind)
    return source.reason == Reason.POISON and source.kind in PARENT_KINDS


def record_ending(record: NotificationRecord) -> Ending:
    return Ending(
        generation=record.generation,
        reason=record.reason or "",
        attempts=record.attempts,
        kind=record.kind,
    )


def dead_state(letter: Ending) -> State:
    """Returns the state of a generation from the dead letter alone."""
    return derive_state(StatusEvidence(letter=letter)) or State.FAILED


def _stored_state(evidence: StatusEvidence) -> State | None:
    """Returns the state according to the store that knows best."""
    ledger, record, letter = evidence.ledger, evidence.record, evidence.letter
    if ledger is None:
        if evidence.scheduled:
            # "missed" means that its time ran out before the scheduler could publish it.
            return State.FAILED if evidence.scheduled == "missed" else State.SCHEDULED
        if evidence.accepted:
            return State.QUEUED
        if record:
            return record.state
        return _ended(letter.reason) if letter else None

    # If both describe the same generation, the archive's record may know more, such as a receipt.
    if record and record.generation == ledger.generation and record.state is not State.WAITING:
        if ledger.state in CLOSED_STATES:
            return ledger.state
        if ledger.state is State.SENT:
            # If one copy of the message was sent, it does not matter that a duplicate failed.
            return State.SENT if record.state in DEAD_STATES else record.state
        # Trust the record only if its time matches the ledger's. Otherwise it belongs to an earlier
        # notification with the same id.
        if record.created_at == ledger.first_queued:
            return record.state
    return _ended(ledger.reason) if ledger.state is State.FAILED else ledger.state


def _ended(reason: str) -> State:
    return State.CANCELLED if reason == Reason.CANCELLED else State.FAILED
