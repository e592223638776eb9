"""``/v1/templates``: lists templates, and renders previews."""

from contextlib import suppress
from dataclasses import asdict
from functools import partial

from fastapi import APIRouter

from notify.config import Settings
from notify.core.exact_json import compact_json
from notify.core.segments import prepare_text
from notify.errors import ConfigError, InvalidNotification
from notify.intake.permissions import require_listed
from notify.templates import RenderedContent
from notify.web.api.access import BODY_PROBLEMS, KeyedRoute, SendOrReadKey
from notify.web.api.models import PreviewRequest, TemplateList, TemplatePreview, TemplateSummary
from notify.web.api.problems import ProblemError, documented
from notify.web.services import ServicesDep

router = APIRouter(prefix="/v1/templates", tags=["templates"], route_class=KeyedRoute)


@router.get("", responses=documented())
def list_templates(key: SendOrReadKey, services: ServicesDep) -> TemplateList:
    """Lists the templates that the key may use, except those with errors in their files."""
    found = []
    for name in services.templates.names():
        if key.templates is None or name in key.templates:
            with suppress(ConfigError):
                template = services.templates.get(name)
                found.append(TemplateSummary.model_validate(template, from_attributes=True))
    return TemplateList(templates=found)


@router.post(
    "/{name}/preview", responses=documented([*BODY_PROBLEMS, "not-found", "misconfigured"])
)
def preview_template(
    name: str, request: PreviewRequest, key: SendOrReadKey, services: ServicesDep
) -> TemplatePreview:
    """Renders a template, and sends nothing."""
    require_listed("template", name, key.templates)
    if name not in services.templates.names():
        raise ProblemError("not-found", "There is no such template; /v1/templates lists them")
    template = services.templates.get(name)
    given = dict(request)
    if given.pop("sample"):
        given["variables"] = template.samples | request.variables
    check_size = partial(_check_size, request.channel, services.settings)
    content = asdict(template.preview(**given, check_size=check_size))
    if request.channel == "sms" and content["body"] is not None:
        settings = services.settings.texts
        prepared = prepare_text(content["body"], transliterate=settings.transliterate)
        if problem := prepared.segments.problem(settings.max_segments):
            raise InvalidNotification("variables", f"the text {problem}")
        content |= asdict(prepared.segments) | {"body": prepared.text}
    conditions = template.preview_conditions(
        given["variables"], person=request.person, tenant=request.tenant, items=request.items
    )
    content["conditions"] = [each._asdict() for each in conditions]
    return TemplatePreview(**content)


def _check_size(channel: str, settings: Settings, content: RenderedContent) -> None:
    """Raises ``InvalidNotification`` if a digest's content exceeds its channel's limits."""
    configured, texts = settings.channels.get(channel), settings.texts
    fits = not configured or len(compact_json(content.fields).encode()) <= configured.send.max_bytes
    if fits and channel == "sms" and content.body:
        prepared = prepare_text(content.body, transliterate=texts.transliterate)
        fits = not prepared.segments.problem(texts.max_segments)
    if not fits:
        raise InvalidNotification("items", f"do not fit the channel {channel}", too_large=True)
