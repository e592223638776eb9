"""The viewer's routes. Nothing is masked, so all need the role operator."""

import asyncio
from base64 import b64decode
from dataclasses import replace
from typing import Annotated, Any, Final, Literal
from urllib.parse import quote

from fastapi import APIRouter, Depends, FastAPI, Form, Request, Response
from fastapi.responses import HTMLResponse, PlainTextResponse

from notify.config.links import LINKS_PATH
from notify.core.channels import has_phone_numbers
from notify.core.fields.segments import character_name, count
from notify.core.workflows.inbox import INBOX_CHANNEL
from notify.errors import InvalidInput, NotFound
from notify.formats.recipients import mask
from notify.local.viewer.emails import open_email
from notify.local.viewer.feed import ArrivalFeed, ViewedMessage, parse_json
from notify.operations.people.inbox import Inbox
from notify.testing.sandbox import SandboxClient
from notify.web.api import browser_scripts, inbox, inbox_events
from notify.web.api.problems import answer_with_problems
from notify.web.console.access import Requires
from notify.web.console.drafts.editor import Drafting
from notify.web.console.email_frames import PREVIEW_HEADERS
from notify.web.console.pages import (
    PAGE_SIZE,
    record_action,
    redirect,
    redirect_to_filters,
    render,
    url,
)
from notify.web.services import ServicesDep

router = APIRouter(prefix="/sandbox", dependencies=[Depends(Requires("operator"))])

# The console serves the browser's routes too, so that its origin need not be in inbox.origins.
_OWN_API: Final = "/sandbox/api"
_NAMED_CHARACTERS: Final = 8
ShownKind = Literal["", "email", "sms", "whatsapp", "push", "webhook", "callback"]


def add_viewer(console: FastAPI, sandbox_url: str, *, save_drafts: bool = False) -> None:
    """Also lets the console send drafts to the sandbox. Raises ``InvalidInput`` for a bad URL."""
    console.state.drafting = Drafting(has_sandbox=True, may_save=save_drafts)
    console.state.sandbox_feed = ArrivalFeed(SandboxClient(sandbox_url))
    console.include_router(router)
    api = FastAPI(openapi_url=None, telemetry={"tracing": False, "metrics": False, "logs": False})
    # A semaphore belongs to one event loop.
    api.state.services = replace(console.state.services, archive_slots=asyncio.Semaphore(4))
    for each in (browser_scripts.router, inbox.browser_router, inbox_events.router):
        api.include_router(each)
    answer_with_problems(api)
    console.mount(_OWN_API, api)


def _feed(request: Request) -> ArrivalFeed:
    feed: ArrivalFeed = request.app.state.sandbox_feed
    return feed


_Feed = Annotated[ArrivalFeed, Depends(_feed)]


@router.get("")
def list_arrivals(
    request: Request, feed: _Feed, kind: ShownKind = "", before: int | None = None, show: int = 0
) -> Response:
    """Without ``show``, the newest message is open. Callbacks would bury all else."""
    arrivals = feed.newest_first()
    wanted = [
        each
        for each in arrivals
        if (each.kind == kind if kind else each.kind != "callback")
        and (before is None or each.number < before)
    ]
    shown = feed.get(show) if show else next(iter(wanted), None)
    return render(
        request,
        "sandbox.html",
        kind=kind,
        arrivals=wanted[:PAGE_SIZE],
        next=wanted[PAGE_SIZE - 1].number if wanted[PAGE_SIZE:] else None,
        newest=arrivals[0].number if arrivals else 0,
        shown=shown,
        **(_details(shown) if shown else {}),
    )


def _details(arrival: ViewedMessage) -> dict[str, Any]:
    received = arrival.received
    match received.channel:
        case "email":
            return {"email": open_email(received)}
        case "sms":
            size = count(received.body)
            # What forces UCS-2 is often invisible, or looks like an ordinary character.
            named = [each if each.isalpha() else character_name(each) for each in size.forced_by]
            return {"size": size, "forced_by": named[:_NAMED_CHARACTERS]}
        case "push" | "whatsapp":
            return {"payload": parse_json(b64decode(received.raw))}
    return {"payload": arrival.json}


@router.get("/newest")
def newest_number(feed: _Feed) -> int:
    return next((each.number for each in feed.newest_first()), 0)


@router.post("/inbox")
async def choose_inbox(request: Request) -> Response:
    return await redirect_to_filters(request)


@router.get("/inbox")
def show_inbox(
    request: Request, services: ServicesDep, person: str = "", tenant: str = ""
) -> Response:
    errors = {}
    if INBOX_CHANNEL not in services.settings.channels:
        errors[""] = "the channel inbox is not configured"
    elif person:
        try:
            inbox_url(services, person, tenant)
        except InvalidInput as error:
            errors[error.field] = f"The id {error.problem}"
    values = {"person": person, "tenant": tenant, "errors": errors}
    return render(request, "sandbox_inbox.html", status=400 if errors else 200, **values)


@router.get("/inbox/url")
def inbox_url(services: ServicesDep, person: str, tenant: str = "") -> Response:
    """What an application's own route for the element would respond with."""
    with Inbox(services.settings) as inboxes:
        public = inboxes.url(person, tenant=tenant or None)
    token_and_rest = public.removeprefix(str(services.settings.links.url))
    return PlainTextResponse(_OWN_API + LINKS_PATH + token_and_rest)


@router.get("/{number}/html")
def email_html(feed: _Feed, number: int) -> Response:
    email = open_email(_of_channel(feed, number, "email").received)
    return HTMLResponse(email.framed_html(), headers=PREVIEW_HEADERS)


@router.get("/{number}/source")
def email_source(feed: _Feed, number: int) -> Response:
    return _download(f"{number}.eml", b64decode(_of_channel(feed, number, "email").received.raw))


@router.get("/{number}/files/{index}")
def email_file(feed: _Feed, number: int, index: int) -> Response:
    files = open_email(_of_channel(feed, number, "email").received).files
    if not 0 <= index < len(files):
        raise NotFound("this email has no such attachment")
    return _download(files[index].name, files[index].content)


@router.post("/{number}/reply")
def reply(
    request: Request, feed: _Feed, number: int, text: Annotated[str, Form(min_length=1)]
) -> Response:
    received = feed.get(number).received
    if not has_phone_numbers(received.channel):
        raise NotFound("this message cannot be answered")
    sender = received.recipient
    record_action(request, "sandbox reply", f"to message {number}", f"from {mask(sender)}")
    feed.sandbox.reply(sender, text, channel=received.channel, to=received.sender)
    return redirect(url("/sandbox", show=number), f"{mask(sender)} has replied.")


def _of_channel(feed: ArrivalFeed, number: int, channel: str) -> ViewedMessage:
    arrival = feed.get(number)
    if arrival.received.channel != channel:
        raise NotFound(f"this message is not an {channel}")
    return arrival


def _download(name: str, content: bytes) -> Response:
    """Never with the file's own type: a browser must not show it as a page of the console."""
    disposition = f"attachment; filename*=UTF-8''{quote(name, safe='', errors='replace')}"
    headers = {**PREVIEW_HEADERS, "Content-Disposition": disposition}
    return Response(content, headers=headers, media_type="application/octet-stream")
