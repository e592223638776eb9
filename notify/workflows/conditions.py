"""Applies a workflow's conditions and a run's ``channels`` to an evaluation.

``route`` names the step whose condition it needs, so a condition is evaluated only if it matters.
The answers are stored with the next step that is fixed, and are final from then on.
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
    """The channels that ``channels`` or a false condition rules out."""
    workflow = evaluation.workflow
    found = {each: _NOT_LISTED for each in workflow.channels if not evaluation.may_use([each])}
    for step in workflow.steps:
        if answer_of(evaluation, step) is False:
            why = f"the condition {step.condition} is false"
            found |= dict.fromkeys(step.send, Reach((), Cause.CONDITION, why))
    return found


def undecided_steps(evaluation: Evaluation) -> list[int]:
    """The indexes of the steps that could send or wait, and whose conditions are untried."""
    return [
        number
        for number, step in enumerate(evaluation.workflow.steps)
        if step.condition
        and answer_of(evaluation, step) is None
        and number not in evaluation.condition_errors
        and (step.until == "read" or evaluation.may_use(step.send))
    ]


def answer_of(evaluation: Evaluation, step: Step) -> bool | None:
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
    """The event of a step that is taken because its condition is true."""
    return _step_event(number, step, f"the condition {step.condition} is true", Cause.STEP_CHOSEN)


def _step_event(number: int, step: Step, text: str, cause: Cause) -> HistoryEvent:
    detail = f"{' and '.join(step.send)}: {text}"
    return HistoryEvent(HistoryKind.CONDITION, detail, ",".join(step.send), cause, number)


def matching_digest(evaluation: Evaluation, renderer: Renderer) -> DigestRule | None:
    """The first digest whose condition is true now. Raises ``InvalidNotification``."""
    return next((e for e in evaluation.workflow.digests if renderer.holds(evaluation, e)), None)


def choose_digest(
    evaluation: Evaluation, renderer: Renderer, runs: Runs, keep: float
) -> DigestRule | None:
    """Returns an item's digest, or None if the item is sent at once.

    The first choice is stored, so that a repeated evaluation cannot do both. Only an edit that
    removes the chosen digest before the item has joined it leads to a second choice.
    """
    if evaluation.state.digest is None:
        key = _digest_key(matching_digest(evaluation, renderer))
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
    """Whether the newest conditions test a variable that a run of this version does not have."""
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
