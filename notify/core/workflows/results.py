"""Decides whether a run has reached its person, and which of its failures need attention.

A run is one workflow sent to one person. It takes the workflow's steps in turn, each of which sends
messages, until one reaches the person. The workflow's ``always`` messages are sent outside the
steps. A run may also become an item of a digest, which then takes the steps for all its items.

A failed message is no problem if a later step has succeeded, so the result depends on the run, its
messages and its digest together. Status lookups and the process that writes the archive both
collect these as ``RunFacts``, and call ``judge_run``, which does no I/O.

The rules use these values from other modules:

- ``State.SENT``: a provider has accepted the message, and no receipt has said whether it arrived.
- ``State.UNKNOWN``: an attempt got no response, so the message may have arrived.
- ``State.ROUTED``: a run or digest has finished its own work, or a run has joined a digest.
- ``State.SKIPPED``: not sent, on purpose. Only with ``Reason.UNREACHABLE`` (no usable address) is
  that a failure.
- ``FAILED_STATES``: failed, unknown, and undelivered according to a receipt.
- ``DELIBERATE_REASONS``: the notification was not wanted, as after an opt-out or an erasure.
- ``INTENDED_REASONS``: it was cancelled, or its address is suppressed or its endpoint disabled.
- ``Reason`` says why a notification has ended, and ``Cause`` why an event in a run's history has
  happened, such as the skipping of a channel.
"""

from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime
from typing import Any, Final, NamedTuple

from notify.core.family import left_out_items
from notify.core.lifecycle.record import Result, State
from notify.core.lifecycle.status import (
    DELIBERATE_REASONS,
    FAILED_STATES,
    INTENDED_REASONS,
    PENDING_STATES,
)
from notify.core.outcomes import Reason
from notify.core.time.times import read_time
from notify.core.workflows.history import (
    ALWAYS,
    EXCLUDING_CAUSES,
    Cause,
    HistoryEvent,
    passed_channels,
)
from notify.core.workflows.runs import HistoryKind

NOT_CONFIRMED: Final = "not_confirmed"
"""The cause of ``unknown`` if a message lacks the receipt that its step waited for."""

_UNFINISHED: Final = frozenset({State.SENDING, *PENDING_STATES})
_WITHDRAWN: Final = (Reason.CANCELLED, Reason.ERASED)
# The causes of history events which show that the person has read the notification in the in-app
# inbox.
_READ: Final = (Cause.READ, Cause.ITEMS_READ, Cause.ALL_READ)
_EXCLUSIONS: Final[Mapping[str, str]] = {
    Cause.OPTED_OUT: Reason.OPTED_OUT,
    Cause.SWITCHED_OFF: Reason.OPTED_OUT,
}
"""Maps the causes that mean that a channel was not wanted to the cause given in the result."""


class MemberStatus(NamedTuple):
    """The status of a run, a digest or a message. ``state`` is None if its record is gone."""

    id: str
    state: State | None
    reason: str | None = None
    code: str | None = None
    """A detail of ``reason``. For a suppressed address, it tells whether that was an opt-out."""
    until: str | None = None
    """The state that a message's step waited for, such as "delivered"."""

    @property
    def stopped_by(self) -> str | None:
        """The reason for which the notification was stopped on purpose, or None."""
        if self.state is State.CANCELLED:
            return Reason.CANCELLED
        if self.state not in (State.SKIPPED, State.FAILED):
            return None
        if self.reason == Reason.SUPPRESSED and self.code == Reason.OPTED_OUT:
            return Reason.OPTED_OUT
        return self.reason if self.reason in DELIBERATE_REASONS else None

    @property
    def has_failed(self) -> bool:
        if self.state is State.SKIPPED:
            return self.reason == Reason.UNREACHABLE
        return self.state in FAILED_STATES and not self.stopped_by

    @property
    def has_arrived(self) -> bool:
        if self.state is State.SENT:
            return self.until != "delivered"
        return self.state is State.DELIVERED or self.reason == Reason.ALREADY_READ


class RunFacts(NamedTuple):
    """The facts from which the result of a run or a digest is derived.

    ``own`` is the status of the run or digest itself. ``messages`` has the status of each message
    that its history names, by id.
    """

    own: MemberStatus
    history: Sequence[HistoryEvent]
    messages: Mapping[str, MemberStatus]
    digest: "RunFacts | None" = None
    """The digest that has this run as an item."""
    stored: tuple[Result | None, str | None] = (None, None)
    """The result and the cause that the archive has stored for the run earlier, if any."""


class Judgment(NamedTuple):
    """A run's result, with the cause and the failures that need attention.

    ``result`` is None if the records that would decide it are gone.
    """

    result: Result | None = None
    cause: str | None = None
    """Why the person was not reached: a ``Reason``, a ``Cause`` or ``NOT_CONFIRMED``."""
    concerns: tuple[str, ...] = ()
    """The ids that an operator should look at, until they are dismissed or cancelled. They can be
    those of the run, of its digest or of their messages.
    """


def judge_run(run: RunFacts) -> Judgment:
    """Decides whether a run has reached the person, and which failures need attention.

    A digest takes the steps of its items, so an item is judged by its digest's messages.
    """
    # ``stepping`` is whichever took the steps: the run, or the digest that it has joined. The state
    # ``routed`` means that a run has finished its own work.
    has_joined = run.own.state is State.ROUTED
    stepping = _while_it_had(run.own.id, run.digest) if run.digest and has_joined else run
    # Choose the evidence. ``counted`` are the messages that decide the result, and ``passed`` the
    # events of the channels that were skipped, for example for lack of an address. A channel that a
    # condition or the request has excluded is ignored. The ``always`` channels count only if the
    # steps leave nothing to judge by.
    always, counted = _messages(run, always=True), _messages(stepping, always=False)
    blocked = [e for e in passed_channels(stepping.history) if e.cause not in EXCLUDING_CAUSES]
    passed = [each for each in blocked if each.step != ALWAYS]
    if _has_no_steps(stepping.own, counted, passed):
        counted = [*counted, *always]
    if not counted:
        passed = passed or blocked
    # Decide. If the records are gone, a final result that was stored earlier stands.
    result, cause = _result(run.own, stepping, counted, passed)
    if result is None and run.stored[0] is not Result.PENDING:
        result, cause = run.stored

    # Collect the concerns. A failed ``always`` message is one whatever the result, unless it was
    # held back on purpose. A step's failed message is one only if the person may have been missed.
    dead = (each for each in always if each.state in (State.FAILED, State.UNKNOWN))
    concerns = [each.id for each in dead if each.reason not in INTENDED_REASONS]
    failed = [stepping.own.id] if stepping.own.has_failed else []
    if result in (Result.MISSED, Result.UNKNOWN, None):
        failed += (each.id for each in counted if each.has_failed)
    # Unless it was cancelled or erased, the run or digest is itself a concern if no failed message
    # explains the result, a receipt is missing, or one of its messages could not be built.
    if stepping.own.stopped_by not in _WITHDRAWN:
        if result in (Result.MISSED, Result.UNKNOWN) and (not failed or cause == NOT_CONFIRMED):
            failed.append(stepping.own.id)
        failed += (each.own.id for each in (run, stepping) if _lacks_a_message(each))
    return Judgment(result, cause and str(cause), tuple(dict.fromkeys((*concerns, *failed))))


def without_record(
    id: str, history: Iterable[Mapping[str, Any]], kept_since: datetime, stored: Result | None
) -> MemberStatus:
    """Returns the outcome to assume for a message or a digest that has no record.

    It counts as queued, unless its record may have been deleted, in which case the state is None.
    That is possible if ``history`` names it at a time before ``kept_since``. It is also possible if
    the run has a final ``stored`` result, because erasing a person deletes the records behind a
    result.
    """
    # A history entry's ``code`` is the id of the message or digest that it is about.
    named = (read_time(each.get("at")) for each in history if each.get("code") == id)
    is_old = any(at and at < kept_since for at in named)
    return MemberStatus(
        id, State.QUEUED if stored in (None, Result.PENDING) and not is_old else None
    )


def _result(
    run: MemberStatus,
    stepping: RunFacts,
    messages: Sequence[MemberStatus],
    passed: Sequence[HistoryEvent],
) -> tuple[Result | None, str | None]:
    """Returns the result and its cause, from the first rule that applies.

    ``run`` is the run's own status. The other arguments are as chosen in ``judge_run``.
    """
    if run.state in _UNFINISHED:
        return Result.PENDING, None
    own, causes = stepping.own, {each.cause for each in stepping.history}
    if any(each.has_arrived for each in (*messages, own)) or not causes.isdisjoint(_READ):
        return Result.REACHED, None
    states = {each.state for each in messages}
    if own.state in _UNFINISHED or states & _UNFINISHED:
        return Result.PENDING, None
    # A state of None means that the record is gone, so only an erasure still gives a result.
    if own.reason == Reason.ERASED and None in states:
        return Result.NOT_WANTED, Reason.ERASED
    if own.state is None or None in states:
        return None, None
    # A message that was sent and has not arrived still lacks the receipt that its step waited for.
    if State.SENT in states:
        return Result.UNKNOWN, NOT_CONFIRMED
    if State.UNKNOWN in (own.state, *states):
        return Result.UNKNOWN, Reason.UNKNOWN_OUTCOME
    for each in (own, *messages[-1:]):
        if each.stopped_by in _WITHDRAWN:
            return Result.NOT_WANTED, each.stopped_by
    # The digest has stopped, because none of its items was wanted any longer.
    if Cause.ALL_UNWANTED in causes:
        return Result.NOT_WANTED, Reason.CANCELLED
    return _unreached(own, messages, passed)


def _unreached(
    own: MemberStatus, messages: Sequence[MemberStatus], passed: Sequence[HistoryEvent]
) -> tuple[Result | None, str | None]:
    """Tells ``missed`` from ``not_wanted`` for a run of which certainly nothing has arrived."""
    # The result depends on why something was skipped. Only the archive keeps that reason, so a
    # status from elsewhere leaves the result open.
    if any(each.state is State.SKIPPED and not each.reason for each in (own, *messages)):
        return None, None
    # A message has failed, and was not stopped on purpose.
    if failed := [each for each in messages if not each.stopped_by]:
        last = failed[-1]
        return Result.MISSED, Cause.UNDELIVERED if last.state is State.UNDELIVERED else last.reason
    if own.stopped_by not in (None, Reason.OPTED_OUT):
        return Result.NOT_WANTED, own.stopped_by
    # No message has failed. Faults come before choices: the run's own failure, a required message
    # to a blocked address, or a message that could not be built.
    obstacles = [each.cause for each in passed]
    if own.has_failed and own.reason != Reason.UNREACHABLE:
        return Result.MISSED, own.reason
    if fault := next((each for each in obstacles if each in (Cause.BLOCKED, Cause.INVALID)), None):
        return Result.MISSED, fault
    # All messages were stopped on purpose.
    if messages:
        return Result.NOT_WANTED, messages[-1].stopped_by
    # There was no message at all. Tell an unreachable person from one who has opted out.
    if own.has_failed:
        return Result.MISSED, Cause.NO_ADDRESS if Cause.NO_ADDRESS in obstacles else own.reason
    if choice := own.stopped_by or next(filter(None, map(_EXCLUSIONS.get, obstacles)), None):
        return Result.NOT_WANTED, choice
    cause = obstacles[-1] if obstacles else own.reason
    return Result.MISSED if cause else None, cause


def _messages(run: RunFacts, *, always: bool) -> list[MemberStatus]:
    """Returns the statuses of the run's ``always`` messages, or else of its steps' messages."""
    # Each published message has an event, with its id as ``code``, and its step or ``ALWAYS``.
    steps = {each.code: each.step for each in run.history if each.kind == HistoryKind.MESSAGE}
    return [run.messages[id] for id, step in steps.items() if (step == ALWAYS) is always]


def _has_no_steps(
    own: MemberStatus, messages: Sequence[MemberStatus], passed: Sequence[HistoryEvent]
) -> bool:
    """Whether the workflow has no steps, or all of them were excluded on purpose."""
    return (
        (own.state is State.ROUTED or own.stopped_by in (Reason.OPTED_OUT, Reason.EXCLUDED))
        and all(each.stopped_by == Reason.OPTED_OUT for each in messages)
        and all(each.cause in _EXCLUSIONS for each in passed)
    )


def _while_it_had(item_id: str, digest: RunFacts) -> RunFacts:
    """Returns a digest's facts as they concern one of its items.

    If the digest has dropped the item, its history is cut off at that event, and it counts as
    cancelled. Events that drop only other items are left out.
    """
    for length, event in enumerate(digest.history, 1):
        if item_id in left_out_items(event):
            digest = RunFacts(
                MemberStatus(digest.own.id, State.CANCELLED),
                digest.history[:length],
                digest.messages,
            )
            break
    own = [e for e in digest.history if not left_out_items(e) or item_id in e.ids]
    return digest._replace(history=own)


def _lacks_a_message(run: RunFacts) -> bool:
    """Whether a channel was skipped because its message could not be built."""
    return any(each.cause == Cause.INVALID for each in passed_channels(run.history))
