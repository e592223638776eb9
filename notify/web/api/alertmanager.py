"""``POST /v1/alertmanager/NAME``: one notification for each group of alerts and recipient.

Alertmanager's message has no id, and a retry looks just like a reminder: only time tells them
apart. So Redis keeps the first message about a set of alerts for the receiver's
``duplicate_window``, and equal ones get its texts and ids. While Redis is away, those within one
period of that length get the same ids if their texts are equal: a page may come twice, and is never
dropped.

Retries can reorder notifications, so a group's all-clear cancels its earlier pages that still wait.
A service such as PagerDuty gets each group as one incident. Labels say so, because they count for
neither the id nor the hash of a page.
"""

import hashlib
import json
import logging
import time
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from fastapi import APIRouter, Request, Response

from notify.config.alertmanager import AlertReceiver, AlertRecipient
from notify.config.api_keys import ApiKey
from notify.core.labels import INCIDENT_LABEL, RESOLVES_LABEL
from notify.errors import ConfigError, InvalidNotification, LedgerUnavailable, NotifyError
from notify.intake.accepting import Submission
from notify.operations.cancelling.by_id import cancel_id
from notify.runtime.telemetry.logs import recurring
from notify.web.api.accepting import accept_all, batch_answer, submit_new
from notify.web.api.access import BODY_PROBLEMS, KeyedRoute, SendKey
from notify.web.api.alert_texts import AlertGroup, built_in_content
from notify.web.api.incidents import (
    REMEMBERED_PAGES,
    cancel_overtaken,
    keeps_incidents,
    record_event,
)
from notify.web.api.models import BatchAnswer, NewNotification, Problem
from notify.web.api.problems import ProblemError, documented, problem_of
from notify.web.api.tracing import accepting
from notify.web.services import Services, ServicesDep

log = logging.getLogger(__name__)


class _ReceiverRoute(KeyedRoute):
    def authorize(self, request: Request) -> None:
        _receiver_for(request.auth, request.path_params["name"], request.app.state.services)


router = APIRouter(prefix="/v1/alertmanager", tags=["alertmanager"], route_class=_ReceiverRoute)


def _receiver_for(key: ApiKey, name: str, services: Services) -> AlertReceiver:
    """Raises ``ProblemError`` if there is no such receiver, or the key may not use it."""
    settings = services.settings
    receiver = settings.alertmanager.get(name)
    if receiver is None:
        raise ProblemError("not-found", "notify.toml has no table [alertmanager.NAME] of this name")
    if receiver.keys is None or key.name in receiver.keys:
        return receiver
    if key in map(settings.api_keys.get, receiver.keys):
        return receiver
    # Alertmanager does not retry after a 403, so a mistake in the list loses pages.
    fields = recurring(key=f"alertmanager.{name}.keys", problem=f"does not list {key.name}")
    log.error("alert not accepted", extra=fields)
    raise ProblemError("not-allowed", f"The key is not listed in alertmanager.{name}.keys")


@router.post(
    "/{name}",
    status_code=202,
    response_description="It was accepted for all recipients.",
    response_model_exclude_none=True,
    responses=documented([*BODY_PROBLEMS, "not-found"])
    | {
        207: {"model": BatchAnswer, "description": "Some recipients were refused."},
        422: {
            "model": BatchAnswer,
            "description": "All recipients were refused; or, as a problem, the body is invalid.",
            "content": {"application/json": {}} | documented()[422]["content"],
        },
        503: {"model": BatchAnswer, "description": "Retry the request; nobody is paged twice."},
    },
)
def receive_alerts(
    name: str,
    group: AlertGroup,
    key: SendKey,
    services: ServicesDep,
    request: Request,
    response: Response,
) -> BatchAnswer:
    """Sends a group of alerts to the recipients of `[alertmanager.NAME]` in the configuration."""
    receiver = _receiver_for(key, name, services)
    note, window = f"alerts:{key.name}:{name}:{group.fingerprint()}", receiver.duplicate_window
    first = json.dumps([time.time() // window, group.variables()])
    if not key.test:
        first = services.stores.admissions.keep_first(note, first, window)
    period, variables = json.loads(first)

    occasion = f"{note}:{period}"
    items: list[Submission | Problem] = []
    for to in receiver.to:
        try:
            labels = _labels(services, key, name, to, group)
            items.append(_submit_page(services, key, receiver, to, variables, occasion, labels))
        except NotifyError as error:
            items.append(problem_of(error))
    pages: list[tuple[Submission, list[str]]] = []
    for to, page in zip(receiver.to, items, strict=True):
        if isinstance(page, Submission):
            earlier = [] if key.test else _remember_page(services, key, name, to, group, page)
            opposite = _order_incident(services, key, group, page)
            pages.append((page, earlier if group.resolved else opposite))
    # An outage raises many alerts at once, and none of its pages may wait for a rate.
    with accepting(request) as acceptance:
        for page, _ in pages:
            if page.notification:
                page.notification.with_trace(acceptance.trace)
        accept_all(services, key, [page for page, _ in pages], rate_limited=False, in_order=False)
    overtaken = [id for page, ids in pages if page.error is None for id in ids]
    by = "the resolved alert" if group.resolved else "a later alert"
    cancel_overtaken(services, overtaken, by=by)

    answer = batch_answer(items)
    problems = {number: each.problem for number, each in enumerate(answer.results) if each.problem}
    for number, problem in problems.items():
        fields = recurring(key=f"alertmanager.{name}.to.{number}", problem=problem.detail)
        log.error("alert not accepted", extra=fields)
    # Alertmanager retries after 5xx. After 4xx it starts over at each group_interval, which would
    # page the other recipients again and again.
    if any(each.retryable for n, each in problems.items() if isinstance(items[n], Submission)):
        services.stores.admissions.keep_first(note, first, window, prolong=True)
        response.status_code = 503
    elif problems:
        response.status_code = 207 if answer.accepted else 422
    return answer


def _remember_page(
    services: Services,
    key: ApiKey,
    name: str,
    to: AlertRecipient,
    group: AlertGroup,
    page: Submission,
) -> list[str]:
    """Notes a recipient's page, and returns the ids of their earlier pages about the group.

    Earlier means both received earlier and not about a later event: a copy from another
    Alertmanager can arrive after the group has started to fire again.
    """
    identity = json.dumps([key.name, name, group.group_key, to.channel, to.address])
    changed_at = group.changed_at()
    earlier = services.stores.admissions.append_once(
        f"pages:{hashlib.sha256(identity.encode()).hexdigest()}",
        json.dumps([page.id, changed_at]),
        services.settings.channel(to.channel).send.retention,
        limit=REMEMBERED_PAGES,
    )
    return [id for id, at in map(json.loads, earlier) if id != page.id and at <= changed_at]


def _order_incident(
    services: Services, key: ApiKey, group: AlertGroup, page: Submission
) -> list[str]:
    """Returns the ids of the incident's earlier events of the other kind.

    A firing page overtakes them all, because an alert whose silence has ended keeps its old start.
    An all-clear that is itself overtaken is cancelled, because it would resolve a new incident.
    """
    changed_at = group.changed_at()
    opposite = record_event(services, key, page, changed_at)
    if group.resolved and any(at > changed_at for at in opposite.values()):
        with suppress(LedgerUnavailable):
            cancel_id(page.id, services.stores.ledger, services.settings, by="a later alert")
    return [*opposite]


def _labels(
    services: Services, key: ApiKey, name: str, to: AlertRecipient, group: AlertGroup
) -> dict[str, str]:
    labels = {"alertmanager": name}
    if keeps_incidents(services.settings, to.channel, to.address):
        identity = json.dumps([key.name, name, group.group_key])
        incident = f"alerts-{hashlib.sha256(identity.encode()).hexdigest()[:32]}"
        labels[RESOLVES_LABEL if group.resolved else INCIDENT_LABEL] = incident
    return labels


def _submit_page(
    services: Services,
    key: ApiKey,
    receiver: AlertReceiver,
    to: AlertRecipient,
    variables: Mapping[str, Any],
    occasion: str,
    labels: dict[str, str],
) -> Submission:
    """Makes one recipient's notification. If the template fails, it has the built-in text."""

    def submit_with(content: Mapping[str, Any], version: str = "") -> Submission:
        # The id covers the content, so that a page is never refused as a conflict.
        identity = json.dumps([occasion, to.channel, to.address, content, version])
        fields = {
            "id": f"alert-{hashlib.sha256(identity.encode()).hexdigest()[:32]}",
            "channel": to.channel,
            "recipient": to.address,
            "priority": receiver.priority or ("urgent" if "urgent" in key.priorities else None),
            "labels": labels,
        }
        submission = submit_new(
            services, key, NewNotification.model_validate({**fields, **content})
        )
        if submission.error is not None:
            raise submission.error
        return submission

    try:
        template = services.templates.get(receiver.template) if receiver.template else None
        if template and to.channel in template.channels:
            # A template refuses what it does not declare.
            declared = template.variables
            given = {each: value for each, value in variables.items() if each in declared}
            if "alerts" in given:
                wanted = declared["alerts"].fields
                given["alerts"] = [{f: alert.get(f) for f in wanted} for alert in given["alerts"]]
            return submit_with(
                {"template": receiver.template, "variables": given}, template.version
            )
    except (ConfigError, InvalidNotification) as error:
        fields = recurring(
            key=f"alertmanager.{labels['alertmanager']}.template", problem=str(error)
        )
        log.warning("alert gets the built-in text", extra=fields)
    return submit_with(built_in_content(to.channel, variables, services.settings.texts))
