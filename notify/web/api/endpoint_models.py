"""The JSON of endpoints and events. The docstrings are those of the OpenAPI document."""

from datetime import datetime
from typing import Annotated, Any, Literal

from pydantic import BeforeValidator, ConfigDict, Field

from notify.core.directory.endpoints import MAX_PATTERNS
from notify.core.lifecycle.record import State
from notify.web.api.inputs import IsoTimeWithOffset, as_list, empty_as_map, integer_as_text
from notify.web.api.models import LabelsField, Priority, _Answer, _at_most, _Request

_Patterns = Annotated[list[str], BeforeValidator(as_list), _at_most(MAX_PATTERNS, "types")]
_Headers = Annotated[dict[str, str], BeforeValidator(empty_as_map)]
_SuccessCodes = Annotated[list[int], BeforeValidator(as_list), _at_most(2, "statuses")]
_Profile = Literal["discord", "google-chat", "mattermost", "slack", "teams"]


class NewEndpoint(_Request):
    url: str = Field(examples=["https://acme.example/hook"])
    events: _Patterns = Field(default_factory=list, examples=[["invoice.*"]])
    """The event types that the endpoint receives, by default all. `invoice.*` matches every type
    that begins with `invoice.`."""
    secret: str | None = None
    """An existing secret to import: 24 to 64 bytes in base64, with or without the prefix `whsec_`.
    By default, Notify generates one."""
    profile: _Profile | None = None
    """Posts each event to this chat service, instead of sending it signed."""
    id: str | None = None
    """By default, Notify generates one. With an id and a secret of your own, the request is safe
    to repeat."""
    headers: _Headers | None = Field(default=None, examples=[{"Authorization": "Bearer TOKEN"}])
    """Sent with each request. The values are stored encrypted, and never returned."""
    success_codes: _SuccessCodes | None = Field(default=None, examples=[[302]])
    """302, 303 or both, if the endpoint responds so once it has handled an event. Such a response
    then counts as success, like a 2xx. The redirect is not followed."""


class EndpointChanges(_Request):
    """The fields to change. Omitted fields keep their values."""

    url: str | None = None
    events: _Patterns | None = None
    enabled: bool | None = None
    headers: _Headers | None = None
    """Replaces all headers. Without this, a `url` with a new scheme, host or port drops them."""
    success_codes: _SuccessCodes | None = None
    """Replaces them. Without this, a `url` with a new scheme, host or port drops them."""


class Rotation(_Request):
    """For the defaults, send `{}`."""

    secret: str | None = None
    """By default a new one. With your own, the request is safe to repeat."""
    end_old: bool = False
    """Ends the old secret at once. Otherwise it also signs for a day."""


class EndpointSummary(_Answer):
    id: str
    tenant: str
    url: str
    """A chat's URL is its password, so it is masked unless the key has the scope `secrets`."""
    events: list[str]
    profile: str | None
    enabled: bool
    disabled_reason: str | None
    """`disabled` on request, `endpoint_gone` after a 410, `endpoint_failing`, or `url_suppressed`
    while its URL is on the suppression list."""
    disabled_at: datetime | None
    created_at: datetime
    secret: str | None
    """Returned only when the secret is created or rotated."""
    header_names: list[str]
    success_codes: list[int]
    """The redirects that count as success."""


class EndpointList(_Answer):
    endpoints: list[EndpointSummary] = Field(description="All of them, oldest first.")


class EndpointSecret(_Answer):
    secret: str | None
    """Null for a chat's endpoint."""


class DeliveryAttemptSummary(_Answer):
    at: datetime | None
    outcome: Literal["sent", "failed", "unknown"]
    code: int | None
    """The HTTP status, or null without a response."""
    reason: str | None
    response: str | None
    """The start of a failure's body, without secrets and the event's data."""


class DeliverySummary(_Answer):
    id: str
    """The header `webhook-id`."""
    event: str | None
    """The event's id."""
    type: str | None
    state: State
    code: int | None
    """The HTTP status of the latest attempt, or null if that got no response."""
    reason: str | None
    failed_attempts: int
    """Includes those before a resend."""
    created_at: datetime
    changed_at: datetime
    attempts: list[DeliveryAttemptSummary] = Field(description="Oldest first.")
    next_attempt_at: datetime | None
    """When its retry is due."""


class DeliveryPage(_Answer):
    deliveries: list[DeliverySummary] = Field(description="The last sent or resent comes first.")
    next: str | None
    """The `cursor` of the next page, or null on the last one."""


class ResendRequest(_Request):
    """Give one of the two fields."""

    since: IsoTimeWithOffset | None = None
    """Resends what has failed or was missed at this time or later. It needs an offset."""
    delivery: str | None = Field(default=None, min_length=1)
    """Resends only the delivery with this id."""


class ResendResult(_Answer):
    resent: int
    more: bool
    """One request resends at most 1,000 dead letters. If this is true, repeat it."""
    hastened: int
    """How many of the `resent` were waiting for a retry."""


class NewEvent(_Request):
    model_config = ConfigDict(
        json_schema_extra={
            "examples": [{"id": "invoice-7-paid", "type": "invoice.paid", "data": {"invoice": 7}}]
        }
    )

    id: Annotated[str | None, BeforeValidator(integer_as_text)] = None
    """The idempotency key, like a notification's. With its prefix it may have 80 characters."""
    type: str
    data: Annotated[dict[str, Any], BeforeValidator(empty_as_map)] = Field(default_factory=dict)
    """A chat's endpoint gets only `text` from it, if there is one."""
    priority: Priority | None = None
    labels: LabelsField = Field(default_factory=dict)
