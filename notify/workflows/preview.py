"""Shows what a workflow would send to a person, without sending or storing anything.

``notify send`` uses this for a preview. It evaluates the run (one workflow sent to one person) with
the same router as a worker, and returns the rendered messages of every step as JSON values, with
the reason for each channel that would be skipped.
"""

from collections.abc import Sequence
from typing import Any

from notify.config import Settings
from notify.core.directory.quiet_hours import quiet_period
from notify.core.notification import Notification
from notify.core.time.times import duration_text
from notify.formats.recipients import mask
from notify.stores import Stores
from notify.templates.conditions import ConditionError
from notify.templates.folder import CONTENT_FIELDS
from notify.templates.workflow import DigestRule
from notify.workflows.conditions import answer_of, matching_digest
from notify.workflows.digests import due_time
from notify.workflows.evaluation import Evaluation
from notify.workflows.router import Plan, Router


def preview_run(run: Notification, settings: Settings, stores: Stores) -> dict[str, Any]:
    """Returns the run's steps with their messages, for the person's current data.

    Raises ``InvalidNotification``, ``ConfigError`` and ``LedgerUnavailable``.
    """
    router = Router(settings, stores, for_preview=True)
    plan = router.preview(run)
    evaluation, workflow = plan.evaluation, plan.evaluation.workflow
    quiet = quiet_period(evaluation.quiet, evaluation.zone, evaluation.now)
    # A workflow tries its steps in order, and each step sends on some channels. A step is usable if
    # the person has an address on one of them, and the steps after the first usable one are
    # fallbacks. If a usable step's condition cannot be evaluated, that fails the preview, as it
    # would fail the run. In a fallback, which the run may never need, the error is only shown.
    steps, is_fallback = [], False
    for number, step in enumerate(workflow.steps):
        # A step may wait for an outcome of its messages (``until``) before the next step follows.
        watching = {"until": step.until, "wait": duration_text(step.wait)} if step.wait else {}
        # ``plan.reach`` has the person's usable addresses on each channel, or why there are none.
        is_usable = any(plan.reach[channel].recipients for channel in step.send)
        if not (is_usable and (error := evaluation.condition_errors.get(number))):
            steps.append({"send": _messages(plan, step.send), **watching})
        elif is_fallback:
            steps.append({"send": [], "error": error})
        else:
            raise ConditionError("template", error)
        is_fallback = is_fallback or is_usable
    # A workflow can have rules that collect several runs into one combined message, a digest.
    rule = matching_digest(evaluation, router.renderer) if evaluation.may_be_digested else None
    return {
        "workflow": evaluation.template.name,
        "category": workflow.category,
        "language": evaluation.person.language,
        "zone": str(evaluation.zone),
        # The end of the person's quiet hours, if they apply now.
        "held_until": quiet[1].astimezone(evaluation.zone).isoformat() if quiet else None,
        # The messages that are sent besides those of the steps.
        "always": _messages(plan, workflow.always),
        "digest": rule and _digest(evaluation, rule),
        "steps": steps,
        # The limit on how often one person gets this workflow.
        **({"at_most": str(workflow.at_most)} if workflow.at_most else {}),
        **({"conditions": _conditions(evaluation, rule)} if workflow.conditional else {}),
    }


def _conditions(evaluation: Evaluation, chosen: DigestRule | None) -> list[dict[str, Any]]:
    """Returns the results of the digests' conditions up to the first match, and of the steps'.

    ``chosen`` is the first digest rule that matches the run, if any. The rules before it are
    reported as false, and those after it are left out. A step is left out if its condition has no
    result.
    """
    rows, is_choosing = [], evaluation.may_be_digested
    for key, rule in evaluation.workflow.conditional.items():
        if isinstance(rule, DigestRule):
            result = rule is chosen if is_choosing else None
            is_choosing = result is False
        else:
            result = answer_of(evaluation, rule)
        if result is not None:
            rows.append({"key": key, "condition": rule.condition, "result": result})
    return rows


def _digest(evaluation: Evaluation, rule: DigestRule) -> dict[str, Any]:
    """Describes the digest that this run would open: the due time and the grouping variable.

    A digest combines several runs into one. The preview's steps show it with only this run in it.
    """
    due = due_time(rule, evaluation.now, evaluation.zone).astimezone(evaluation.zone)
    return {"due": due.isoformat(timespec="seconds"), "by": rule.by}


def _messages(plan: Plan, channels: Sequence[str]) -> list[dict[str, Any]]:
    """Returns a row for each message on these channels, or for the reason why there is none."""
    rows: list[dict[str, Any]] = []
    for channel in channels:
        own = [each for each in plan.messages if each.channel == channel]
        if not own:
            rows.append({"channel": channel, "skipped": plan.reach[channel].why})
        for message in own:
            content = {name: value for name in CONTENT_FIELDS if (value := getattr(message, name))}
            rows.append({"channel": channel, "recipient": mask(message.recipient), **content})
    return rows
