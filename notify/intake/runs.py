"""Validates a *run*: a request to send one workflow to one person, on the channel ``person``.

A workflow is a template with a ``workflow.toml``, which says on which channels to reach the person.
A run is not rendered when it is accepted. It carries the template's variables, and a worker later
renders a message for each channel, in the person's language. The module ``building`` calls these
checks, so that the application learns of mistakes at once.

A workflow may have a *digest*, which collects a person's runs and sends them as one summary.
"""

import json
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

from notify.config import Settings
from notify.core.directory.tenant import read_tenant_id
from notify.core.fields.attachments import Attachment, check_attachments
from notify.core.labels import (
    APPLICATION_LABEL,
    BROADCAST_LABEL,
    SECRET_LABEL,
    TENANT_LABEL,
    LabelRule,
    labels_with,
)
from notify.core.notification import Notification
from notify.core.time.local_time import PERSONS_ZONE
from notify.core.workflows.runs import MAX_RUN_ID, MAX_RUN_LABELS
from notify.errors import InvalidNotification
from notify.intake.person_fields import read_to
from notify.intake.request import SendRequest, json_form

if TYPE_CHECKING:
    from notify.templates import Template, Templates
    from notify.templates.workflow import Workflow

_RESERVED_LABELS: Final = frozenset(labels_with(LabelRule.NOT_ON_RUNS))


def require_workflow(template: "Template") -> "Workflow":
    """Returns the template's workflow. Raises ``InvalidNotification`` if it has none."""
    if template.workflow is None:
        problem = f"{template.name} has no workflow.toml, which channel person needs"
        raise InvalidNotification("template", problem)
    return template.workflow


def is_digested(workflow: "Workflow", priority: str | None) -> bool:
    """Whether a run of this workflow and priority is collected into a digest."""
    return workflow.digest is not None and priority != "urgent"


def digest_obstacle(run: SendRequest | Notification) -> str | None:
    """Returns the name of a field that keeps a run from joining a digest, or None."""
    return "expires_at" if run.expires_at else "attachments" if run.attachments else None


def check_digest_item(run: SendRequest | Notification) -> None:
    """Raises ``InvalidNotification`` for a run that cannot join a digest."""
    if field := digest_obstacle(run):
        problem = "cannot be used with a workflow that has a digest, unless the priority is urgent"
        raise InvalidNotification(field, problem)


def _check_attached(attachments: Sequence[Attachment], template: "Template") -> None:
    if "email" not in require_workflow(template).channels:
        problem = f"need an email, but the workflow {template.name} sends none"
        raise InvalidNotification("attachments", problem)
    has_html = any(name.endswith("html.html") for name in template.texts)
    check_attachments("email", attachments, has_html)


def run_content(
    request: SendRequest, template: "Template", variables: Mapping[str, Any]
) -> dict[str, Any]:
    """Checks the variables, and returns the fields of a run that come from its workflow."""
    if is_digested(require_workflow(template), request.priority):
        check_digest_item(request)
    if request.attachments:
        _check_attached(request.attachments, template)
    # With a ``local_time``, the run is due at that time in its person's own zone. Notify normally
    # fills the variable ``occurrence_planned`` with the due time, which is then not known yet.
    if (
        request.local_time
        and "occurrence_planned" in template.variables.keys() - request.variables.keys()
    ):
        problem = f"{PERSONS_ZONE} gives occurrence_planned no single value; use occurrence_date"
        raise InvalidNotification("zone", problem)
    template.check_tenant(request.tenant)
    template.check_variables(variables)
    try:
        data = json.loads(json.dumps(variables, default=json_form))
    except (TypeError, ValueError, RecursionError):
        problem = "must be text, numbers, dates, or lists of these"
        raise InvalidNotification("variables", problem) from None
    return {
        "data": data,
        "template": template.name,
        "template_version": template.version,
        # Whether any of the workflow's steps or digests has a condition.
        "conditional": bool(require_workflow(template).conditional),
    }


def run_fields(
    request: SendRequest, language: str | None, settings: Settings | None
) -> dict[str, Any]:
    """Validates a run's labels and ``to``, and returns them as fields for the notification.

    The labels gain the ids of the tenant and the broadcast, if any. ``to``, which overrides the
    person's stored fields, gains the request's ``language`` unless it has one.
    """
    if request.template is None:
        raise InvalidNotification("template", "is required for person: it names the workflow")
    fields: dict[str, Any] = {}
    if isinstance(labels := request.labels, Mapping):
        # ``own`` has Notify's labels for the tenant (a customer organization) and the broadcast (a
        # request for many people). The labels that Notify sets do not count towards the limit.
        own = {} if request.tenant is None else {TENANT_LABEL: read_tenant_id(request.tenant)}
        own |= {BROADCAST_LABEL: request.id} if request.broadcast else {}
        if len(labels.keys() - {APPLICATION_LABEL, SECRET_LABEL, *own}) > MAX_RUN_LABELS:
            raise InvalidNotification("labels", f"must be at most {MAX_RUN_LABELS} for person")
        for name in labels.keys() & _RESERVED_LABELS - own.keys():
            raise InvalidNotification("labels", f"{name} is set by Notify; use another name")
        fields["labels"] = {**labels, **own}
    to = read_to(request.to, settings.texts.default_region if settings else None)
    return fields | {"to": {"language": language} | to if language else to}


def mark_application(run: Notification, templates: "Templates", name: str) -> Notification:
    """Labels a run with its application's ``name``, if the run will be collected into a digest.

    This keeps the digests of different applications apart.
    """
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
