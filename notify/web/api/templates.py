"""``/v1/templates``: lists templates, and renders previews."""

from contextlib import suppress
from dataclasses import asdict
from functools import partial

from fastapi import APIRouter

from notify.config import Settings
from notify.config.api_keys import ApiKey
from notify.core.fields.segments import prepare_text
from notify.core.text.exact_json import compact_json
from notify.errors import ConfigError, InvalidNotification, NotFound
from notify.intake.permissions import require_listed
from notify.operations.tenants.texts import TenantTexts
from notify.templates import RenderedContent, Template
from notify.web.api.access import BODY_PROBLEMS, KeyedRoute, SendOrReadKey, require_scope
from notify.web.api.models import (
    ConditionPreview,
    PreviewRequest,
    TemplateList,
    TemplatePreview,
    TemplateSummary,
)
from notify.web.api.problems import ProblemError, documented
from notify.web.services import Services, ServicesDep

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
    template = allowed_template(name, key, services)
    given = dict(request)
    if given.pop("sample"):
        given["variables"] = template.samples | request.variables
    if isinstance(request.tenant, str):
        require_scope(key, "tenants")
        try:
            given["tenant"] = texts_for(key, services).with_wording(request.tenant, name)
        except NotFound as error:
            raise InvalidNotification("tenant", str(error)) from None
    check_size = partial(_check_size, request.channel, services.settings)
    content = template.preview(**given, check_size=check_size)
    preview = as_preview(request.channel, content, services.settings)
    conditions = template.preview_conditions(
        given["variables"], person=request.person, tenant=given["tenant"], items=request.items
    )
    preview.conditions = [ConditionPreview(**each._asdict()) for each in conditions]
    return preview


def allowed_template(name: str, key: ApiKey, services: Services) -> Template:
    require_listed("template", name, key.templates)
    if name not in services.templates.names():
        raise ProblemError("not-found", "There is no such template; /v1/templates lists them")
    return services.templates.get(name)


def texts_for(key: ApiKey, services: Services) -> TenantTexts:
    by, dry_run = f"api:{key.name}", key.test or key.isolated
    return TenantTexts(services.settings, by=by, stores=services.stores, dry_run=dry_run)


def as_preview(channel: str, rendered: RenderedContent, settings: Settings) -> TemplatePreview:
    """Adds how an SMS is encoded. Raises ``InvalidNotification`` if it has too many segments."""
    content = asdict(rendered)
    if channel == "sms" and rendered.body is not None:
        prepared = prepare_text(rendered.body, transliterate=settings.texts.transliterate)
        if problem := prepared.segments.problem(settings.texts.max_segments):
            raise InvalidNotification("variables", f"the text {problem}")
        content |= asdict(prepared.segments) | {"body": prepared.text}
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
