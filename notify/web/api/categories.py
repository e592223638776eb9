"""The categories and a person's effective preferences, for an application's own settings page.

The docstrings here are those of the OpenAPI document.
"""

from typing import Annotated

from fastapi import APIRouter, Query
from pydantic import AfterValidator, Field

from notify.config.categories import ChoiceSource
from notify.config.languages import read_language
from notify.operations.people.preferences import categories_with_defaults
from notify.web.api.access import AnyReaderKey, KeyedRoute, PeopleKey
from notify.web.api.inputs import TenantId
from notify.web.api.models import _Answer, _Request
from notify.web.api.people import people_of
from notify.web.api.person_paths import PersonId
from notify.web.api.problems import documented
from notify.web.services import ServicesDep

router = APIRouter(prefix="/v1", tags=["people"], route_class=KeyedRoute)


class CategoryQuery(_Request):
    language: Annotated[str, AfterValidator(read_language)] | None = None
    """The language of titles and descriptions. The nearest translation is used, or the first."""


class PreferenceQuery(CategoryQuery):
    tenant: TenantId | None = None
    """Shows what applies to the runs of this tenant."""


class _Category(_Answer):
    name: str
    title: str
    description: str | None
    required: bool
    """If true, people cannot switch the category off."""


class CategorySummary(_Category):
    channels: dict[str, bool] = Field(examples=[{"email": True, "sms": False}])
    """The channels that its workflows use, each with whether it is on until a person chooses."""


class CategoryList(_Answer):
    categories: list[CategorySummary]


class ChannelPreference(_Answer):
    enabled: bool
    source: ChoiceSource
    """Where the setting comes from: a `required` category, the `person`'s general choice, their
    choice for the tenant (`person_for_tenant`), the `tenant`'s default, or the category's
    `default`."""
    reachable: bool
    """False if the person has stored addresses or devices, but none on this channel."""


class CategoryPreferences(_Category):
    channels: dict[str, ChannelPreference]


class EffectivePreferences(_Answer):
    categories: list[CategoryPreferences]


@router.get("/categories", response_description="The categories.", responses=documented())
def list_categories(
    query: Annotated[CategoryQuery, Query()], key: AnyReaderKey, services: ServicesDep
) -> CategoryList:
    """Lists the categories, in the order of the configuration."""
    found = categories_with_defaults(services.settings, services.templates, query.language)
    return CategoryList.model_validate({"categories": found})


@router.get(
    "/people/{id}/preferences",
    response_description="What applies to the person.",
    responses=documented(["ledger-unavailable"]),
)
def get_preferences(
    id: PersonId, query: Annotated[PreferenceQuery, Query()], key: PeopleKey, services: ServicesDep
) -> EffectivePreferences:
    """Returns a person's effective preferences, also for somebody who is not stored.

    The texts are in the person's language, unless `language` is given.
    """
    found = people_of(key, services).preferences(id, templates=services.templates, **dict(query))
    return EffectivePreferences.model_validate({"categories": found})
