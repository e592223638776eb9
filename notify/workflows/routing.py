"""Decides what a workflow does next for one person: finish, wait, or send a step.

A run (one workflow sent to one person) tries the workflow's steps in order. A step sends messages
on some channels, and may then wait ``until`` one is sent, delivered or read. If that does not
happen in time, or the messages fail, the run falls back to the next step that has a usable channel.
A step is skipped if it has a condition that is false. A workflow can also name ``always``
channels, such as the in-app inbox, which get a message in addition to the steps.

The router, which executes runs, gathers a ``Situation``, calls ``route``, and carries out the
decision. This module does no I/O, and gets the time as an argument.

Values from other modules that decide the logic:

- ``State`` is a message's status: QUEUED, WAITING (for a retry), SENDING, SENT (a provider has
  accepted it), DELIVERED or UNDELIVERED (by the provider's receipt), FAILED, CANCELLED or SKIPPED
  (not sent, on purpose).
- A step that was taken has the ids of its ``messages``. If another step follows, it has ``until``
  and ``ends_at``, the end of its wait. With ``expires``, its unsent messages expire at that time.
- The history's events are REACHED or FALLBACK when a step ends, PASSED for a skipped channel,
  DEFERRED for a wait, and NOTE for anything else.
- ``Cause`` says why a channel is unusable. CONDITION: its step's condition is false. INVALID: the
  message cannot be built. OPTED_OUT: the person has opted out. SWITCHED_OFF: they have opted out,
  and have no address either. BLOCKED: they cannot opt out of this workflow, but a STOP or a
  complaint blocks the address. SUPPRESSED: the address is blocked, as after a bounce.
"""

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta, tzinfo
from typing import Final, NamedTuple

from notify.core.directory.quiet_hours import deferral_text, quiet_period
from notify.core.lifecycle.record import State
from notify.core.outcomes import PermanentFailure, Reason, Routed, Skipped, Waiting
from notify.core.time.times import duration_text
from notify.core.workflows.history import EXCLUDING_CAUSES, Cause, HistoryEvent
from notify.core.workflows.inbox import INBOX_CHANNEL
from notify.core.workflows.runs import HistoryKind
from notify.stores.ledger.runs import RunState
from notify.templates.workflow import Workflow

CLOCK_TOLERANCE: Final = 2.0
"""Seconds by which the clock of a message's worker may be behind that of the router."""
_FAILED: Final = (State.FAILED, State.CANCELLED, State.SKIPPED)
_PENDING: Final = (State.QUEUED, State.WAITING)
_CAPPED: Final = HistoryEvent(HistoryKind.NOTE, "no fallback: it was capped", cause=Cause.CAPPED)
_EXPIRED: Final = HistoryEvent(HistoryKind.NOTE, "expired before next step", cause=Cause.EXPIRED)
_TIMEOUTS: Final = {
    "sent": Cause.NOT_SENT,
    "delivered": Cause.NOT_DELIVERED,
    "read": Cause.NOT_READ,
}


class Reach(NamedTuple):
    """The person's usable addresses on one channel, or the obstacle and its explanation if none."""

    recipients: Sequence[str] = ()
    obstacle: Cause = Cause.NO_ADDRESS
    why: str = "no address"
    failure_cause: str = ""
    """The ``cause`` of the run's failure, if this obstacle ends it."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Situation:
    """The inputs from which ``route`` decides a run's next action.

    ``reach`` has every channel of the workflow. ``messages`` has the status of the current step's
    messages; one that is missing is still in its queue. ``quiet`` has the person's quiet hours, and
    is empty for an urgent run.

    ``state`` is the run's stored progress: the ``steps`` that it has taken, of which the last is
    ``current``, the pseudo-step with its ``always`` messages, the providers' delivery ``receipts``,
    and whether its inbox item was ``read``.
    """

    workflow: Workflow
    state: RunState
    reach: Mapping[str, Reach]
    now: datetime
    messages: Mapping[str, State] = field(default_factory=dict)
    flooded: bool = False
    """Whether the limit on messages to one recipient has stopped any of the step's messages."""
    unlisted: bool = False
    """Whether the site sends only to an allowlist, which has none of the step's recipients."""
    quiet: tuple[str, ...] = ()
    zone: tzinfo = UTC
    expires_at: datetime | None = None
    undecided: Sequence[int] = ()
    """The indexes of the steps with unevaluated conditions.

    If a step's condition is known to be false, its channels have no recipients in ``reach``.
    """
    condition_errors: Mapping[int, str] = field(default_factory=dict)
    """The steps whose conditions cannot be evaluated, and why."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Send:
    """The decision to take the step with this index.

    With ``expires``, its unsent messages expire when its wait ends, because a later step can then
    take over.
    """

    number: int
    expires: bool


@dataclass(frozen=True, slots=True)
class Ask:
    """The decision to evaluate the condition of the step with this index, and then route again."""

    number: int


class RoutingDecision(NamedTuple):
    """What the run does next, and the events to add to its history.

    ``Routed`` ends the run without an error, and ``PermanentFailure`` ends it as failed or, if it
    is a ``Skipped``, as skipped. ``Waiting`` has the time until which the run waits, and optionally
    the seconds within which it is to look at its messages again.
    """

    action: Send | Ask | Waiting | Routed | PermanentFailure
    events: Sequence[HistoryEvent] = ()


def route(situation: Situation) -> RoutingDecision:
    """Decides whether the current step has reached the person, needs more time, or has failed.

    If it has failed, or the run has taken no step yet, this chooses the next step.
    """
    step = situation.state.current
    if step is None:
        return _next_step(situation, [])
    # A step that waits for nothing is the run's last.
    if step.until is None or step.ends_at is None:
        return RoutingDecision(Routed())
    ids = ",".join(step.messages or _inbox_ids(situation.state))
    states = [_message_state(situation, id) for id in step.messages]
    if _has_reached(step.until, states, situation.state):
        reached = HistoryEvent(HistoryKind.REACHED, step.until, ids, Cause(step.until), step.number)
        return RoutingDecision(Routed(), [reached])
    if late := _reached_late(situation.state):
        return RoutingDecision(Routed(), [late])
    if situation.flooded:  # a fallback would only move the flood to another channel
        return RoutingDecision(Routed(), [_CAPPED])

    now = situation.now.timestamp()
    # Nothing has reached the person yet. Either keep waiting, or find the cause for a fallback.
    pending = any(each in _PENDING for each in states)
    # Wait until the messages have expired by their workers' clocks too, so that none is sent after
    # the fallback.
    end = step.ends_at + (CLOCK_TOLERANCE if pending and step.expires else 0.0)
    # ``watching`` is the seconds until the next look at the messages, and grows with the step's
    # age. A step that waits for a read does not depend on their states, and needs no such look.
    watching = math.inf if step.until == "read" else now - step.started_at
    # The person may still read the inbox item, whatever has become of the other messages.
    failed = step.until != "read" and all(each in (*_FAILED, State.UNDELIVERED) for each in states)
    if failed:
        cause = Cause.UNDELIVERED if State.UNDELIVERED in states else Cause.FAILED
        why = str(cause)
    elif now < end:
        return RoutingDecision(Waiting(datetime.fromtimestamp(end, UTC), watching))
    elif State.SENDING in states:
        # The time is up, but a worker is sending a message right now. Wait for its outcome.
        return RoutingDecision(Waiting(situation.now))
    else:
        cause = _TIMEOUTS[step.until]
        why = f"not {step.until} within {duration_text(round(step.ends_at - step.started_at))}"

    fallback = HistoryEvent(HistoryKind.FALLBACK, why, ids, cause, step.number)
    decision = _next_step(situation, [fallback])
    if isinstance(decision.action, Send) and pending and not step.expires:
        # A later step has become usable only now. It must not overtake this step's messages.
        return RoutingDecision(Waiting(situation.now + timedelta(minutes=1), watching))
    return decision


def passed_over(
    step: int, channels: Iterable[str], reach: Mapping[str, Reach]
) -> Iterator[HistoryEvent]:
    """Yields a history event for each of the channels that cannot be used."""
    for channel in channels:
        recipients, cause, why, _ = reach[channel]
        if not recipients:
            detail = f"{channel} skipped: {why}"
            yield HistoryEvent(HistoryKind.PASSED, detail, channel, cause, step, channel, why=why)


def untried(channels: Iterable[str], state: RunState) -> list[str]:
    """Returns the given channels that no step of the run has used or skipped.

    Progress is tracked by channel, because an edit of the workflow can renumber its steps.
    """
    tried = {channel for channel, _ in state.messages.values()}
    events = (event for step in state.steps for event in step.history)
    tried.update(each.channel for each in events if each.kind == HistoryKind.PASSED)
    return [each for each in channels if each not in tried]


def deferral(until: datetime, zone: tzinfo, now: datetime) -> HistoryEvent:
    """Returns the history event of a run that waits for the end of quiet hours."""
    return HistoryEvent(
        HistoryKind.DEFERRED, deferral_text(until, zone, now), until.isoformat(), Cause.QUIET_HOURS
    )


def condition_failure(problem: str) -> PermanentFailure:
    """Returns the failure of a run that needs a condition which cannot be evaluated."""
    return PermanentFailure(Reason.INVALID, problem, cause=Cause.CONDITION_ERROR)


def _message_state(situation: Situation, id: str) -> State:
    delivered = situation.state.receipts.get(id)
    if delivered is None:
        return situation.messages.get(id, State.QUEUED)
    return State.DELIVERED if delivered else State.UNDELIVERED


def _has_reached(until: str, states: Sequence[State], run: RunState) -> bool:
    if until == "read":
        return run.read
    return State.DELIVERED in states or (until == "sent" and State.SENT in states)


def _reached_late(run: RunState) -> HistoryEvent | None:
    """Returns the event of an earlier step that has reached the person after its end."""
    for step in run.steps[:-1]:
        is_delivered = step.until == "delivered" and any(map(run.receipts.get, step.messages))
        if step.until and (is_delivered or (step.until == "read" and run.read)):
            ids = ",".join(step.messages or _inbox_ids(run))
            cause = Cause(step.until)
            return HistoryEvent(HistoryKind.REACHED, step.until, ids, cause, step.number)
    return None


def _next_step(situation: Situation, events: list[HistoryEvent]) -> RoutingDecision:
    """Chooses the first step that has a usable channel which the run has not tried.

    An earlier step that waits for the run's inbox item to be read is taken first, even if it has no
    usable channel. It then sends nothing, and only waits.
    """
    steps, reach, now = situation.workflow.steps, situation.reach, situation.now
    is_expired = situation.expires_at is not None and now >= situation.expires_at
    # ``left`` has each step's untried channels, and ``usable`` the indexes of the steps that have a
    # recipient on one of those. Conditions up to the first usable step must be evaluated first.
    left = [untried(step.send, situation.state) for step in steps]
    usable = [n for n, channels in enumerate(left) if any(reach[c].recipients for c in channels)]
    if situation.undecided and (ask := _first_question(situation, left, usable[:1])):
        return RoutingDecision(ask)
    # Record the unusable channels up to that step, and deal with the steps that wait for a read.
    for number, step in enumerate(steps[: usable[0] + 1 if usable else None]):
        channels = left[number]
        awaits_read = step.until == "read" and reach[step.send[0]].obstacle is not Cause.CONDITION
        if channels and awaits_read and situation.state.read:
            read = HistoryEvent(HistoryKind.REACHED, "read", cause=Cause.READ, step=number)
            return RoutingDecision(Routed(), [*events, read])
        events += passed_over(number, channels, reach)
        # ``is_passed`` says that this step has no usable channel, but a later step has.
        is_passed = bool(channels and usable) and number < usable[0]
        if is_passed and awaits_read and _inbox_ids(situation.state) and not is_expired:
            return RoutingDecision(Send(number=number, expires=True), events)
    # The step is taken unless the run has expired, has no usable step, cannot evaluate the step's
    # condition, or is in quiet hours.
    if is_expired:
        if _is_sent_or_reported(situation):
            return RoutingDecision(Routed(), [*events, _EXPIRED])
        expired = PermanentFailure(Reason.EXPIRED, "expires_at passed before it was sent")
        return RoutingDecision(expired, events)
    if not usable:
        return RoutingDecision(_without_a_step(situation), events)
    errors = situation.condition_errors
    if usable[0] in errors:
        return RoutingDecision(condition_failure(errors[usable[0]]), events)
    if period := quiet_period(situation.quiet, situation.zone, now):
        until = min(period[1], situation.expires_at or period[1])
        return RoutingDecision(Waiting(until), [*events, deferral(period[1], situation.zone, now)])
    # The step's messages expire with it only if a fallback exists, so the conditions up to the next
    # usable step are needed too.
    if situation.undecided and (ask := _first_question(situation, left, usable[1:2])):
        return RoutingDecision(ask)
    has_fallback = len(usable) > 1 and usable[1] not in errors
    return RoutingDecision(Send(number=usable[0], expires=has_fallback), events)


def _first_question(
    situation: Situation, left: Sequence[Sequence[str]], limit: Sequence[int]
) -> Ask | None:
    """Finds the first untried step whose condition has not been evaluated.

    ``limit`` is empty, or holds the index of the last step to consider.
    """
    last = limit[0] if limit else len(left)
    return next((Ask(n) for n in situation.undecided if left[n] and n <= last), None)


def _inbox_ids(state: RunState) -> list[str]:
    return [id for id, (channel, _) in state.messages.items() if channel == INBOX_CHANNEL]


def _is_sent_or_reported(situation: Situation) -> bool:
    """Whether a message of the run has gone out, or its failure will be reported separately.

    A failed message normally becomes a dead letter, which operators see. A message that expires
    with its step does not, so the run itself must then report the failure.
    """
    step = situation.state.current
    if step is None:
        return not situation.workflow.steps and situation.state.always is not None
    if not step.messages:  # it has waited for the inbox item, which has gone out
        return True
    silent = (State.SKIPPED, *_PENDING) if step.expires else (State.SKIPPED,)
    return any(_message_state(situation, id) not in silent for id in step.messages)


def _without_a_step(situation: Situation) -> Routed | PermanentFailure:
    """Returns how a run ends when none of its remaining steps can be used."""
    if _is_sent_or_reported(situation):
        return Routed()
    workflow, reach, state = situation.workflow, situation.reach, situation.state
    # Judge the run as if the workflow lacked the channels that a false condition or the request has
    # excluded. Of the others, ``blocked`` are those without a recipient.
    excluded = {c: each for c, each in reach.items() if each.obstacle in EXCLUDING_CAUSES}
    of_steps = [c for step in workflow.steps for c in step.send if c not in excluded]
    channels = of_steps or [c for c in workflow.always if c not in excluded]
    blocked = {c: reach[c] for c in channels if not reach[c].recipients}
    if excluded and not of_steps and state.current is None:
        if state.always:
            return Routed()
        # A usable ``always`` channel without a message means that this run is a digest (several
        # runs combined), whose items have each sent that message already.
        if not channels or len(blocked) < len(channels):
            return Skipped(Reason.EXCLUDED, _describe(excluded))
    # The first of these obstacles decides the ending: an invalid message, an opt-out, the
    # allowlist, and a suppressed (blocked) address. An opt-out or the allowlist does not make the
    # run skipped if it has sent ``always`` messages.
    obstacles = {each.obstacle: each.why for each in reversed(blocked.values())}
    detail = _describe(blocked)
    if Cause.INVALID in obstacles:
        cause = max(each.failure_cause for each in blocked.values())
        return PermanentFailure(Reason.INVALID, detail, cause=cause)
    opt_out = obstacles.get(Cause.OPTED_OUT) or obstacles.get(Cause.BLOCKED)
    if opt_out or obstacles.keys() == {Cause.SWITCHED_OFF}:
        why = opt_out or obstacles[Cause.SWITCHED_OFF]
        return Routed() if situation.state.always else Skipped(Reason.OPTED_OUT, why)
    if situation.unlisted:
        skipped = Skipped(Reason.NOT_ON_ALLOWLIST, "its recipient is not on the allowlist")
        return Routed() if situation.state.always else skipped
    if Cause.SUPPRESSED in obstacles and situation.state.current is None:
        return PermanentFailure(Reason.SUPPRESSED, detail)
    if not blocked:
        return PermanentFailure(Reason.UNREACHABLE, "no step is left", cause=Cause.NO_STEP_LEFT)
    return PermanentFailure(Reason.UNREACHABLE, detail)


def _describe(blocked: Mapping[str, Reach]) -> str:
    return "; ".join(f"{channel}: {each.why}" for channel, each in blocked.items())
