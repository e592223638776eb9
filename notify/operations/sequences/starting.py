"""Starts a sequence for an operator, who has no API key."""

from collections.abc import Sequence
from functools import partial

from notify.client import DatedClient
from notify.core.directory.tenant import unknown_tenant_text
from notify.core.notification import Notification
from notify.errors import InvalidNotification, NotifyError
from notify.intake.accepting import Submission
from notify.intake.sequences.request import SequenceRequest, normalize
from notify.intake.sequences.starting import SequenceStart, StartedSequence
from notify.intake.sequences.steps import StepBuilder
from notify.schedules.store import Schedules
from notify.stores import Stores


def start_sequence(
    request: SequenceRequest, stores: Stores, schedules: Schedules, *, preview: bool = False
) -> StartedSequence:
    """Raises what ``SequenceStart.run`` raises. A ``preview`` stores nothing."""
    settings = stores.settings
    builder = StepBuilder(
        request=normalize(request, None, settings),
        key=None,
        settings=settings,
        templates=schedules.templates,
        scheduler=schedules,
    )
    with DatedClient(settings) as client:
        start = SequenceStart(
            builder=builder,
            stores=stores,
            publish=partial(_publish, client),
            check=partial(_check_tenant, stores),
        )
        return start.preview() if preview else start.run()


def _publish(client: DatedClient, steps: Sequence[Notification]) -> list[NotifyError | None]:
    errors = {each.id: each.error for each in client.send_many(steps)}
    return [errors[each.id] for each in steps]


def _check_tenant(stores: Stores, steps: Sequence[Submission]) -> None:
    for each in steps:
        tenant = each.notification and each.notification.tenant
        if tenant and not stores.tenants.get(tenant).stored:
            each.error = InvalidNotification("tenant", unknown_tenant_text(tenant))
