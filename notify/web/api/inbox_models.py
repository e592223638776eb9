"""The JSON of the inbox's routes. The docstrings here are those of the OpenAPI document."""

from datetime import datetime
from typing import Annotated, Any, Self

from fastapi import Query
from pydantic import BeforeValidator, ConfigDict, Field, StrictBool, model_validator

from notify.core.workflows.inbox import DEFAULT_PAGE_SIZE, MAX_PAGE_SIZE
from notify.web.api.inputs import TenantId, as_list, integer_as_text
from notify.web.api.models import _Answer, _at_most, _Request

_Ids = Annotated[
    list[Annotated[str, BeforeValidator(integer_as_text)]],
    Field(max_length=MAX_PAGE_SIZE),
    BeforeValidator(as_list),
    _at_most(MAX_PAGE_SIZE, "ids"),
]


WithGeneral = Annotated[
    bool, Query(description="With `tenant`: the inbox also has the items without a tenant.")
]


class InboxQuery(_Request):
    cursor: str | None = None
    """The value of `next` from the previous page."""
    limit: int = Field(default=DEFAULT_PAGE_SIZE, ge=0, le=MAX_PAGE_SIZE)
    """With 0, the response has only the unread count."""
    unread: bool = False
    """Lists only unread items."""
    archived: bool = False
    """Lists the archived items, which are otherwise left out."""


class KeyedInboxQuery(InboxQuery):
    tenant: TenantId | None = None
    """Lists and counts only this tenant's items."""
    with_general: WithGeneral = False


class ListedItem(_Answer):
    """A notification in an inbox. Its title and body are plain text, never HTML."""

    model_config = ConfigDict(from_attributes=True)

    id: str
    """The notification's id."""
    at: datetime
    """When it was sent."""
    title: str | None
    body: str
    link: str | None
    """A URL or a path. It never has a scheme that runs a script."""
    data: Any
    category: str | None
    tenant: str | None
    read_at: datetime | None
    archived_at: datetime | None


class InboxListing(_Answer):
    model_config = ConfigDict(from_attributes=True)

    items: list[ListedItem]
    """Newest first."""
    unread: int
    """The number of unread items in the whole inbox."""
    next: str | None
    """The cursor of the next page, or null on the last one."""


class ItemsToArchive(_Request):
    ids: _Ids
    """Ids that the inbox does not have are ignored."""


class ItemsToDelete(_Request):
    ids: _Ids
    """With or without the application's name. Other applications' items are not deleted."""


class ItemsToRead(_Request):
    """Has either `ids` or `all`."""

    ids: _Ids | None = None
    """Ids that the inbox does not have are ignored."""
    all: StrictBool = False
    """Marks every item as read."""

    @model_validator(mode="after")
    def _check(self) -> Self:
        if self.all == (self.ids is not None):
            raise ValueError('must have either "ids" or "all": true')
        return self


class InboxChange(_Answer):
    changed: int
    """The number of items that this request has changed."""
    unread: int
    """The number of unread items that are left."""
