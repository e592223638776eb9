"""What became of an application's notifications: look up, list, search; and cancel."""

from typing import Annotated, Any, Final

from fastapi import APIRouter, Path, Query, Request
from starlette.convertors import PathConvertor, register_url_convertor

from notify.config.api_keys import ApiKey
from notify.core.labels import TENANT_LABEL, is_own_label
from notify.core.lifecycle.record import State
from notify.core.lifecycle.second_tries import awaits_second_try
from notify.core.notification import MAX_LABELS
from notify.errors import InvalidInput, LedgerUnavailable, NotFound
from notify.formats.recipients.pasted import pasted_label
from notify.intake.permissions import checked_recipient, id_from_text
from notify.lookup import listing
from notify.lookup.identities import identities_of
from notify.lookup.readings import check_label_names
from notify.lookup.record_report import record_report
from notify.lookup.status import look_up
from notify.lookup.story import Story
from notify.lookup.unclaimed import has_unseen, held_for
from notify.operations.cancelling.by_selector import CancelRequest, cancel
from notify.operations.cancelling.family import cancel_family
from notify.operations.cancelling.withdraw import Withdrawal, withdraw_items
from notify.stores.archive.records import RecordFilter
from notify.stores.ledger.cancellations import LABEL
from notify.web.api.access import BODY_PROBLEMS, KeyedRoute, ReadKey, SendKey, require_scope
from notify.web.api.models import (
    ListQuery,
    NotificationPage,
    NotificationStatus,
    NotificationSummary,
    RecipientSearch,
)
from notify.web.api.problems import ProblemError, documented
from notify.web.api.statuses import status_of
from notify.web.services import ArchiveSlot, Services, ServicesDep

router = APIRouter(prefix="/v1/notifications", tags=["notifications"], route_class=KeyedRoute)

_LABEL: Final = "label."
_SINGLE_VALUED: Final = ListQuery.model_fields.keys() - {"state", "label"}
LOOKUP_PROBLEMS: Final = ("not-found", "ledger-unavailable", "archive-unavailable")
NotificationId = Annotated[
    str,
    Path(description="The id, with or without the application's name, or the `Idempotency-Key`."),
]
Withdraw = Annotated[
    bool,
    Query(
        description="Also deletes its inbox items, even after they were sent."
        " For a large broadcast, that finishes after the response."
    ),
]


class _IdConvertor(PathConvertor):
    """An ``Idempotency-Key`` may contain slashes, and %2F is decoded before a route is chosen."""

    regex = ".+"


register_url_convertor("notification_id", _IdConvertor())


@router.get(
    "",
    dependencies=[ArchiveSlot],
    responses=documented(["archive-unavailable", "ledger-unavailable"]),
)
def list_notifications(
    query: Annotated[ListQuery, Query()], key: ReadKey, services: ServicesDep, request: Request
) -> NotificationPage:
    """Lists the application's notifications that have had an outcome, newest first.

    `state=waiting` lists those that wait for a retry, a step, a digest or the end of quiet hours.
    `state=scheduled` lists those with a `send_at`, soonest first and before any others. With a
    `state`, a page can be short or empty although `next` is set. Queued notifications cannot be
    listed.

    With `changed_after` no change is ever missed, so polling can replace callbacks.
    """
    for name in request.query_params:
        if name not in ListQuery.model_fields and not name.startswith(_LABEL):
            known = ", ".join(ListQuery.model_fields)
            raise ProblemError("invalid", f"Unknown parameter; use {known}", parameter=name)
        if name in _SINGLE_VALUED and len(set(request.query_params.getlist(name))) > 1:
            raise InvalidInput("must be given only once", field=name)
    if query.cursor is not None and query.changed_after is not None:
        raise InvalidInput("cannot be combined with changed_after", field="cursor")
    return _page(
        services,
        key,
        state=[State(each) for each in query.state] or None,
        labels=_wanted_labels(query, request),
        **query.model_dump(exclude={"state", "label", "tenant"}),
    )


def _wanted_labels(query: ListQuery, request: Request) -> dict[str, str]:
    pairs = list(query.label)
    for name, value in request.query_params.multi_items():
        if name.startswith(_LABEL):
            pairs.append(f"{name.removeprefix(_LABEL)}={value}")
    if len(pairs) > MAX_LABELS or not all("=" in pair for pair in pairs):
        raise InvalidInput(f"must be NAME=VALUE, at most {MAX_LABELS} times", field="label")
    pairs = [*map(pasted_label, pairs)]
    pairs += [f"{TENANT_LABEL}={query.tenant}"] if query.tenant else []
    labels = dict(pair.split("=", 1) for pair in pairs)
    if len(labels) < len(set(pairs)):
        raise InvalidInput("must have only one value for each name", field="label")
    check_label_names(labels)
    return labels


@router.post(
    "/search",
    dependencies=[ArchiveSlot],
    responses=documented([*BODY_PROBLEMS, "archive-unavailable"]),
)
def search_notifications(
    search: RecipientSearch, key: ReadKey, services: ServicesDep
) -> NotificationPage:
    """Lists the notifications to one recipient. It uses POST to keep the recipient out of URLs.

    The first page begins with those that wait for a provider or the throttle, as `queued`.
    """
    search.recipient = checked_recipient(search.channel, search.recipient, services.settings)
    held, unseen = _unclaimed(search, key, services)
    # The page needs room for a record, or it would have no cursor.
    shown = held[: search.limit - 1]
    page = _page(services, key, **dict(search) | {"limit": search.limit - len(shown)})
    recorded = {each.id for each in page.notifications}
    first = [NotificationSummary(**dict(status_of(e))) for e in shown if e.id not in recorded]
    return NotificationPage(
        notifications=first + page.notifications,
        next=page.next,
        has_unseen=unseen or len(shown) < len(held),
    )


def _unclaimed(
    search: RecipientSearch, key: ApiKey, services: Services
) -> tuple[list[Story], bool]:
    """Returns the key's waiting notifications without a record, and whether there may be more."""
    if search.cursor is not None or key.isolated:
        return [], False
    stores, who = services.stores, identities_of((), [(search.channel, search.recipient)])
    try:
        held = held_for(who, stores, services.schedules, search.limit, application=key.name)
        return [each for each in held if not each.ledger], has_unseen([search.channel], stores)
    except LedgerUnavailable:
        return [], True


def _page(services: Services, key: ApiKey, **wanted: Any) -> NotificationPage:
    own = RecordFilter(application=key.name, **wanted)
    if key.isolated:
        listing.check_states(own)
        return NotificationPage(notifications=[], next=own.changed_after)
    page = listing.list_notifications(own, services.stores.records, services.schedules)
    found = [
        NotificationSummary(**record_report(each.record), send_at=each.send_at)
        for each in page.scheduled
    ]
    found += [
        NotificationSummary(**record_report(each), second_try=awaits_second_try(each))
        for each in page.records
    ]
    return NotificationPage(notifications=found, next=page.next)


@router.get(
    "/{id:notification_id}", dependencies=[ArchiveSlot], responses=documented(LOOKUP_PROBLEMS)
)
def get_notification(
    id: NotificationId,
    key: ReadKey,
    services: ServicesDep,
    reveal: Annotated[
        bool,
        Query(description="Unmasks a dead letter's recipient. Audit-logged; needs scope reveal."),
    ] = False,
) -> NotificationStatus:
    """Returns a notification's status. It is available as soon as the notification is accepted."""
    if reveal:
        require_scope(key, "reveal")
    try:
        story = own_story(services, key, id)
    except ProblemError:
        if id.endswith("/content"):  # The content's route has left the request to this one.
            require_scope(key, "content")
        raise
    status, archive = status_of(story), services.stores.dead_letters
    if reveal:
        letters = (row.letter for row in archive.get(story.id))
        if letter := next((each for each in letters if each.generation == status.generation), None):
            archive.store_reveal(f"API key {key.name}", f"look up {story.id}", 1)
            status.recipient = letter.recipient
    return status


@router.delete(
    "",
    status_code=204,
    summary="Cancel By Label",
    response_description="The matching notifications that were not sent yet are cancelled.",
    responses=documented(["ledger-unavailable"]),
)
def cancel_labelled(
    label: Annotated[list[str], Query(description="One `NAME=VALUE`.", examples=[["trial=42"]])],
    key: SendKey,
    services: ServicesDep,
    request: Request,
) -> None:
    """Cancels the application's notifications with this label that are scheduled, queued or
    waiting, or are in an open digest. Those that it sends afterwards are not affected."""
    name, has_value, _ = label[0].partition("=")
    # An ignored filter would cancel more than was meant.
    if len(request.query_params.multi_items()) != 1 or not has_value or ":" in name:
        raise InvalidInput("must be NAME=VALUE, and the only parameter", field="label")
    if not is_own_label(name):
        raise InvalidInput(f"{name} is set by Notify; cancel by a label of your own", field="label")
    wanted = CancelRequest(kind=LABEL, value=f"{key.name}:{label[0]}", by=f"API key {key.name}")
    if not (key.test or key.isolated):
        cancel(services.stores, services.schedules, wanted, dry_run=False, search=False)


@router.delete(
    "/{id:notification_id}",
    status_code=204,
    response_description="It will not be sent, or its inbox item is withdrawn.",
    responses=documented([*LOOKUP_PROBLEMS, "too-late"]),
)
def cancel_notification(
    id: NotificationId,
    key: SendKey,
    services: ServicesDep,
    withdraw: Withdraw = False,
) -> None:
    """Cancels a notification that is scheduled, queued or waiting, or is in a digest.

    For a run, a broadcast or an event, it stops every descendant that has not been sent, and
    resends skip their dead letters. Its id stays used.
    """
    _hide_from_isolated(key)
    id, stores, schedules = id_from_text(key, id), services.stores, services.schedules
    try:
        too_late = cancel_family(id, stores, schedules, by=f"API key {key.name}", dry_run=key.test)
        refusal = ProblemError("too-late", too_late) if too_late else None
    except NotFound:
        refusal = ProblemError("not-found", "There is no notification with this id")
    if withdraw:
        withdrawal = withdraw_items(stores, schedules, id, dry_run=key.test)
        if withdrawal.took_effect:
            return
        if withdrawal is Withdrawal.SHARED:
            outcome = too_late or "No further message carries it"
            raise ProblemError("too-late", f"{withdrawal.describe(done=True)} {outcome}")
    if refusal:
        raise refusal


def _hide_from_isolated(key: ApiKey) -> None:
    if key.isolated:
        raise ProblemError("not-found", "A test key stores nothing and sees no live notifications")


def own_story(services: Services, key: ApiKey, id: str) -> Story:
    """Looks up one of the key's notifications. Raises ``ProblemError``."""
    _hide_from_isolated(key)
    story = look_up(id_from_text(key, id), services.stores, services.schedules)
    if story.state is None:
        raise ProblemError("not-found", "There is no notification with this id")
    return story
