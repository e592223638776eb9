"""Checks a request to the channel ``person``. The worker renders it, in the person's language."""

import json
from collections.abc import Mapping
from datetime import datetime
from typing import Any

from notify.config import Settings
from notify.core.notification import Notification
from notify.core.runs import (
    APPLICATION_LABEL,
    DIGEST_LABEL,
    MAX_RUN_ID,
    MAX_RUN_LABELS,
    MESSAGE_LABELS,
)
from notify.errors import InvalidNotification
from notify.intake.person_fields import read_to
from notify.intake.request import SendRequest, json_form
from notify.templates import Template, Templates
from notify.templates.workflow import Workflow


def require_workflow(template: Template) -> Workflow:
    """Returns the template's workflow. Raises ``InvalidNotification`` if it has none."""
    if template.workflow is None:
        problem = f"{template.name} has no workflow.toml, which channel person needs"
        raise InvalidNotification("template", problem)
    return template.workflow


def is_digested(workflow: Workflow, priority: str | None) -> bool:
    return workflow.digest is not None and priority != "urgent"


def check_digest_item(expires_at: datetime | None) -> None:
    """Refuses an expiry, which could not be honoured once the item has joined a digest."""
    if expires_at is not None:
        problem = "cannot be used with a workflow that has a digest, unless the priority is urgent"
        raise InvalidNotification("expires_at", problem)


def run_content(
    request: SendRequest, template: Template, variables: Mapping[str, Any]
) -> dict[str, Any]:
    """Checks the variables, and returns the fields of a run that come from its workflow."""
    if is_digested(require_workflow(template), request.priority):
        check_digest_item(request.expires_at)
    template.check_variables(variables)
    try:
        data = json.loads(json.dumps(variables, default=json_form))
    except (TypeError, ValueError, RecursionError):
        problem = "must be text, numbers, dates, or lists of these"
        raise InvalidNotification("variables", problem) from None
    return {"data": data, "template": template.name, "template_version": template.version}


def run_fields(
    request: SendRequest, language: str | None, settings: Settings | None
) -> dict[str, Any]:
    """Checks what only a run restricts, and returns its normalised ``to`` with the language."""
    if request.template is None:
        raise InvalidNotification("template", "is required for person: it names the workflow")
    if isinstance(request.labels, Mapping):
        if len(request.labels.keys() - {APPLICATION_LABEL}) > MAX_RUN_LABELS:
            raise InvalidNotification("labels", f"must be at most {MAX_RUN_LABELS} for person")
        for name in request.labels.keys() & {*MESSAGE_LABELS, DIGEST_LABEL}:
            raise InvalidNotification("labels", f"{name} is set by Notify; use another name")
    to = read_to(request.to, settings.texts.default_region if settings else None)
    return {"to": {"language": language} | to if language else to}


def mark_application(run: Notification, templates: Templates, name: str) -> Notification:
    """Labels an application's run if it will be digested, so that its digests stay its own."""
    if not is_digested(require_workflow(templates.get(run.template or "")), run.priority):
        return run
    return run.evolve(labels={**run.labels, APPLICATION_LABEL: name})


def check_run(run: Notification) -> None:
    """Raises ``InvalidNotification`` for a run from which no message could be made."""
    if run.template is None:
        raise InvalidNotification("template", "is required for person: it names the workflow")
    if run.data is not None and not isinstance(run.data, dict):
        raise InvalidNotification("data", "must be an object with the workflow's variables")
    if len(run.id) > MAX_RUN_ID:
        raise InvalidNotification("id", f"must be at most {MAX_RUN_ID} characters for person")
