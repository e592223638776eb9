"""What a notification said, and sending it again from its kept content."""

from typing import Annotated, Final

from fastapi import APIRouter, Form, Request, Response

from notify.core.kept_content import KeptContent
from notify.core.kinds import Kind
from notify.core.notification import ID_PATTERN
from notify.errors import NotFound, UsageError
from notify.lookup.content import SentContent, sent_content, shown_content, without_links
from notify.lookup.resends import MAX_RESENDS
from notify.lookup.status import look_up
from notify.operations.sending_again import plan_resend, send_again
from notify.schedules.schedule import Schedule
from notify.web.console.access import Support
from notify.web.console.email_frames import framed_html, inline_images
from notify.web.console.pages import record_action, record_reveal, redirect, render, url
from notify.web.services import Services, ServicesDep

router = APIRouter(prefix="/notifications/{id}")

_NOT_SECRET: Final = ("recipient", "cc", "bcc", "labels")
# A frame with its document in an attribute inherits the page's policy, and then adds its own.
_HEADERS: Final = {
    "Content-Security-Policy": (
        "default-src 'none'; style-src 'self' 'unsafe-inline'; script-src 'self';"
        " img-src 'self' data:; font-src data:; connect-src 'self'; form-action 'self';"
        " base-uri 'none'; frame-ancestors 'none'"
    ),
    "X-DNS-Prefetch-Control": "off",
}


@router.post("/content")
def reveal_content(request: Request, services: ServicesDep, user: Support, id: str) -> Response:
    sent = _sent(services, id)
    if sent.content is None:
        raise NotFound(f"There is no content: {sent.missing}.")
    record_reveal(request, f"content of {id}")
    can_resend = not plan_resend(sent, services.stores).refusal
    command = f"notify status {id} --reveal"
    return revealed(request, id, sent.story.kind, sent.content, command, can_resend=can_resend)


def revealed(
    request: Request,
    id: str,
    kind: Kind,
    content: KeptContent,
    command: str,
    *,
    can_resend: bool = False,
    schedule: Schedule | None = None,
    is_secret: bool = False,
) -> Response:
    """Answers a POST with the page itself, so that no address shows it again off the record."""
    if is_secret:
        content = KeptContent({name: content.notification.get(name) for name in _NOT_SECRET})
    shown, frame = shown_content(content), None
    if isinstance(html := shown.get("html"), str):
        frame = framed_html(html, inline_images(content.notification))
    labels = content.notification.get("labels")
    response = render(
        request,
        "revealed.html",
        id=id,
        kind=kind,
        labels=labels if isinstance(labels, dict) else {},
        content=shown,
        frame=frame,
        command=command,
        can_resend=can_resend,
        schedule=schedule,
        variables=schedule and without_links(schedule.variables),
        is_secret=is_secret,
    )
    response.headers.update(_HEADERS if frame else {})
    return response


@router.get("/resend")
def ask_to_resend(request: Request, services: ServicesDep, user: Support, id: str) -> Response:
    sent = _sent(services, id)
    plan, record = plan_resend(sent, services.stores), sent.story.record
    if plan.refusal or record is None:
        raise UsageError(f"it cannot be sent again: {plan.refusal}")
    suppression = services.stores.suppressions.get_by_key(record.channel, record.recipient_key)
    return render(request, "resend.html", story=sent.story, plan=plan, suppression=suppression)


@router.post("/resend")
def resend(
    request: Request,
    services: ServicesDep,
    user: Support,
    id: str,
    number: Annotated[int, Form(ge=1, le=MAX_RESENDS)],
) -> Response:
    """The page has chosen ``number``, so a form that is submitted twice sends once."""
    plan = plan_resend(_sent(services, id), services.stores, number)
    if (new := plan.notification) and new.id in plan.earlier:
        return redirect(url("/notifications", id), f"It was already sent again, as {new.id}.")
    if new:
        record_action(request, "resend", id, f"as {new.id}")
    queued = send_again(plan, services.stores)
    return redirect(url("/notifications", id), f"It is queued to be sent again, as {queued}.")


def _sent(services: Services, id: str) -> SentContent:
    story = look_up(id, services.stores, services.schedules) if ID_PATTERN.fullmatch(id) else None
    if story is None or story.state is None:
        raise NotFound("No notification has this id.")
    return sent_content(story, services.stores)
