"""Templates: each one rendered with its samples, and a test send."""

from typing import Annotated, Any, Final

from fastapi import APIRouter, Form, Request, Response
from fastapi.responses import HTMLResponse
from pydantic import BaseModel, Field

from notify.core.notification import new_id
from notify.core.workflows.runs import PERSON
from notify.errors import ConfigError, InvalidNotification, NotFound
from notify.formats.recipients import mask
from notify.intake import SendRequest, build
from notify.templates import RenderedContent, Template
from notify.templates.samples import SAMPLE_URL
from notify.web.console.access import Operator, Viewer
from notify.web.console.drafts.editor import editor_of, sms_sizes
from notify.web.console.email_frames import PREVIEW_HEADERS, framed_html
from notify.web.console.pages import record_action, redirect, render, url
from notify.web.console.times import ZONE
from notify.web.services import Services, ServicesDep

router = APIRouter(prefix="/templates")

TEST_LABELS: Final = {"test": "console"}
# With \w, which stands for all of Unicode's letters, pydantic would compile this into 6 MB.
_TEST_ID: Final = r"^test-[A-Za-z0-9_-]{1,64}$"


class SampleSend(BaseModel):
    """The form of a test send. The page chooses ``id``, so a form sent twice sends once."""

    id: str = Field(default_factory=lambda: f"test-{new_id()}", pattern=_TEST_ID)
    channel: str = ""
    recipient: str = ""
    language: str = ""


@router.get("")
def list_templates(request: Request, services: ServicesDep, user: Viewer) -> Response:
    found: dict[str, Template | None] = {}
    for name in services.templates.names():
        try:
            found[name] = services.templates.get(name)
        except ConfigError:
            found[name] = None
    return render(request, "templates.html", templates=found)


@router.get("/{name}")
def show_template(
    request: Request, services: ServicesDep, user: Viewer, name: str, language: str = ""
) -> Response:
    try:
        template = _template(services, name, language)
    except ConfigError as error:
        values = {"name": name, "problems": error.problems, "editor": editor_of(request, name)}
        return render(request, "template_invalid.html", status=200, **values)
    return _page(request, services, template, SampleSend(language=language))


@router.get("/{name}/html")
def html_preview(services: ServicesDep, user: Viewer, name: str, language: str = "") -> Response:
    """The HTML part of an email, for a frame."""
    template = _template(services, name, language)
    html = _sample(template, "email", language).html if "email" in template.channels else None
    if html is None:
        raise NotFound("this template has no HTML part")
    return HTMLResponse(framed_html(html, {}), headers=PREVIEW_HEADERS)


@router.post("/{name}/test")
def send_test(
    request: Request,
    services: ServicesDep,
    user: Operator,
    name: str,
    form: Annotated[SampleSend, Form()],
) -> Response:
    template = _template(services, name, form.language)
    try:
        if form.channel not in _test_channels(services, template):
            raise InvalidNotification("channel", "is not available for this template")
        if form.channel == PERSON and _is_address(form.recipient, services):
            raise InvalidNotification("recipient", "must be a person's id, and not their address")
        wanted = SendRequest(
            template=name,
            variables=template.samples,
            id=form.id,
            channel=form.channel,
            recipient=form.recipient,
            language=form.language or None,
            labels=TEST_LABELS,
        )
        notification = build(wanted, services.templates, services.settings)
        detail = f"{form.channel} to {mask(notification.recipient)}, as {form.id}"
        record_action(request, "template test", name, detail)
        services.client.send(notification)
    except InvalidNotification as error:
        field = error.field if error.field in ("channel", "recipient") else ""
        errors = {field: f"The {error.field} {error.problem}" if field else str(error)}
        return _page(request, services, template, form, status=400, errors=errors)
    return redirect(url("/templates", name, language=form.language, sent=form.id))


def _is_address(text: str, services: Services) -> bool:
    """Whether the text looks like an address, and no stored person has it as their id."""
    text = text.strip()
    return ("@" in text or text.startswith("+")) and not services.stores.people.get(text).exists


def _template(services: Services, name: str, language: str) -> Template:
    """Raises ``NotFound``, and ``ConfigError`` for a template with errors in its files."""
    if name not in services.templates.names():
        raise NotFound("there is no such template")
    template = services.templates.get(name)
    if language and language not in template.languages:
        raise NotFound("this template has no such translation")
    return template


def _sample(template: Template, channel: str, language: str) -> RenderedContent:
    return template.preview(
        channel, language=language or None, zone=ZONE.get(), preferences_url=SAMPLE_URL
    )


def _test_channels(services: Services, template: Template) -> list[str]:
    channels = [*template.channels, *([PERSON] if template.workflow else [])]
    return [each for each in dict.fromkeys(channels) if each in services.settings.channels]


def _page(
    request: Request, services: Services, template: Template, form: SampleSend, **values: Any
) -> Response:
    samples, problems = {}, {}
    for channel in template.channels:
        try:
            samples[channel] = _sample(template, channel, form.language)
        except InvalidNotification as error:
            problems[channel] = str(error)
    values |= {"samples": samples, "problems": problems, "form": form}
    values["sizes"] = sms_sizes(samples, services.settings)
    values["editor"] = editor_of(request, template.name)
    values["conditions"] = {each.key: each for each in template.preview_conditions()}
    values["broken_edit"] = services.templates.problems.get(template.name, ())
    values["test_channels"] = _test_channels(services, template)
    return render(request, "template.html", template=template, **values)
