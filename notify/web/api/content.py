"""The kept content of an application's sent messages."""

from contextlib import suppress
from typing import Annotated, Any

from fastapi import APIRouter, Request, Response
from pydantic import BaseModel, ConfigDict
from starlette.routing import Match
from starlette.types import Scope

from notify.config.api_keys import ApiKey
from notify.lookup.content import sent_content, shown_content
from notify.web.api.access import KeyedRoute, authenticate, key_with
from notify.web.api.problems import ProblemError, documented
from notify.web.api.tracking import LOOKUP_PROBLEMS, NotificationId, own_story
from notify.web.services import ArchiveSlot, ServicesDep


class NotificationContent(BaseModel):
    """What was sent. The fields are those of the request, and null or empty if it had none."""

    model_config = ConfigDict(use_attribute_docstrings=True)

    id: str
    channel: str
    recipient: str
    recipient_name: str | None = None
    addressed_to: str | None = None
    """The header To of a finished email."""
    sender: str | None = None
    reply_to: str | None = None
    cc: list[str] = []
    bcc: list[str] = []
    headers: dict[str, str] = {}
    subject: str | None = None
    body: str | None = None
    html: str | None = None
    link: str | None = None
    data: Any = None
    provider_template: str | None = None
    provider_variables: dict[str, str] = {}
    provider_language: str | None = None
    files: list[str] = []
    """The names of the attachments."""
    dropped: list[str]
    """The parts that were too large to keep: `attachments`, `bodies`, or none."""


class _ContentRoute(KeyedRoute):
    """Leaves an ``Idempotency-Key`` that ends in ``/content`` to the status's route.

    It may be meant if its slash is encoded, or if the API key can read only statuses.
    """

    def matches(self, scope: Scope) -> tuple[Match, Scope]:
        match, values = super().matches(scope)
        if match is not Match.FULL:
            return match, values
        is_encoded = scope.get("raw_path", b"").lower().endswith(b"%2fcontent")
        return (Match.NONE, {}) if is_encoded or _reads_only_statuses(scope) else (match, values)


def _reads_only_statuses(scope: Scope) -> bool:
    with suppress(ProblemError):
        scopes = authenticate(Request(scope)).scopes
        return "read" in scopes and "content" not in scopes
    return False


router = APIRouter(prefix="/v1/notifications", tags=["notifications"], route_class=_ContentRoute)


@router.get(
    "/{id:notification_id}/content",
    dependencies=[ArchiveSlot],
    responses=documented(LOOKUP_PROBLEMS),
)
def get_content(
    id: NotificationId,
    key: Annotated[ApiKey, key_with("content")],
    services: ServicesDep,
    response: Response,
) -> NotificationContent:
    """Returns the content of a sent message, if its channel keeps that. The read is audit-logged.

    Links to the person's preferences are hidden. Without content, the problem's `detail` says why.
    """
    story = own_story(services, key, id)
    sent = sent_content(story, services.stores)
    if sent.content is None:
        raise ProblemError("not-found", f"There is no content: {sent.missing}")
    services.stores.dead_letters.store_reveal(f"API key {key.name}", f"content of {story.id}", 1)
    response.headers["Cache-Control"] = "no-store"
    channel = story.details.channel or ""
    return NotificationContent(id=story.id, channel=channel, **shown_content(sent.content))
