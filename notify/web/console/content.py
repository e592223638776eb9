"""What a notification said, and sending it again from its kept content."""

from typing import Annotated, Final

from fastapi import APIRouter, Form, Request, Response
from pydantic import Field

from notify.core.kinds import Kind
from notify.core.labels import InternalLabels
from notify.core.lifecycle.kept_content import KeptContent
from notify.core.lifecycle.record import State
from notify.core.notification import ID_PATTERN, Notification
from notify.errors import InvalidNotification, NotFound, UsageError
from notify.formats.recipients import mask
from notify.lookup.content import SentContent, sent_content, shown_content, without_links
from notify.lookup.resends import MAX_RESENDS
from notify.lookup.status import look_up
from notify.operations.sending_again import ResendPlan, plan_resend, send_again
from notify.schedules.schedule import Schedule
from notify.web.console.access import Support
from notify.web.console.corrections import Addressed, CorrectionForm, field_error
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


class _ResendForm(CorrectionForm):
    """The page has chosen ``number``, which makes the id."""

    number: int = Field(ge=1, le=MAX_RESENDS)


@router.post("/content")
def reveal_content(request: Request, services: ServicesDep, user: Support, id: str) -> Response:
    sent = _sent(services, id)
    if sent.content is None:
        raise NotFound(f"There is no content: {sent.missing}.")
    record_reveal(request, f"content of {id}")
    plan = plan_resend(sent, services.stores)
    can_resend = plan.is_correctable or not plan.refusal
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
def ask_to_resend(
    request: Request, services: ServicesDep, user: Support, id: str, edit: bool = False
) -> Response:
    """A message that did not arrive begins with the form, because its address may be wrong."""
    sent = _sent(services, id)
    plan = plan_resend(sent, services.stores)
    edit = edit or bool(plan.refusal) or sent.story.state is State.UNDELIVERED
    return _resend_page(request, services, sent, plan, CorrectionForm(edit=edit))


@router.post("/resend/check")
def check_resend(
    request: Request,
    services: ServicesDep,
    user: Support,
    id: str,
    form: Annotated[CorrectionForm, Form()],
) -> Response:
    sent = _sent(services, id)
    return _resend_page(request, services, sent, plan_resend(sent, services.stores), form)


@router.post("/resend")
def resend(
    request: Request,
    services: ServicesDep,
    user: Support,
    id: str,
    form: Annotated[_ResendForm, Form()],
) -> Response:
    sent = _sent(services, id)
    plan = plan_resend(sent, services.stores, form.number)
    addressed = _addressed(sent, plan)
    if recipient := addressed.corrected(form.recipient, services):
        plan = plan_resend(sent, services.stores, form.number, recipient)
    if (new := plan.notification) and new.id in plan.earlier:
        return redirect(url("/notifications", id), f"It was already sent again, as {new.id}.")
    if new:
        corrected = f", to {mask(recipient)} instead" if recipient else ""
        record_action(request, "resend", id, f"as {new.id}{corrected}")
    message = f"It is queued to be sent again, as {send_again(plan, services.stores)}."
    if recipient and form.store:
        message += f" {addressed.store(request, services, recipient)}"
    return redirect(url("/notifications", id), message)


def _resend_page(
    request: Request,
    services: Services,
    sent: SentContent,
    unchanged: ResendPlan,
    form: CorrectionForm,
) -> Response:
    """The question, or else the form for a corrected recipient, with what stands in the way."""
    addressed, plan, recipient = _addressed(sent, unchanged), unchanged, form.recipient
    edit, errors, stores = form.edit and addressed.is_correctable, {}, services.stores
    if not edit:
        try:
            if recipient := addressed.corrected(recipient, services):
                plan = plan_resend(sent, stores, recipient=recipient)
            if plan.refusal:
                errors["recipient"] = f"It cannot be sent there: {plan.refusal}"
        except InvalidNotification as error:
            errors = field_error(addressed.channel, error)
    suppression = None
    if unchanged.refusal and sent.content:
        suppression = stores.suppressions.stopping(
            Notification.from_dict(sent.content.notification)
        )
    return render(
        request,
        "resend.html",
        status=400 if errors else 200,
        errors=errors,
        ready=not (edit or errors),
        story=sent.story,
        plan=plan,
        unchanged=unchanged,
        addressed=addressed,
        recipient=recipient,
        owner=addressed.owner(services) if recipient else None,
        suppression=suppression,
    )


def _addressed(sent: SentContent, plan: ResendPlan) -> Addressed:
    """Raises ``UsageError`` if the message cannot be sent again to anybody."""
    if sent.content is None or (plan.refusal and not plan.is_correctable):
        raise UsageError(f"it cannot be sent again: {plan.refusal}")
    content = sent.content.notification
    return Addressed(
        channel=content["channel"],
        recipient=content["recipient"],
        labels=InternalLabels(content.get("labels")),
        is_correctable=plan.is_correctable,
    )


def _sent(services: Services, id: str) -> SentContent:
    story = look_up(id, services.stores, services.schedules) if ID_PATTERN.fullmatch(id) else None
    if story is None or story.state is None:
        raise NotFound("No notification has this id.")
    return sent_content(story, services.stores)
