"""Evaluates the conditions that decide which steps and which digest a run uses.

A run is one workflow sent to one person. Each of the workflow's steps, and each of its digests
(rules for combining several runs into one message), can have a condition. The request can also
limit the run to some ``channels``. The router calls this module during an evaluation, which is one
pass over the run.

A step's condition is evaluated only when ``routing.route`` asks for it. The results, called
answers, are stored in Redis with the next step that the run takes, and are final from then on.

The functions use these attributes of the ``Evaluation``:

- ``state``: the run's progress in Redis. ``state.steps`` are the steps taken, and ``state.digest``
  is the key of the chosen digest rule, ``NO_DIGEST``, or None before the choice.
- ``answers`` and ``condition_errors``: what the steps' conditions have given in this pass
- ``may_use``: whether the request's ``channels`` allow any of the given channels
- ``digest``: set only if the run is itself a digest, which sends the combined message
- ``record``: adds an event to the run's history
"""

from collections.abc import Iterator
from typing import Final

from notify.core.workflows.history import Cause, HistoryEvent
from notify.core.workflows.runs import HistoryKind
from notify.stores.ledger.runs import NO_DIGEST, Runs
from notify.templates import Template
from notify.templates.conditions import ConditionError
from notify.templates.workflow import DigestRule, Step
from notify.workflows.evaluation import Evaluation
from notify.workflows.rendering import Renderer
from notify.workflows.routing import Reach

_NOT_LISTED: Final = Reach((), Cause.CHANNELS, "not among the run's channels")


def exclusions(evaluation: Evaluation) -> dict[str, Reach]:
    """Returns the channels that the run's ``channels`` or a false condition rule out, and why.

    Each value is a ``Reach`` that has no addresses, but the obstacle and its explanation.
    """
    workflow = evaluation.workflow
    found = {each: _NOT_LISTED for each in workflow.channels if not evaluation.may_use([each])}
    for step in workflow.steps:
        if answer_of(evaluation, step) is False:
            why = f"the condition {step.condition} is false"
            found |= dict.fromkeys(step.send, Reach((), Cause.CONDITION, why))
    return found


def undecided_steps(evaluation: Evaluation) -> list[int]:
    """Returns the indexes of the steps whose conditions have yet to be evaluated.

    A step whose channels the run may not use is left out, unless it waits for the person to read
    the run's item in their in-app inbox, which needs none of the step's channels.
    """
    return [
        number
        for number, step in enumerate(evaluation.workflow.steps)
        if step.condition
        and answer_of(evaluation, step) is None
        and number not in evaluation.condition_errors
        and (step.until == "read" or evaluation.may_use(step.send))
    ]


def answer_of(evaluation: Evaluation, step: Step) -> bool | None:
    """Returns the result of a step's condition, or None if it has none yet.

    A result that is stored with an earlier step takes precedence over this evaluation's.
    """
    key = _step_key(step)
    stored = (each.answers for each in evaluation.state.steps if each.answers)
    return next((each[key] for each in stored if key in each), evaluation.answers.get(key))


def decide_step(evaluation: Evaluation, number: int, renderer: Renderer) -> None:
    """Evaluates a step's condition, and keeps its answer or its error.

    Raises ``InvalidNotification`` if the run's variables are invalid.
    """
    step = evaluation.workflow.steps[number]
    try:
        evaluation.answers[_step_key(step)] = renderer.holds(evaluation, step)
    except ConditionError as error:
        evaluation.condition_errors[number] = error.problem
        evaluation.record(_step_event(number, step, error.problem, Cause.CONDITION_ERROR))


def step_taken(number: int, step: Step) -> HistoryEvent:
    """Returns the history event for a step that is taken because its condition is true."""
    return _step_event(number, step, f"the condition {step.condition} is true", Cause.STEP_CHOSEN)


def _step_event(number: int, step: Step, text: str, cause: Cause) -> HistoryEvent:
    detail = f"{' and '.join(step.send)}: {text}"
    return HistoryEvent(HistoryKind.CONDITION, detail, ",".join(step.send), cause, number)


def matching_digest(evaluation: Evaluation, renderer: Renderer) -> DigestRule | None:
    """Returns the first digest rule whose condition is true now. Raises ``InvalidNotification``."""
    return next((e for e in evaluation.workflow.digests if renderer.holds(evaluation, e)), None)


def choose_digest(
    evaluation: Evaluation, renderer: Renderer, runs: Runs, keep: float
) -> DigestRule | None:
    """Returns the rule of the digest that the run joins, or None if the run is sent at once.

    The first choice is stored, so that a repeated evaluation cannot both digest and send the run.
    The choice is made again only if an edit removes the chosen digest before the run has joined it.
    ``keep`` is the number of seconds for which Redis keeps the choice.
    """
    if evaluation.state.digest is None:
        key = _digest_key(matching_digest(evaluation, renderer))
        # ``fix`` never replaces a stored choice, and returns the progress that Redis has. ``claim``
        # identifies this pass, so that a pass that was overtaken stores nothing.
        evaluation.state = runs.fix(
            evaluation.run.id, evaluation.state, digest=key, keep=keep, claim=evaluation.claim
        )
    for rule in (*evaluation.workflow.digests, None):
        if _digest_key(rule) == evaluation.state.digest:
            return rule
    return matching_digest(evaluation, renderer)


def digest_choice(evaluation: Evaluation) -> Iterator[HistoryEvent]:
    """Yields the history event for the digest that the conditions have chosen, if stored."""
    if evaluation.state.digest == NO_DIGEST:
        detail = "not digested: no digest's condition is true"
        yield HistoryEvent(HistoryKind.CONDITION, detail, cause=Cause.NO_DIGEST)
    for rule in evaluation.workflow.digests:
        if _digest_key(rule) == evaluation.state.digest:
            which = f"the condition {rule.condition}" if rule.condition else "no earlier condition"
            detail = f"digest chosen: {which} is true"
            yield HistoryEvent(HistoryKind.CONDITION, detail, cause=Cause.DIGEST_CHOSEN)


def lacks_tested_variables(evaluation: Evaluation, fitting: Template) -> bool:
    """Whether conditions in the template's newest version test a variable that the run may lack.

    ``fitting`` is the version of the template that accepts the run's variables. A variable counts
    as missing if that version lacks it, or gives it another type. A digest's conditions get no
    variables, so for a digest every variable in a step's condition counts as missing.
    """
    newest = evaluation.template
    if evaluation.digest:
        return bool(newest.conditions.step_variables)
    types = {name: each.type for name, each in fitting.variables.items()}
    return any(types.get(e) != newest.variables[e].type for e in newest.conditions.variables)


def _step_key(step: Step) -> str:
    """Returns the key under which the result of a step's condition is kept: a stored format.

    An answer survives a reordering of the steps, but not a new condition.
    """
    return f"{','.join(sorted(step.send))} if {step.condition}"


def _digest_key(rule: DigestRule | None) -> str:
    """Returns the key that identifies a chosen digest rule. This is a stored format."""
    if rule is None:
        return NO_DIGEST
    return f"if {rule.condition}" if rule.condition else "else"
