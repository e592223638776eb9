"""The inbox over HTTP: for an application's server with its API key, and for a person's browser.

Both can list, read and archive; only the sender can delete. A browser has the token of a link in
place of a key.
"""

import hashlib
import json
import time
from collections.abc import Callable, Sequence
from typing import Annotated, Any, Final, Literal

from fastapi import APIRouter, Depends, Header, Query, Request, Response

from notify.config import Settings
from notify.config.api_keys import ApiKey
from notify.config.links import LINKS_PATH
from notify.core.directory.person import person_key
from notify.core.workflows.inbox import INBOX_CHANNEL, InboxPage
from notify.intake.permissions import id_from_text
from notify.operations.people.inbox import PersonInbox
from notify.web.api.access import BODY_PROBLEMS, CheckedRoute, KeyedRoute, PeopleKey, Responder
from notify.web.api.inbox_models import (
    InboxChange,
    InboxListing,
    InboxQuery,
    ItemsToArchive,
    ItemsToDelete,
    ItemsToRead,
    KeyedInboxQuery,
    WithGeneral,
)
from notify.web.api.inputs import TenantId
from notify.web.api.person_paths import PersonId
from notify.web.api.problems import ProblemError, documented
from notify.web.services import ArchiveSlot, ServicesDep

_HEADERS: Final = {
    # A browser may keep a page, but must ask whether it has changed. A shared cache may not.
    "Cache-Control": "private, no-cache",
    "X-Content-Type-Options": "nosniff",
}
_PREFLIGHT: Final = {
    "Access-Control-Allow-Methods": "GET, POST",
    "Access-Control-Allow-Headers": "Content-Type, If-None-Match",
    "Access-Control-Max-Age": "3600",
}
_READ_PROBLEMS: Final = ("not-found", "misconfigured", "archive-unavailable")
_CHANGE_PROBLEMS: Final = documented([*BODY_PROBLEMS, *_READ_PROBLEMS, "ledger-unavailable"])

_Action = Literal["read", "archive", "unarchive"]
_Query = Annotated[InboxQuery, Query()]
_Tenant = Annotated[TenantId | None, Query(description="Marks and counts only its items.")]
_KnownTags = Annotated[
    str | None,
    Header(alias="If-None-Match", description="The `ETag` of an earlier response to this request."),
]


def _require_inbox(settings: Settings) -> None:
    if INBOX_CHANNEL not in settings.channels:
        settings.raise_if_invalid(INBOX_CHANNEL)
        raise ProblemError("not-found", "The channel inbox is not configured")


def _as_json(page: InboxPage) -> bytes:
    """``data`` bypasses pydantic, which writes at most 255 levels; an item may have 300."""
    without_data = {"items": {"__all__": {"data"}}}
    listing = InboxListing.model_validate(page).model_dump(mode="json", exclude=without_data)
    for listed, item in zip(listing["items"], page.items, strict=True):
        listed["data"] = item.data
    text = json.dumps(listing, ensure_ascii=False, separators=(",", ":"))
    return text.encode(errors="backslashreplace")


def _listing(page: InboxPage, known_tags: str | None) -> Response:
    """The ETag is a hash of the body, so it also changes when items are purged or erased."""
    body = _as_json(page)
    tag = f'"{hashlib.sha256(body).hexdigest()[:32]}"'
    headers = {**_HEADERS, "ETag": tag}
    # A proxy that compresses the response makes its tag weak.
    known = {each.strip().removeprefix("W/") for each in (known_tags or "").split(",")}
    if known & {tag, "*"}:
        return Response(status_code=304, headers=headers)
    return Response(body, headers=headers, media_type="application/json")


def _mark(inbox: PersonInbox, ids: Sequence[str] | None, action: _Action = "read") -> InboxChange:
    if ids is None:
        changed = inbox.mark_all_read()
    elif action == "unarchive":
        changed = inbox.unarchive(ids)
    else:
        changed = inbox.mark(ids, archive=action == "archive")
    return InboxChange(changed=changed, unread=inbox.unread_count())


# For an application's server


class _KeyedInboxRoute(KeyedRoute):
    def authorize(self, request: Request) -> None:
        _require_inbox(request.app.state.services.settings)


router = APIRouter(
    prefix="/v1/people/{id}/inbox",
    tags=["inbox"],
    route_class=_KeyedInboxRoute,
    dependencies=[ArchiveSlot],
)


@router.get(
    "",
    response_model=InboxListing,
    response_description="One page, with its `ETag`.",
    responses={304: {"description": "The page has not changed."}, **documented(_READ_PROBLEMS)},
)
def list_inbox(
    id: PersonId,
    query: Annotated[KeyedInboxQuery, Query()],
    key: PeopleKey,
    services: ServicesDep,
    known_tags: _KnownTags = None,
) -> Response:
    """Lists a person's items from all applications, and counts the unread ones."""
    inbox = PersonInbox(services.stores, person_key(id), query.tenant, query.with_general)
    wanted = query.model_dump(exclude={"tenant", "with_general"})
    return _listing(InboxPage() if key.isolated else inbox.page(**wanted), known_tags)


@router.post("/read", response_description="The items are read.", responses=_CHANGE_PROBLEMS)
def mark_inbox_read(
    id: PersonId,
    request: ItemsToRead,
    key: PeopleKey,
    services: ServicesDep,
    tenant: _Tenant = None,
    with_general: WithGeneral = False,
) -> InboxChange:
    """Marks some or all items as read. A workflow that waits for one of them to be read ends."""
    inbox = PersonInbox(services.stores, person_key(id), tenant, with_general)
    return _mark_with_key(inbox, key, request.ids)


@router.post("/archive", response_description="The items are archived.", responses=_CHANGE_PROBLEMS)
def archive_inbox_items(
    id: PersonId,
    request: ItemsToArchive,
    key: PeopleKey,
    services: ServicesDep,
    tenant: _Tenant = None,
    with_general: WithGeneral = False,
) -> InboxChange:
    """Marks items as read, and moves them to the archived list."""
    inbox = PersonInbox(services.stores, person_key(id), tenant, with_general)
    return _mark_with_key(inbox, key, request.ids, "archive")


@router.post("/unarchive", response_description="The items are back.", responses=_CHANGE_PROBLEMS)
def unarchive_inbox_items(
    id: PersonId,
    request: ItemsToArchive,
    key: PeopleKey,
    services: ServicesDep,
    tenant: _Tenant = None,
    with_general: WithGeneral = False,
) -> InboxChange:
    """Brings archived items back into the inbox. They stay read."""
    inbox = PersonInbox(services.stores, person_key(id), tenant, with_general)
    return _mark_with_key(inbox, key, request.ids, "unarchive")


@router.post("/delete", response_description="The items are deleted.", responses=_CHANGE_PROBLEMS)
def delete_inbox_items(
    id: PersonId, request: ItemsToDelete, key: PeopleKey, services: ServicesDep
) -> InboxChange:
    """Deletes items that this application has sent. They leave both lists and the unread count.

    An item that is still on its way is not counted as changed, and is dropped when it arrives.
    """
    inbox = PersonInbox(services.stores, person_key(id))
    own = [id_from_text(key, each) for each in request.ids if each.isprintable()]
    changed = 0 if key.test else inbox.delete(own)
    return InboxChange(changed=changed, unread=0 if key.isolated else inbox.unread_count())


def _mark_with_key(
    inbox: PersonInbox, key: ApiKey, ids: list[str] | None, action: _Action = "read"
) -> InboxChange:
    if key.test:
        return InboxChange(changed=0, unread=0 if key.isolated else inbox.unread_count())
    if ids is not None:  # as everywhere, an application may leave its own name out of an id
        ids = [*ids, *(id_from_text(key, each) for each in ids if each.isprintable())]
    return _mark(inbox, ids, action)


# For a person's browser


def _cors_headers(request: Request) -> dict[str, str]:
    origin, headers = request.headers.get("origin"), {"Vary": "Origin"}
    if origin in request.app.state.services.settings.inbox.origins:
        headers["Access-Control-Allow-Origin"] = str(origin)
        headers["Access-Control-Expose-Headers"] = "ETag, Retry-After"
    return headers


class LinkRoute(CheckedRoute):
    """A route for whoever has a valid inbox token. Pages of the configured origins can read all
    its responses, so that they can tell an expired token from a network error."""

    def checker(self) -> Callable[[Request], None]:
        def check_token(request: Request) -> None:
            settings = request.app.state.services.settings
            request.state.problem_headers = _HEADERS | _cors_headers(request)
            _require_inbox(settings)
            link = settings.links.read(request.path_params["token"], "inbox", now=time.time())
            if link is None:
                raise ProblemError("invalid-link")
            request.scope["auth"] = link

        return check_token

    def responder(self) -> Responder:
        respond = super().responder()

        async def with_headers(body: Any, request: Request) -> Response:
            response = await respond(body, request)
            response.headers.update(request.state.problem_headers)
            return response

        return with_headers


async def _inbox_of_link(request: Request, services: ServicesDep) -> PersonInbox:
    link = request.auth
    return PersonInbox(services.stores, link.person, link.tenant, link.with_general)


_OwnInbox = Annotated[PersonInbox, Depends(_inbox_of_link)]
_BROWSER_PATH: Final = f"{LINKS_PATH}/{{token}}/inbox"
browser_router = APIRouter(
    prefix=_BROWSER_PATH,
    include_in_schema=False,
    route_class=LinkRoute,
    dependencies=[ArchiveSlot],
)
# A preflight needs no valid token: the request that follows it gets the error.
preflight_router = APIRouter(prefix=_BROWSER_PATH, include_in_schema=False)


@browser_router.get("")
def list_own_inbox(query: _Query, inbox: _OwnInbox, known_tags: _KnownTags = None) -> Response:
    return _listing(inbox.page(**dict(query)), known_tags)


@browser_router.post("/read")
def mark_own_inbox_read(request: ItemsToRead, inbox: _OwnInbox) -> InboxChange:
    return _mark(inbox, request.ids)


@browser_router.post("/archive")
def archive_own_items(request: ItemsToArchive, inbox: _OwnInbox) -> InboxChange:
    return _mark(inbox, request.ids, "archive")


@browser_router.post("/unarchive")
def unarchive_own_items(request: ItemsToArchive, inbox: _OwnInbox) -> InboxChange:
    return _mark(inbox, request.ids, "unarchive")


@preflight_router.options("")
@preflight_router.options("/read")
@preflight_router.options("/archive")
@preflight_router.options("/unarchive")
async def allow_origin(request: Request) -> Response:
    return Response(status_code=204, headers=_PREFLIGHT | _cors_headers(request))
