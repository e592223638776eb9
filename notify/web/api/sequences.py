"""``/v1/sequences``: looks a sequence up, and ends it. ``sequence_starts`` starts it."""

from functools import partial
from typing import Final

from fastapi import APIRouter

from notify.config.api_keys import ApiKey
from notify.core.workflows.sequences import AcknowledgedBy, SequencePlan
from notify.errors import LedgerUnavailable, NotFound, SequenceCancelled
from notify.intake.permissions import id_from_text
from notify.lookup.sequence_status import (
    archived_plan,
    find_plan,
    sequence_status,
)
from notify.operations.sequences import ending
from notify.web.api.access import KeyedRoute, ReadKey, SendKey
from notify.web.api.problems import ProblemError, documented
from notify.web.api.sequence_models import SequenceSummary
from notify.web.api.tracking import NotificationId
from notify.web.services import ArchiveSlot, Services, ServicesDep

router = APIRouter(prefix="/v1/sequences", tags=["sequences"], route_class=KeyedRoute)

_PROBLEMS: Final = ("not-found", "ledger-unavailable")


@router.post(
    "/{id:notification_id}/acknowledge",
    response_description="The sequence, which is acknowledged.",
    responses=documented([*_PROBLEMS, "sequence-cancelled"]),
)
def acknowledge_sequence(
    id: NotificationId, key: SendKey, services: ServicesDep
) -> SequenceSummary:
    """Cancels the steps that have not been sent, except those with `even_if_acknowledged`.

    It is safe to repeat, and also works after the last step.
    """
    stores, schedules, by = services.stores, services.schedules, f"API key {key.name}"
    plan = _own_plan(id, key, services)
    try:
        if not key.test:
            plan = ending.acknowledge(plan, stores, schedules, how=AcknowledgedBy.API, by=by)
    except SequenceCancelled:
        raise ProblemError("sequence-cancelled") from None
    return SequenceSummary.of(sequence_status(plan, stores, schedules, services.repeats.archived))


@router.get(
    "/{id:notification_id}",
    response_description="The sequence.",
    dependencies=[ArchiveSlot],
    responses=documented([*_PROBLEMS, "archive-unavailable"]),
)
def get_sequence(id: NotificationId, key: ReadKey, services: ServicesDep) -> SequenceSummary:
    """Returns the state of a sequence and of each step, until one retention after the last."""
    plan = _own_plan(id, key, services)
    return SequenceSummary.of(sequence_status(plan, services.stores, services.schedules))


@router.delete(
    "/{id:notification_id}",
    status_code=204,
    response_description="The sequence is cancelled.",
    responses=documented(_PROBLEMS),
)
def cancel_sequence(id: NotificationId, key: SendKey, services: ServicesDep) -> None:
    """Cancels every step that has not been sent, also after an acknowledgement.

    The id stays used. To move an appointment, cancel its sequence and start one with a new id.
    """
    plan = _own_plan(id, key, services)
    if not key.test:
        ending.cancel_sequence(plan, services.stores, services.schedules, by=f"API key {key.name}")


def _own_plan(id: str, key: ApiKey, services: Services) -> SequencePlan:
    if key.isolated:
        raise ProblemError("not-found", "A test key stores nothing and sees no live sequences")
    id, stores = id_from_text(key, id), services.stores
    try:
        return find_plan(id, stores)
    except NotFound:
        # No application repeats an ending after a 404, so the restored steps would be sent.
        if not services.repeats.unless_slow(partial(archived_plan, id, stores)):
            raise ProblemError("not-found", "There is no sequence with this id") from None
    if plan := stores.sequences.get(id):  # It has been started meanwhile.
        return plan
    raise LedgerUnavailable("Redis has lost data, and is not restored yet")
