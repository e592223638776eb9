"""Answers the editor's script. A refusal is JSON with ``problems``, and has the status 400."""

import asyncio
from collections.abc import AsyncIterator, Callable
from datetime import timedelta
from typing import Annotated, Any, Final

from fastapi import APIRouter, Depends, HTTPException, Request, Response
from fastapi.concurrency import run_in_threadpool
from fastapi.responses import HTMLResponse

from notify.core.channels import CHANNEL_SPECS
from notify.core.fields.fitting import shortened
from notify.core.notification import Notification, new_id
from notify.core.text.exact_json import ascii_json
from notify.core.time.clock import site_now
from notify.errors import InvalidInput, InvalidNotification, NotFound
from notify.templates import RenderedContent
from notify.web.console.access import Operator
from notify.web.console.drafts.draft import Draft, DraftForm
from notify.web.console.drafts.editor import Drafting, sms_sizes
from notify.web.console.drafts.files import relative_path, unchanged, write_files
from notify.web.console.drafts.processes import DraftRefused
from notify.web.console.email_frames import PREVIEW_HEADERS, framed_html
from notify.web.console.pages import record_action, render, url
from notify.web.console.previews import TEST_LABELS
from notify.web.services import ServicesDep

_MAX_BODY_BYTES: Final = 4_200_000
_MAX_PROBLEM_LENGTH: Final = 2000
"""A problem may quote any part of the draft."""
_SLOT_TIMEOUT: Final = 10.0
# A test must not wait in its queue until somebody has added a real provider.
_TEST_LIFETIME: Final = timedelta(minutes=1)


async def _drafting(request: Request, services: ServicesDep, user: Operator) -> Drafting:
    if not services.settings.console.drafts:
        raise NotFound("drafts are off; an operator can set console.drafts in notify.toml")
    drafting: Drafting = request.app.state.drafting
    return drafting


_Drafting = Annotated[Drafting, Depends(_drafting)]


async def _body_in_turn(request: Request, drafting: _Drafting) -> AsyncIterator[bytes]:
    """Holds a slot. It waits on the event loop, which leaves the threads to other pages.

    FastAPI would parse a model's large body on that loop, and before it knows the user.
    """
    body = await request.body()
    try:
        await asyncio.wait_for(drafting.slots.acquire(), _SLOT_TIMEOUT)
    except TimeoutError:
        raise HTTPException(503, "Too many drafts are being rendered at once.") from None
    try:
        yield body
    finally:
        drafting.slots.release()


_Body = Annotated[bytes, Depends(_body_in_turn, scope="function")]
router = APIRouter(prefix="/templates/{name}/draft", max_body_size=_MAX_BODY_BYTES)


@router.post("/preview")
def preview_draft(request: Request, services: ServicesDep, name: str, body: _Body) -> Response:
    def preview(draft: Draft) -> dict[str, Any]:
        rendered = draft.preview()
        answer = {"problems": rendered["problems"], "variables": rendered.get("variables")}
        if (contents := rendered.get("contents")) is None:
            return answer
        samples = {
            channel: RenderedContent(name=name, version="", **fields)
            for channel, fields in contents.items()
        }
        sizes = sms_sizes(samples, services.settings)
        values = {"channels": samples, "samples": samples, "problems": {}, "sizes": sizes}
        page = render(request, "template_previews.html", status=200, frame=None, **values)
        html = contents.get("email", {}).get("html")
        return answer | {"previews": bytes(page.body).decode(), "html": html}

    return _answer(request, name, body, preview)


@router.post("/frame")
async def frame_draft(request: Request, drafting: _Drafting) -> Response:
    """Returns the posted HTML for a frame, from a form with the encoding ``text/plain``.

    A frame with ``srcdoc`` would inherit the page's policy, which forbids an email's styles.
    """
    html = (await request.body()).removeprefix(b"html=").decode(errors="replace")
    return HTMLResponse(await run_in_threadpool(framed_html, html, {}), headers=PREVIEW_HEADERS)


@router.post("/patch")
def patch_draft(request: Request, drafting: _Drafting, name: str, body: _Body) -> Response:
    def patch(draft: Draft) -> dict[str, Any]:
        changes = {
            f"templates/{relative_path(name, file)}": (draft.form.originals[file], content)
            for file, content in draft.checked_contents().items()
        }
        return {"patch": drafting.processes.run("patch", changes=changes)}

    return _answer(request, name, body, patch)


@router.post("/save")
def save_draft(
    request: Request, services: ServicesDep, drafting: _Drafting, name: str, body: _Body
) -> Response:
    def write(draft: Draft) -> dict[str, Any]:
        if not drafting.may_save:
            raise InvalidInput('only "notify up" with ./config can save; download a patch instead')
        contents = draft.checked_contents()
        others = {file: each for file, each in draft.stored.items() if file not in contents}
        with unchanged(
            directory := services.settings.templates, name, draft.form.originals | others
        ):
            record_action(request, "template save", name, ", ".join(contents))
            write_files(directory, name, contents)
        return {"saved": contents, "others": others}

    return _answer(request, name, body, write)


@router.post("/test")
def send_draft(
    request: Request, services: ServicesDep, drafting: _Drafting, name: str, body: _Body
) -> Response:
    """Sends a plain message, so that no worker renders the draft, to an example's recipient."""

    def send(draft: Draft) -> dict[str, Any]:
        channel = draft.form.channel
        if channel not in drafting.test_channels(services.settings):
            raise InvalidInput("a draft can be sent only where all providers are the sandbox")
        rendered = draft.preview()
        if rendered["problems"]:
            raise DraftRefused(*rendered["problems"])
        if channel not in rendered["contents"]:
            raise InvalidInput(f"this template has nothing for channel {channel}")
        message = Notification(
            id=f"test-{new_id()}",
            channel=channel,
            recipient=CHANNEL_SPECS[channel].recipient.example,
            labels=TEST_LABELS,
            expires_at=site_now() + _TEST_LIFETIME,
            **rendered["contents"][channel],
        )
        record_action(request, "template test", name, f"a draft's {channel}, as {message.id}")
        services.client.send(message)
        return {"status": url("/notifications", message.id)}

    return _answer(request, name, body, send)


def _answer(
    request: Request, name: str, body: bytes, work: Callable[[Draft], dict[str, Any]]
) -> Response:
    state, status = request.app.state, 400
    try:
        form = DraftForm.parse(body)
        answer, status = work(Draft(state.services, state.drafting.processes, name, form)), 200
    except DraftRefused as refused:
        answer = {"problems": refused.problems}
    except (InvalidInput, InvalidNotification) as error:
        answer = {"problems": [{"text": str(error)}]}
    for problem in answer.get("problems", ()):
        problem["text"] = shortened(problem["text"], _MAX_PROBLEM_LENGTH)
    return Response(ascii_json(answer), status, media_type="application/json")
