"""``/v1/broadcasts``: one request notifies the subscribers of topics, and listed people."""

from dataclasses import asdict
from typing import Annotated, Final

from fastapi import APIRouter, Query, Request, Response
from starlette.routing import Match
from starlette.types import Scope

from notify.config.api_keys import ApiKey
from notify.core.lifecycle.record import State
from notify.errors import NotFound
from notify.intake import SendRequest
from notify.intake.broadcasts import addressed_to
from notify.intake.keyed_requests import submit_request
from notify.intake.permissions import id_from_text
from notify.lookup.broadcasts import broadcast_status, missed_runs
from notify.operations.cancelling.family import cancel_broadcast
from notify.operations.cancelling.withdraw import withdraw_broadcast
from notify.schedules.once import read_timing
from notify.stores.ledger.admissions import IdUse
from notify.web.api.accepting import accept_all, single_answer
from notify.web.api.access import KeyedRoute, ReadKey, key_with, require_scope
from notify.web.api.broadcast_models import (
    BroadcastSummary,
    MissedPage,
    MissedQuery,
    MissedRun,
    NewBroadcast,
)
from notify.web.api.models import AcceptedNotification
from notify.web.api.prefix import path_prefix
from notify.web.api.problems import ProblemError, documented
from notify.web.api.rates import report_rate
from notify.web.api.sending import SEND_PROBLEMS, TIMED_SEND_PARAMETERS, given_id, written_at
from notify.web.api.tracing import accepting
from notify.web.api.tracking import NotificationId, Withdraw
from notify.web.services import ArchiveSlot, ServicesDep

router = APIRouter(prefix="/v1/broadcasts", tags=["broadcasts"], route_class=KeyedRoute)

_Key = Annotated[ApiKey, key_with("broadcast")]
_ReaderKey = Annotated[ApiKey, key_with("broadcast", "read")]
_PROBLEMS: Final = documented(["not-found", "ledger-unavailable", "archive-unavailable"])
_UNKNOWN: Final = "There is no broadcast with this id"


@router.post(
    "",
    status_code=202,
    response_description="Accepted. `Location` is where to look it up.",
    openapi_extra={"parameters": TIMED_SEND_PARAMETERS},
    responses={
        200: {"model": AcceptedNotification, "description": "It was accepted before."},
        **documented([*SEND_PROBLEMS, "id-reused"]),
    },
)
def send_broadcast(
    new: NewBroadcast, key: _Key, services: ServicesDep, request: Request, response: Response
) -> AcceptedNotification:
    """Sends a workflow to many people, each of whom gets one run. It returns after one confirm from
    RabbitMQ, regardless of the size of the audience.

    Give an id, and retry the request after a timeout or a retryable problem. If the key has a rate,
    each run counts towards it, and the runs are published no faster.
    """
    new.id = given_id(new.id, request)
    values = {name: value for name, value in new if value is not None}
    values |= addressed_to(*map(values.pop, ("topics", "people", "exclude")))
    wanted = SendRequest(**values | read_timing(new.send_at, new.zone))
    with accepting(request) as acceptance:
        submission = submit_request(services, key, wanted, acceptance.trace, written_at(request))
        acceptance.id = submission.id
        response.headers.update(report_rate(request, accept_all(services, key, [submission])))
        # A broadcast's status says "cancelled" even after its last page, and "sending" before it.
        if not key.test and submission.use is not IdUse.CANCELLED:
            services.repeats.look_up([submission])
        accepted = single_answer(submission)
        if accepted.state is State.WAITING:
            accepted.state = State.SENDING
    response.status_code = 200 if accepted.duplicate else 202
    response.headers["Location"] = f"{path_prefix(request)}{router.prefix}/{accepted.id}"
    return accepted


class _MissedRoute(KeyedRoute):
    def matches(self, scope: Scope) -> tuple[Match, Scope]:
        """An encoded slash belongs to a broadcast's ``Idempotency-Key``."""
        is_id = (scope.get("raw_path") or b"").lower().endswith(b"%2fmissed")
        return (Match.NONE, {}) if is_id else super().matches(scope)

    def authorize(self, request: Request) -> None:
        require_scope(request.auth, "people")


def list_missed_runs(
    id: NotificationId, query: Annotated[MissedQuery, Query()], key: ReadKey, services: ServicesDep
) -> MissedPage:
    """Lists the people whom a broadcast has missed. The key needs both `read` and `people`.

    The list can grow while the broadcast has `pending` runs, and after a late receipt.
    """
    stores, after = services.stores, int(query.cursor or 0)
    try:
        runs, following = missed_runs(
            _own_id(key, id), stores, services.schedules, after=after, limit=query.limit
        )
    except NotFound:
        raise ProblemError("not-found", _UNKNOWN) from None
    listed = [MissedRun(**asdict(each)) for each in runs]
    return MissedPage(runs=listed, next=str(following) if following else None)


router.add_api_route(
    "/{id:notification_id}/missed",
    list_missed_runs,
    response_description="One page of the missed runs.",
    dependencies=[ArchiveSlot],
    responses=_PROBLEMS,
    route_class_override=_MissedRoute,
)


@router.get(
    "/{id:notification_id}",
    response_description="The broadcast.",
    dependencies=[ArchiveSlot],
    responses=_PROBLEMS,
)
def get_broadcast(id: NotificationId, key: _ReaderKey, services: ServicesDep) -> BroadcastSummary:
    """Returns a broadcast's progress, and counts its runs by result and its messages by state."""
    try:
        status = broadcast_status(_own_id(key, id), services.stores, services.schedules)
    except NotFound:
        raise ProblemError("not-found", _UNKNOWN) from None
    return BroadcastSummary(**asdict(status))


@router.delete(
    "/{id:notification_id}",
    status_code=204,
    response_description="The broadcast is cancelled.",
    responses=_PROBLEMS,
)
def stop_broadcast(
    id: NotificationId, key: _Key, services: ServicesDep, withdraw: Withdraw = False
) -> None:
    """Cancels a broadcast, with its runs, digest items and messages that have not been sent.

    Its id stays used.
    """
    stores, by = services.stores, f"API key {key.name}"
    stop = withdraw_broadcast if withdraw else cancel_broadcast
    try:
        stop(_own_id(key, id), stores, services.schedules, by=by, dry_run=key.test)
    except NotFound:
        raise ProblemError("not-found", _UNKNOWN) from None


def _own_id(key: ApiKey, id: str) -> str:
    if key.isolated:
        raise ProblemError("not-found", "A test key stores nothing and sees no live broadcasts")
    return id_from_text(key, id)
