"""``/v1/tenants/ID/texts``: a tenant's own wording of a template.

The docstrings here are those of the OpenAPI document.
"""

from typing import Annotated, Final

from fastapi import APIRouter, Path
from pydantic import Field

from notify.config.languages import requested_language
from notify.errors import NotFound
from notify.intake.permissions import require_listed
from notify.web.api.access import BODY_PROBLEMS, KeyedRoute, TenantsKey
from notify.web.api.inputs import TenantId
from notify.web.api.models import TemplatePreview, _Answer
from notify.web.api.people_models import TextFields
from notify.web.api.problems import ProblemError, documented
from notify.web.api.templates import allowed_template, as_preview, texts_for
from notify.web.services import ServicesDep

router = APIRouter(
    prefix="/v1/tenants/{id}/texts/{template}/{language}", tags=["tenants"], route_class=KeyedRoute
)

_PathId = Annotated[TenantId, Path(description="The tenant's id.")]
_Template = Annotated[str, Path(max_length=128, description="A template that has `[texts]`.")]
_Language = Annotated[str, Path(description="A language tag, such as `de` or `pt-BR`.")]
_PROBLEMS: Final = ("not-found", "ledger-unavailable")


class StoredTexts(_Answer):
    """A tenant's texts for one template and language."""

    template: str
    language: str
    texts: dict[str, str]


class TextsWithPreviews(StoredTexts):
    """The texts are stored."""

    previews: dict[str, TemplatePreview] = Field(
        description="Each channel's content, with the template's samples."
    )


@router.put("", responses=documented([*BODY_PROBLEMS, *_PROBLEMS, "misconfigured"]))
def set_texts(
    id: _PathId,
    template: _Template,
    language: _Language,
    request: TextFields,
    key: TenantsKey,
    services: ServicesDep,
) -> TextsWithPreviews:
    """Replaces a tenant's texts for a template and a language. Runs that wait use the new ones.

    They are refused if the template's samples could not be sent with them.
    """
    found = allowed_template(template, key, services)
    try:
        saved = texts_for(key, services).set(id, found, language, request.texts)
    except NotFound:
        raise ProblemError("not-found", "No tenant is stored under this id") from None
    previews = {name: as_preview(name, e, services.settings) for name, e in saved.previews.items()}
    return TextsWithPreviews(
        template=template, language=saved.language, texts=dict(saved.texts), previews=previews
    )


@router.get("", responses=documented(_PROBLEMS))
def get_texts(
    id: _PathId, template: _Template, language: _Language, key: TenantsKey, services: ServicesDep
) -> StoredTexts:
    """Returns a tenant's own texts. `GET /v1/templates` has the defaults."""
    require_listed("template", template, key.templates)
    try:
        texts = texts_for(key, services).get(id, template, language)
    except NotFound:
        raise ProblemError("not-found", "The tenant has no such texts, or is not stored") from None
    language = requested_language(language) or language
    return StoredTexts(template=template, language=language, texts=dict(texts))


@router.delete(
    "",
    status_code=204,
    response_description="The texts are deleted, or were not stored.",
    responses=documented(["ledger-unavailable"]),
)
def delete_texts(
    id: _PathId, template: _Template, language: _Language, key: TenantsKey, services: ServicesDep
) -> None:
    """Deletes a tenant's texts for a template and a language, so that it gets the defaults."""
    require_listed("template", template, key.templates)
    texts_for(key, services).delete(id, template, language)
