"""``/v1/suppressions``: applications pass on opt-outs, and read and remove suppressions.

A suppression's id is its channel and the microsecond in which it began. Its hash would do as
well, but a phone number can be recovered from that.
"""

from typing import Annotated, Final

from fastapi import APIRouter, Path, Query, Response

from notify.config.api_keys import ApiKey
from notify.core.channels import CHANNELS
from notify.core.directory.suppression_causes import EARLIER, lifted_by_default
from notify.core.placeholders import url_reserved_for
from notify.core.time.times import micros
from notify.errors import InvalidNotification, LedgerUnavailable
from notify.formats.recipients import mask
from notify.intake.permissions import checked_recipient, require_listed
from notify.operations.suppressions.removal import describe_causes, lift_causes
from notify.stores.archive.actions import store_action
from notify.stores.directory.stop_replies import EARLIER_STOPS_OF
from notify.stores.directory.suppressions import Suppression, check_scope
from notify.web.api.access import BODY_PROBLEMS, KeyedRoute, SuppressKey, key_with
from notify.web.api.inputs import TenantId
from notify.web.api.models import (
    CauseOfSuppression,
    NewSuppression,
    SuppressedRecipient,
    SuppressionEntry,
    SuppressionPage,
    SuppressionQuery,
    SuppressionSearch,
)
from notify.web.api.problems import ProblemError, documented
from notify.web.services import ArchiveSlot, Services, ServicesDep

router = APIRouter(prefix="/v1/suppressions", tags=["suppressions"], route_class=KeyedRoute)

ManagingKey = Annotated[ApiKey, key_with("suppressions")]
_UNKNOWN: Final = "No suppression has this id; it may have been removed or replaced"
_REASON: Final = "Lifts only the causes with this reason, such as `recipient_refused` for a bounce."
_TENANT: Final = "Lifts only the causes that name this tenant."
_PROTECTED: Final = "Only an operator or the recipient can remove a STOP or a complaint"


@router.post(
    "",
    status_code=201,
    response_description="The recipient is suppressed from now on.",
    responses={
        200: {"model": SuppressedRecipient, "description": "The recipient was suppressed before."},
        **documented([*BODY_PROBLEMS, "ledger-unavailable"]),
    },
)
def add_suppression(
    request: NewSuppression, key: SuppressKey, services: ServicesDep, response: Response
) -> SuppressedRecipient:
    """Stops all applications from sending to a recipient on a channel."""
    require_listed("channel", request.channel, key.channels)
    recipient = checked_recipient(request.channel, request.recipient, services.settings)
    check_scope(request.channel, request.scope)
    if not key.test:
        added = services.stores.suppressions.add(
            request.channel,
            recipient,
            reason=request.reason,
            source="api",
            by=key.name,
            scope=request.scope,
        )
        response.status_code = 201 if added else 200
    return SuppressedRecipient(channel=request.channel, recipient=mask(recipient))


@router.get("", responses=documented(["ledger-unavailable"]))
def list_suppressions(
    query: Annotated[SuppressionQuery, Query()], key: ManagingKey, services: ServicesDep
) -> SuppressionPage:
    """Lists the suppressions that all applications share, newest first. Recipients are masked."""
    if query.channel:
        require_listed("channel", query.channel, key.channels)
    if key.test:
        return SuppressionPage(suppressions=[], next=None)
    _require_restored(services)
    stored, before = services.stores.suppressions, int(query.cursor) if query.cursor else None
    found = [
        each
        for channel in ((query.channel,) if query.channel else _channels(key))
        for each in stored.page(channel, limit=query.limit + 1, before=before)
    ]
    page = sorted(found, key=lambda each: each.since, reverse=True)[: query.limit]
    return SuppressionPage(
        suppressions=[_entry(each) for each in page if not _is_internal(each)],
        next=str(micros(page[-1].since)) if len(found) > len(page) else None,
    )


@router.post("/search", responses=documented([*BODY_PROBLEMS, "ledger-unavailable"]))
def search_suppressions(
    search: SuppressionSearch, key: ManagingKey, services: ServicesDep
) -> SuppressionPage:
    """Finds a recipient's suppression, if there is one. `POST` keeps the recipient out of logs."""
    require_listed("channel", search.channel, key.channels)
    recipient = checked_recipient(search.channel, search.recipient, services.settings)
    if key.test:
        return SuppressionPage(suppressions=[], next=None)
    _require_restored(services)
    (found,) = services.stores.suppressions.in_force([(search.channel, recipient)])
    return SuppressionPage(suppressions=[_entry(found)] if found else [], next=None)


@router.delete(
    "/{id}",
    status_code=204,
    dependencies=[ArchiveSlot],
    response_description="The recipient is no longer suppressed, or no longer for that reason.",
    responses=documented(["not-found", "ledger-unavailable", "archive-unavailable"]),
)
def remove_suppression(
    id: Annotated[str, Path(description="The `id` from a list or a search.")],
    key: ManagingKey,
    services: ServicesDep,
    reason: Annotated[str | None, Query(min_length=1, max_length=32, description=_REASON)] = None,
    tenant: Annotated[TenantId | None, Query(description=_TENANT)] = None,
) -> None:
    """Lifts the causes of a suppression, or those with a reason, and records that in the audit log.

    An unsubscribe is lifted only if it is the sole cause, or if `reason` names it. A STOP or a
    complaint is refused with 403: only an operator or the recipient can lift it.
    """
    found, by, stores = _find(id, key, services), f"api:{key.name}", services.stores
    causes = [each for each in found.causes if reason in (None, each.reason)]
    causes = [each for each in causes if tenant in (None, each.tenant)]
    if not causes:
        named = "reason" if tenant is None else "tenant and reason" if reason else "tenant"
        raise ProblemError("not-found", f"The suppression has no cause with this {named}")
    if any(each.protected for each in causes):
        raise ProblemError("not-allowed", _PROTECTED)
    causes = causes if reason else lifted_by_default(causes)
    if tenant is None and len({each.tenant for each in causes}) > 1:
        causes = [each for each in causes if not each.tenant]
    if not causes:
        raise InvalidNotification("tenant", "is required, because the causes concern several")
    subject = f"{found.channel} {mask(found.recipient)}"
    store_action(stores.database, by, "suppression remove", subject, describe_causes(causes))
    lift_causes(stores, found, {each.name for each in causes}, by=by)


def _find(id: str, key: ApiKey, services: Services) -> Suppression:
    channel, _, since = id.rpartition("-")
    if since == EARLIER and channel in EARLIER_STOPS_OF:
        raise ProblemError("not-allowed", _PROTECTED)
    valid = since.isascii() and since.isdecimal() and len(since) <= 18
    if valid and channel in _channels(key) and not key.test:
        _require_restored(services)
        for found in services.stores.suppressions.page(channel, limit=1, before=int(since) + 1):
            if _entry(found).id == id and not _is_internal(found):
                return found
    raise ProblemError("not-found", _UNKNOWN)


def _channels(key: ApiKey) -> tuple[str, ...]:
    return CHANNELS if key.channels is None else key.channels


def _require_restored(services: Services) -> None:
    """An incomplete list would tell an application that it may write to somebody."""
    if services.stores.ledger.restore.state().waiting:
        raise LedgerUnavailable("Redis has lost suppressions, which are being restored")


def _is_internal(suppression: Suppression) -> bool:
    """A disabled callback is left to operators, and a disabled endpoint to its own routes."""
    return suppression.channel == "webhook" and bool(url_reserved_for(suppression.recipient))


def _entry(suppression: Suppression) -> SuppressionEntry:
    channel, causes = suppression.channel, suppression.causes
    # A STOP that is taken over from another channel is in no list of this one.
    is_taken_over = channel in EARLIER_STOPS_OF and any(each.is_earlier_stop for each in causes)
    return SuppressionEntry(
        id=f"{channel}-{EARLIER if is_taken_over else micros(suppression.since)}",
        channel=channel,
        recipient=mask(suppression.recipient),
        reason=suppression.reason,
        scope=suppression.scope,
        source=suppression.source,
        since=suppression.since,
        removable=not suppression.protected,
        causes=[
            CauseOfSuppression(
                reason=each.reason,
                scope=each.scope,
                source=each.source,
                since=each.since,
                removable=not each.protected,
                tenant=each.tenant or None,
            )
            for each in suppression.causes
        ],
    )
