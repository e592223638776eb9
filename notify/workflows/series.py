"""Keeps the steps of a sequence in order for one recipient, when several are released together.

A sequence is a series of timed notifications, such as three reminders. Its plan in Redis lists the
steps and their times, and each step is sent as a *run* (one workflow sent to one person). After a
delay, such as quiet hours or an outage, several steps can become due at once, and parallel workers
could send them in any order. Before a run sends its first messages, the router, which executes
runs, therefore asks here whether it must wait for an earlier step.

The module reads these values from elsewhere:

- ``Evaluation``: the router's data for one pass over a run, such as its person and its history
- ``stores.ledger``: the state in Redis of each notification that a worker has taken
- ``stores.runs``: the messages that a run under way has chosen, for each step of its workflow and
  for its ``always`` channels
- ``PERSON``: the special channel on which runs are queued, and whose settings apply to them
"""

from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import Final

from notify.core.family import message_channel, run_id
from notify.core.labels import InternalLabels
from notify.core.lifecycle.record import State
from notify.core.lifecycle.status import PENDING_STATES
from notify.core.outcomes import Waiting
from notify.core.time.times import read_time
from notify.core.workflows.history import Cause, HistoryEvent, read_event
from notify.core.workflows.runs import EVENT, PERSON, HistoryKind
from notify.core.workflows.sequences import PlannedStep, SequencePlan
from notify.stores import Stores
from notify.stores.ledger import LedgerEntry
from notify.stores.ledger.cancellations import AcceptedAs, selectors
from notify.workflows.evaluation import Evaluation

# A step stops waiting for earlier ones this long before it would expire or be given up.
_LAST_CHANCE: Final = timedelta(minutes=1)
_LONGEST_PAUSE: Final = 300.0
_UNFINISHED: Final = (*PENDING_STATES, State.SENDING)


def until_its_turn(evaluation: Evaluation, stores: Stores, *, for_always: bool) -> Waiting | None:
    """Returns a wait if an earlier step to the same recipient has yet to make its first attempt.

    Returns None if the run may send. ``for_always`` asks on behalf of the messages on the
    workflow's ``always`` channels, which are sent whatever its other channels do. These ignore
    quiet hours, so they wait only for the earlier step's ``always`` messages, if it has any. Raises
    ``Unavailable``.
    """
    run, now = evaluation.run, evaluation.now
    labels = InternalLabels(run.labels)
    if labels.sequence is None or run.is_urgent:
        return None
    # Work out how long the run can afford to wait: until shortly before it expires, or before its
    # time for retries, which counts from ``retrying_since``, is used up.
    horizon = stores.settings.channel(PERSON).policy(run.priority).give_up_after
    given_up = evaluation.envelope.retrying_since + timedelta(seconds=horizon)
    latest = min(given_up, run.expires_at or given_up) - _LAST_CHANCE
    if now >= latest or (plan := stores.sequences.get(labels.sequence)) is None:
        return None
    # A step to a topic is a broadcast, with a run for each subscriber whose ``origin`` is the
    # step's id. The earlier steps come latest first. One that has begun lets this run go, and one
    # that is still to come makes it wait. One that sends nothing (None) or was stopped is passed
    # over.
    for step in plan.steps_ahead_of(labels.origin or run.id):
        has_begun = _has_begun(plan, step, evaluation, stores, for_always=for_always)
        if has_begun:
            return None
        if has_begun is False and not _is_stopped(plan, step, evaluation, stores):
            detail = f"waiting for the sequence's earlier step {step.name}"
            event = HistoryEvent(HistoryKind.DEFERRED, detail, step.name, Cause.EARLIER_STEP)
            evaluation.record(event)
            waited = (now - _first_recorded(event, evaluation)).total_seconds()
            # Wait until ``latest`` at most, and check again after a quarter of the time waited so
            # far.
            return Waiting(latest, min(waited / 4, _LONGEST_PAUSE))
    return None


def _has_begun(
    plan: SequencePlan,
    step: PlannedStep,
    evaluation: Evaluation,
    stores: Stores,
    *,
    for_always: bool,
) -> bool | None:
    """Whether a step's first messages were attempted, or None if it will not send any."""
    ledger, id = stores.ledger, plan.step_id(step)
    # ``own`` is the id of the step's run for this person.
    own = run_id(id, evaluation.person.key) if step.topic else id
    # A queued id has a note in Redis, which a worker replaces with a ledger entry when it takes the
    # notification. Read the note first: in the opposite order, a worker could act between the two
    # reads, and neither would be found.
    is_noted, records = ledger.has_note(id), ledger.records({id, own})
    # If no worker has taken the run, it is still to come only if the step is queued, or is a
    # broadcast that has not finished.
    if (record := records.get(own)) is None:
        return False if (_is_unfinished(records[id]) if id in records else is_noted) else None
    if not _is_unfinished(record):
        return _were_attempted(ledger.run_messages(own), record.changed_at, evaluation.now, stores)
    # The run is under way, so look at the first messages that it has stored.
    stores.redis.execute(read := stores.runs.get_command(own))
    state = read.reply
    first = (state.always if for_always else None) or next(iter(state.steps), None)
    if first is None:
        return False
    started = datetime.fromtimestamp(first.started_at, evaluation.now.tzinfo)
    return _were_attempted([*first.messages], started, evaluation.now, stores)


def _is_stopped(
    plan: SequencePlan, step: PlannedStep, evaluation: Evaluation, stores: Stores
) -> bool:
    """Whether a step has expired or is cancelled, even if its waiting run has not noticed yet."""
    if step.expires_at and step.expires_at <= evaluation.now:
        return True
    id = plan.step_id(step)
    # Read the cancellations that name the step, for example by its id or its workflow (the
    # ``selectors``). Whether one covers the step depends on when the step was stored and queued.
    found = stores.ledger.cancellations(*selectors(id, step.workflow, {})).values()
    accepted = AcceptedAs.of_send_at(id, plan.started_at, queued=step.at)
    return any(each.covers_accepted(accepted) for each in found)


def _were_attempted(
    ids: Sequence[str], since: datetime, now: datetime, stores: Stores
) -> bool | None:
    """Whether all these messages were attempted, or None if there are no messages.

    A message counts as attempted if it is so old that Redis has forgotten its id.
    """
    age, retention = (now - since).total_seconds(), stores.settings.retention
    known = [each for each in ids if age < retention(message_channel(each))]
    records = stores.ledger.records(known)
    return all(each in records and _was_attempted(records[each]) for each in known) if ids else None


def _was_attempted(message: LedgerEntry) -> bool:
    # An entry whose outcome is ``EVENT`` is only a remark in the history, and not an attempt.
    return not _is_unfinished(message) or any(e.get("outcome") != EVENT for e in message.attempts)


def _is_unfinished(record: LedgerEntry) -> bool:
    return record.progress.state in _UNFINISHED


def _first_recorded(event: HistoryEvent, evaluation: Evaluation) -> datetime:
    noted = (each for each in evaluation.history if read_event(each).identity == event.identity)
    return next((read_time(each.get("at")) for each in noted), None) or evaluation.now
