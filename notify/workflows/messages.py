"""Renders the messages of a run. The same run and step always give the same messages."""

import hashlib
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any

from notify.config import Settings
from notify.config.zonenames import zone
from notify.core.message import Envelope
from notify.core.notification import Notification
from notify.core.person import person_key
from notify.core.runs import APPLICATION_LABEL, CATEGORY_LABEL, PERSON_LABEL, RUN_LABEL, UNTIL_LABEL
from notify.intake import prepare
from notify.intake.request import RENDERED
from notify.ledger.runs import FixedStep
from notify.templates import Template
from notify.templates.workflow import DigestContent


def build_message(
    envelope: Envelope,
    step: FixedStep,
    id: str,
    *,
    template: Template,
    variables: Mapping[str, Any],
    digest: DigestContent | None,
    settings: Settings,
) -> Notification:
    """Renders one message of a step, and checks it against its channel's settings.

    Raises ``InvalidNotification``, and ``ConfigError`` if the channel's file is invalid.
    """
    assert template.workflow is not None
    run, (channel, recipient) = envelope.notification, step.messages[id]
    person, category = person_key(run.recipient), template.workflow.category
    required = settings.categories[category].required
    url = settings.links.preferences_url(person, None if required else category)
    rendered = template.render(
        channel,
        variables,
        language=step.language,
        zone=zone(step.zone) if step.zone else None,
        preferences_url=url or "",
        digest=digest,
    )
    labels = {**run.labels, RUN_LABEL: run.id, PERSON_LABEL: person, CATEGORY_LABEL: category}
    labels.pop(UNTIL_LABEL, None)
    labels.pop(APPLICATION_LABEL, None)
    if step.until:
        labels[UNTIL_LABEL] = step.until
    message = Notification(
        id=id,
        channel=channel,
        recipient=recipient,
        priority=run.priority,
        **{name: getattr(rendered, name) for name in RENDERED},
        unsubscribe=url if channel == "email" and not required else None,
        template=rendered.name,
        template_version=rendered.version,
        expires_at=_expiry(run, step),
        labels=labels,
        # A cancellation compares this time for a message, as it does ``first_queued`` for its run.
        created_at=envelope.first_queued,
    )
    # A message that is published late is valid: its worker finds that it has expired.
    message = prepare(message, settings, datetime.fromtimestamp(step.started_at, UTC))
    if run.callback:  # this worker need not know the name, which was checked with the run
        message = message.evolve(callback=run.callback)
    # With this hash, a copy that is rendered after the template was edited is no conflict.
    return message.for_request(hashlib.sha256(f"{run.digest} {id}".encode()).hexdigest()[:16])


def _expiry(run: Notification, step: FixedStep) -> datetime | None:
    if not step.expires or step.ends_at is None:
        return run.expires_at
    end = datetime.fromtimestamp(step.ends_at, UTC)
    return min(end, run.expires_at or end)
