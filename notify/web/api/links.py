"""``POST /v1/people/ID/links``: the URLs that an application passes on to a person."""

import time
from datetime import UTC, datetime
from typing import Annotated

from fastapi import APIRouter, Query, Response
from pydantic import BaseModel, ConfigDict

from notify.config.links import TEST_PERSON
from notify.core.directory.person import person_key
from notify.web.api.access import KeyedRoute, PeopleKey
from notify.web.api.inbox_models import WithGeneral
from notify.web.api.inputs import TenantId
from notify.web.api.person_paths import PersonId
from notify.web.api.problems import ProblemError, documented
from notify.web.services import ServicesDep

router = APIRouter(prefix="/v1/people/{id}", tags=["people"], route_class=KeyedRoute)


class PersonLinks(BaseModel):
    """URLs that work without an API key. Give them only to the person."""

    model_config = ConfigDict(use_attribute_docstrings=True)

    preferences_url: str
    """The person's preference page. The link does not expire."""
    inbox_url: str | None = None
    """Where a browser reads the person's inbox. Null if the site has no inbox."""
    inbox_expires_at: datetime | None = None


@router.post("/links", response_description="The links.", responses=documented(["misconfigured"]))
async def create_links(
    id: PersonId,
    key: PeopleKey,
    services: ServicesDep,
    response: Response,
    tenant: Annotated[
        TenantId | None, Query(description="Binds both links to this tenant.")
    ] = None,
    with_general: WithGeneral = False,
) -> PersonLinks:
    """Returns a person's links. The person need not be stored, and nothing is changed."""
    settings = services.settings
    person = TEST_PERSON if key.test or key.isolated else person_key(id)
    preferences_url = settings.links.preferences_url(person, tenant=tenant)
    if preferences_url is None:
        raise ProblemError("misconfigured", "Links need the table [links] in notify.toml")
    response.headers["Cache-Control"] = "no-store"
    if "inbox" not in settings.channels:
        return PersonLinks(preferences_url=preferences_url)
    expiry = int(time.time() + settings.inbox.token_lifetime)
    return PersonLinks(
        preferences_url=preferences_url,
        inbox_url=settings.links.inbox_url(person, expiry, tenant, with_general),
        inbox_expires_at=datetime.fromtimestamp(expiry, UTC),
    )
