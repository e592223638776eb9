"""``/v1/topics``: an application subscribes people to topics.

The docstrings here are those of the OpenAPI document.
"""

from datetime import datetime
from typing import Annotated, Final

from fastapi import APIRouter, Path, Query
from pydantic import Field

from notify.config.api_keys import ApiKey
from notify.core.workflows.broadcasts import MAX_LISTED
from notify.errors import InvalidNotification
from notify.operations.people.topics import MAX_PAGE, Topics
from notify.web.api.access import BODY_PROBLEMS, KeyedRoute, TopicsKey
from notify.web.api.broadcast_models import SubscriberChanges
from notify.web.api.inputs import TopicName
from notify.web.api.models import _Answer, _Request
from notify.web.api.person_paths import PersonId
from notify.web.api.problems import documented
from notify.web.services import Services, ServicesDep

router = APIRouter(prefix="/v1", tags=["topics"], route_class=KeyedRoute)

_Topic = Annotated[TopicName, Path(description="All applications share it.", examples=["doc:7"])]
_PROBLEMS: Final = documented(["ledger-unavailable"])


class _SubscriptionQuery(_Request):
    limit: int = Field(default=100, ge=1, le=MAX_PAGE)


class SubscriberQuery(_SubscriptionQuery):
    cursor: str | None = Field(default=None, pattern=r"^[0-9a-f]{32}$")
    """The previous page's `next`."""


class TopicQuery(_SubscriptionQuery):
    cursor: TopicName | None = None
    """The previous page's `next`."""


class ChangedSubscribers(_Answer):
    added: int
    """How many were not subscribed before."""
    removed: int


class Subscriber(_Answer):
    id: str
    since: datetime


class SubscriberPage(_Answer):
    subscribers: list[Subscriber]
    """In a fixed order that has no meaning."""
    total: int
    next: str | None
    """The `cursor` of the next page, or null on the last one."""


class FollowedTopic(_Answer):
    topic: str
    since: datetime


class TopicPage(_Answer):
    topics: list[FollowedTopic]
    """In the order of their names."""
    next: str | None
    """The `cursor` of the next page, or null on the last one."""


def _topics(key: ApiKey, services: Services) -> Topics:
    dry_run = key.test or key.isolated
    return Topics(services.settings, by=f"api:{key.name}", stores=services.stores, dry_run=dry_run)


@router.post(
    "/topics/{topic}/subscribers",
    response_description="The changes are stored.",
    responses=documented([*BODY_PROBLEMS, "ledger-unavailable"]),
)
def change_subscribers(
    topic: _Topic, request: SubscriberChanges, key: TopicsKey, services: ServicesDep
) -> ChangedSubscribers:
    """Subscribes and unsubscribes people, who need not be stored. It is safe to repeat.

    When a person unsubscribes, waiting messages that came only through this topic are dropped.
    """
    if len(request.add) + len(request.remove) > MAX_LISTED:
        raise InvalidNotification("remove", f"add and remove may have {MAX_LISTED} ids together")
    return ChangedSubscribers(**_topics(key, services).change(topic, **dict(request))._asdict())


@router.get("/topics/{topic}/subscribers", response_description="One page.", responses=_PROBLEMS)
def list_subscribers(
    topic: _Topic,
    query: Annotated[SubscriberQuery, Query()],
    key: TopicsKey,
    services: ServicesDep,
) -> SubscriberPage:
    """Lists a topic's subscribers. A topic that nobody follows has an empty list."""
    topics = _topics(key, services)
    page = topics.subscribers(topic, **dict(query))
    found = [Subscriber(id=each.id, since=each.since) for each in page.subscriptions]
    return SubscriberPage(subscribers=found, total=topics.count(topic), next=page.next)


@router.delete(
    "/topics/{topic}",
    status_code=204,
    response_description="The topic has no subscribers.",
    responses=_PROBLEMS,
)
def delete_topic(topic: _Topic, key: TopicsKey, services: ServicesDep) -> None:
    """Removes all subscriptions. For a very large topic this takes a while: after a timeout, repeat
    the request."""
    _topics(key, services).delete(topic)


@router.get("/people/{id}/topics", response_description="One page.", responses=_PROBLEMS)
def list_topics_of_person(
    id: PersonId, query: Annotated[TopicQuery, Query()], key: TopicsKey, services: ServicesDep
) -> TopicPage:
    """Lists the topics that a person follows."""
    page = _topics(key, services).of_person(id, **dict(query))
    found = [FollowedTopic(topic=each.topic, since=each.since) for each in page.subscriptions]
    return TopicPage(topics=found, next=page.next)
