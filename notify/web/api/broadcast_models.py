"""The JSON of broadcasts and subscriptions. The docstrings are those of the OpenAPI document."""

from datetime import datetime
from typing import Annotated

from pydantic import BeforeValidator, ConfigDict, Field

from notify.core.lifecycle.record import State
from notify.core.workflows.broadcasts import MAX_LISTED, MAX_TOPICS
from notify.web.api.inputs import IsoTime, TenantId, as_list, integer_as_text
from notify.web.api.models import (
    FamilyStatus,
    Headers,
    LabelsField,
    Priority,
    RunChannels,
    Variables,
    _Answer,
    _at_most,
    _Request,
)

_PeopleIds = Annotated[
    list[Annotated[str, BeforeValidator(integer_as_text)]],
    Field(max_length=MAX_LISTED),
    BeforeValidator(as_list),
    _at_most(MAX_LISTED, "ids"),
]
_TopicNames = Annotated[
    list[str],
    Field(max_length=MAX_TOPICS),
    BeforeValidator(as_list),
    _at_most(MAX_TOPICS, "topics"),
]


class SubscriberChanges(_Request):
    """People's ids, up to 1,000 in all."""

    add: _PeopleIds = Field(default_factory=list, examples=[["u42", "u43"]])
    remove: _PeopleIds = Field(default_factory=list)


class NewBroadcast(_Request):
    """One workflow for many people, which needs `topics` or `people`.

    The fields after `exclude` are those of a run in `NewNotification`.
    """

    model_config = ConfigDict(
        json_schema_extra={
            "examples": [
                {
                    "id": "order-7-shipped",
                    "template": "shipped",
                    "variables": {"order": 7},
                    "topics": ["order:7"],
                    "exclude": ["u42"],
                }
            ]
        }
    )

    id: Annotated[str | None, BeforeValidator(integer_as_text)] = None
    """The idempotency key, like a notification's. With its prefix it may have 80 characters."""
    template: str
    """The name of a workflow."""
    variables: Variables = Field(default_factory=dict)
    topics: _TopicNames = Field(default_factory=list)
    """Each person who follows one of these topics when the broadcast is due gets one run."""
    people: _PeopleIds = Field(default_factory=list)
    """The ids of further people."""
    exclude: _PeopleIds = Field(default_factory=list)
    """The ids of people who get nothing, even if they are in `people`."""
    priority: Priority | None = None
    """A broadcast to more than 500 people uses the `bulk` queues, regardless of its priority."""
    tenant: TenantId | None = None
    channels: RunChannels | None = None
    language: str | None = None
    """Replaces each person's own language."""
    sender: str | None = None
    reply_to: str | None = None
    headers: Headers = Field(default_factory=dict)
    collapse_key: str | None = None
    labels: LabelsField = Field(default_factory=dict)
    expires_at: IsoTime | None = None
    send_at: IsoTime | None = None
    zone: str | None = Field(default=None, examples=["Europe/Berlin", "person"])
    """The zone of `send_at`. `person` stands for each person's own; the audience is then fixed
    when the time first comes anywhere, up to 26 hours earlier."""
    callback: str | None = None


class BroadcastSummary(FamilyStatus):
    """The progress of a broadcast, and what has become of its runs."""

    id: str
    state: State
    """`sending` until all its runs are published, and then `routed`."""
    explanation: str
    """A human-readable explanation of the state."""
    template: str | None
    tenant: str | None
    send_at: datetime | None
    """Set while it is scheduled."""
    audience: int | None
    """The subscriptions and listed people when it began. Somebody in two topics counts twice."""
    published: int
    """How many runs it has published, one for each person."""
    excluded: int
    not_started: int | None = None
    """The people without a run, because it is still sending or has stopped early. Like `audience`
    it is an upper bound, and null until a worker has begun. It is 0 once all runs are published."""
    runs: dict[str, int] = Field(examples=[{"routed": 198, "skipped": 1}])
    """The runs that have a record, by state."""
    messages: dict[str, dict[str, int]] = Field(examples=[{"email": {"sent": 198}}])
    """The same for their messages, by channel, including those of their digests."""
    digests: dict[str, int] = Field(default_factory=dict)
    """The digests that have one of its runs as an item, by state."""


class MissedQuery(_Request):
    limit: int = Field(default=50, ge=1, le=250)
    cursor: str | None = Field(default=None, pattern=r"^[0-9]{1,18}$")
    """The previous page's `next`."""


class MissedRun(_Answer):
    """A run that has not reached its person."""

    id: str
    person: str | None
    """The person's id, or null if the directory lacks it."""
    result_cause: str | None = Field(examples=["no_address"])
    explanation: str
    """A human-readable explanation of the cause."""


class MissedPage(_Answer):
    runs: list[MissedRun]
    next: str | None
    """The `cursor` of the next page, or null on the last one."""
