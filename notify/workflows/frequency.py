"""Enforces a workflow's ``at_most``, which limits how often one person gets that workflow.

A run is one workflow sent to one person. The rule allows ``runs`` of them within ``per`` seconds,
and Redis keeps that many places. The router, which executes runs, makes each run take a place
before its first message. It skips the run if other runs, its rivals, hold all places.

A run keeps its place until ``per`` seconds after its first step, so it also holds the place while
it waits, as for the end of quiet hours. A waiting run can end without releasing its place, for
example by a cancellation. A run that finds a waiting rival therefore checks in Redis whether that
rival is still alive.

A place has one of these stages:

- ``WAITING``: the run has yet to send its first step.
- ``URGENT``: the same, for an urgent run. Rivals that are ``WAITING`` do not count against it.
- ``DONE``: the run has sent or ended. The place is free ``per`` seconds after the run's message.

A run's own record in Redis has the state ``SENDING`` while a worker is evaluating the run, and
``WAITING`` between evaluations.
"""

import hashlib
import json
from collections.abc import Collection, Mapping
from datetime import datetime
from typing import Any

from notify.core.family import message_ids
from notify.core.kinds import Kind
from notify.core.lifecycle.record import State
from notify.core.outcomes import Reason, Skipped, Waiting
from notify.core.workflows.history import Cause, HistoryEvent
from notify.core.workflows.runs import HistoryKind, joined_a_digest
from notify.stores.ledger import Ledger, LedgerEntry
from notify.stores.ledger.cancellations import AcceptedAs, selectors
from notify.stores.ledger.places import Place, Stage
from notify.templates.workflow import AtMost
from notify.workflows.evaluation import Evaluation


class Frequency:
    """Applies ``at_most`` on behalf of the router. Thread-safe. Raises ``LedgerUnavailable``.

    The ``ledger`` is the state of notifications in Redis, and also stores the places. An
    ``Evaluation`` is the router's state during one pass over a run. ``retention`` is the seconds
    within which a waiting run must be evaluated again to be sure of keeping its place.
    """

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger

    def admit(self, evaluation: Evaluation, retention: float) -> Skipped | Waiting | None:
        """Takes a place for the run. Returns None if it may go on, or else a skip or a wait.

        A run that has begun to send, or that an operator has replayed, may always go on.
        """
        if (rule := _rule(evaluation)) is None:
            return None
        state, now = evaluation.state, evaluation.now
        # ``steps`` are the workflow's steps that the run has taken so far, and ``always`` has the
        # messages that it sends alongside the steps. The generation numbers the sends of an id, so
        # it is above 1 after a replay.
        has_begun = state.always or state.steps or message_ids(evaluation.history)
        if has_begun or evaluation.envelope.generation > 1:
            return None
        # Ask for a place. If there is none, ask again after marking the waiting rivals that have in
        # fact ended.
        rivals = self._take(evaluation, rule, retention, runs=rule.runs)
        waiting = [id for id, place in rivals.items() if place.stage is not Stage.DONE]
        records = self._ledger.records(waiting) if waiting else {}
        if ended := [id for id in waiting if self._has_ended(records.get(id), evaluation)]:
            rivals = self._take(evaluation, rule, retention, runs=rule.runs, ended=ended)
        if not rivals:
            return None
        # All places are taken. Skip the run, unless a rival may be about to free its place.
        for id, place in rivals.items():
            record = records.get(id)
            is_evaluated = record is None or record.state == State.SENDING
            if place.stage is not Stage.DONE and is_evaluated:
                # A worker is handling the rival now, and may find that it sends nothing.
                return Waiting(now)
        return _skip(evaluation, rule, rivals)

    def settle(self, evaluation: Evaluation, retention: float, *, has_ended: bool) -> None:
        """Updates an admitted run's place. A run that ends without sending anything frees it."""
        if rule := _rule(evaluation):
            self._take(evaluation, rule, retention, runs=None, has_ended=has_ended)

    def _take(
        self,
        evaluation: Evaluation,
        rule: AtMost,
        retention: float,
        *,
        runs: int | None,
        ended: Collection[str] = (),
        has_ended: bool = False,
    ) -> dict[str, Place]:
        """Takes or updates the run's place. Returns the rivals' places if it gets none.

        ``runs`` is the number of places, or None for no limit. The rivals in ``ended`` are first
        marked as ``DONE``, and ``has_ended`` says that this run itself has ended.
        """
        return self._ledger.places.take(
            _group(evaluation, rule),
            evaluation.run.id,
            _place(evaluation, has_ended),
            now=evaluation.now.timestamp(),
            per=rule.per,
            runs=runs,
            keep=retention,
            ended=ended,
        )

    def _has_ended(self, rival: LedgerEntry | None, evaluation: Evaluation) -> bool:
        """Whether a rival has ended, or a cancellation will end it at its next evaluation."""
        if rival is None or rival.state not in (State.SENDING, State.WAITING):
            return True
        # Look up the cancellations of the rival's id, template, labels or person. A cancellation
        # covers only the notifications that were accepted before it was made.
        labels = rival.details.get("labels") or {}
        own = selectors(rival.id, evaluation.run.template, labels, evaluation.person.key)
        queued = datetime.fromisoformat(rival.first_queued)
        accepted = AcceptedAs.queued(rival.id, labels, queued, rival.generation)
        return any(e.covers_accepted(accepted) for e in self._ledger.cancellations(*own).values())


def _rule(evaluation: Evaluation) -> AtMost | None:
    """Returns the workflow's ``at_most``, or None if it does not apply to this run.

    It does not apply to a digest (several runs combined into one) or its items. A rule with ``by``
    counts each value of that variable separately. A run can lack a required variable if it was
    accepted under an earlier version of the template, and the rule then does not apply to it.
    """
    rule = evaluation.workflow.at_most
    if rule is None or evaluation.workflow.digest or evaluation.run.kind is Kind.DIGEST:
        return None
    if evaluation.state.digest or joined_a_digest(evaluation.history):
        return None
    lacks_key = rule.by and _by_value(evaluation, rule) is None
    return None if lacks_key and evaluation.template.variables[rule.by or ""].required else rule


def _by_value(evaluation: Evaluation, rule: AtMost) -> Any:
    if rule.by is None:
        return None
    value = evaluation.variables.get(rule.by)
    return evaluation.template.variables[rule.by].default if value is None else value


def _group(evaluation: Evaluation, rule: AtMost) -> str:
    """Returns a hash that is the same for all runs that compete for the same places.

    It changes when the person is erased or the tenant is deleted, so counting then starts again.
    """
    person, tenant, by = evaluation.person, evaluation.tenant, _by_value(evaluation, rule)
    same = (
        [person.key, person.erased_at],
        evaluation.run.template,
        tenant and [tenant.id, tenant.deleted_at],
        None if by is None else [rule.by, str(by)],
    )
    return hashlib.sha256(json.dumps(same, default=str).encode()).hexdigest()[:32]


def _place(evaluation: Evaluation, has_ended: bool) -> Place:
    """Returns the run's place: the time of its message (0 if it has none), and its stage."""
    state = evaluation.state
    if first := next((each for each in state.steps if each.messages), None):
        return Place(first.started_at, Stage.DONE)
    waiting = Stage.URGENT if evaluation.run.is_urgent else Stage.WAITING
    at = state.always.started_at if state.always else 0
    return Place(at, Stage.DONE if has_ended else waiting)


def _skip(evaluation: Evaluation, rule: AtMost, rivals: Mapping[str, Place]) -> Skipped:
    """Skips the run, and records in its history which rival it gave way to.

    The rival's id is not shown if it belongs to another application.
    """
    id = max(rivals, key=lambda each: (rivals[each].stage is not Stage.DONE, rivals[each].at))
    application, colon, _ = evaluation.run.id.partition(":")
    is_shown = not colon or id.startswith(f"{application}:")
    name = f"the run {id}" if is_shown else "a run from elsewhere"
    detail = f"{name} {'came first' if rivals[id].stage is Stage.DONE else 'waits to be sent'}"
    code = id if is_shown else ""
    evaluation.record(HistoryEvent(HistoryKind.NOTE, detail, code, Cause.TOO_FREQUENT))
    return Skipped(Reason.TOO_FREQUENT, f"the workflow sends at most {rule}")
