"""Describes the request that a callback receives, for the OpenAPI document."""

from datetime import datetime
from typing import Annotated, Literal

from fastapi import APIRouter, Header, Response
from pydantic import BaseModel, ConfigDict, Field

from notify.core.lifecycle.record import State
from notify.core.workflows.sequences import AcknowledgedBy

router = APIRouter(tags=["callbacks"])

_Id = Annotated[str, Header(description="The same for every retry of an event.")]
_Timestamp = Annotated[int, Header(description="Seconds since 1970.")]
_Signature = Annotated[str, Header(description="As defined by Standard Webhooks.")]
_ACKNOWLEDGED = "Any 2xx status acknowledges the event, and 410 disables the callback."


class NotificationChange(BaseModel):
    """The new state of a notification. It has no recipient and no content."""

    model_config = ConfigDict(use_attribute_docstrings=True)

    id: str = Field(examples=["shop:order-7"])
    state: State
    sequence: int
    """Increases with every change. Ignore an event unless this is the highest for its `id`."""
    at: datetime
    channel: str
    provider: str | None
    reason: str | None
    """Why the notification did not arrive."""
    code: str | None
    """The provider's error code."""
    generation: int
    """Increases when an operator replays the notification, and with a second try."""
    labels: dict[str, str]
    second_try: bool = False
    """Only present with `undelivered`, if a second try through another provider may follow."""


class CallbackBody(BaseModel):
    """An event in the format of Standard Webhooks."""

    type: str = Field(pattern=r"^notification\.[a-z]+$", examples=["notification.delivered"])
    timestamp: datetime
    data: NotificationChange


@router.post(
    "notification-changed",
    response_class=Response,
    response_description=_ACKNOWLEDGED,
)
def notification_changed(
    body: CallbackBody,
    webhook_id: _Id,
    webhook_timestamp: _Timestamp,
    webhook_signature: _Signature,
) -> None:
    """Posted to the application's URL in `callbacks.toml`. Events may repeat, in any order."""


class ResultChange(BaseModel):
    """A run has reached or missed its person. The event does not name the person."""

    model_config = ConfigDict(use_attribute_docstrings=True)

    id: str = Field(examples=["shop:order-7"])
    state: Literal["reached", "missed"]
    """The same as `result`."""
    sequence: Literal[0]
    """The run's own state has not changed."""
    result: Literal["reached", "missed"]
    result_cause: str | None
    """Why the person was missed."""
    result_sequence: int = Field(json_schema_extra={"format": "int64"})
    """A late receipt or a replay can change a result. Keep the highest for each `id`."""
    at: datetime
    channel: str
    reason: str | None
    """The same as `result_cause`."""
    generation: int
    labels: dict[str, str]


class ResultChangeBody(BaseModel):
    """An event in the format of Standard Webhooks."""

    type: Literal["run.reached", "run.missed"]
    timestamp: datetime
    data: ResultChange


@router.post("run-result", response_class=Response, response_description=_ACKNOWLEDGED)
def run_result(
    body: ResultChangeBody,
    webhook_id: _Id,
    webhook_timestamp: _Timestamp,
    webhook_signature: _Signature,
) -> None:
    """Posted to the application that sent the run, if its `events` has `reached` or `missed`."""


class OptOut(BaseModel):
    """The recipient of a notification has opted out. The event has no recipient."""

    model_config = ConfigDict(use_attribute_docstrings=True)

    id: str = Field(examples=["shop:order-7"])
    """The notification that the recipient has reacted to. For a STOP, the last SMS before it."""
    state: Literal["opted_out"]
    sequence: Literal[0]
    """The notification's own state has not changed."""
    at: datetime
    channel: str
    provider: str | None
    reason: Literal["unsubscribe", "complaint", "stop"]
    """`complaint` includes events whose meaning is unclear."""
    generation: int
    labels: dict[str, str]


class OptOutBody(BaseModel):
    """An event in the format of Standard Webhooks."""

    type: Literal["recipient.opted_out"]
    timestamp: datetime
    data: OptOut


@router.post(
    "recipient-opted-out",
    response_class=Response,
    response_description=_ACKNOWLEDGED,
)
def recipient_opted_out(
    body: OptOutBody,
    webhook_id: _Id,
    webhook_timestamp: _Timestamp,
    webhook_signature: _Signature,
) -> None:
    """Posted to the application that sent the notification, if its `events` has `opted_out`."""


class Click(BaseModel):
    """A link in an email was clicked for the first time. The event does not name the link."""

    model_config = ConfigDict(use_attribute_docstrings=True)

    id: str = Field(examples=["shop:order-7"])
    state: Literal["clicked"]
    sequence: Literal[0]
    """The notification's own state has not changed."""
    at: datetime
    channel: str
    provider: str | None
    reason: str | None
    """Always null."""
    generation: int
    labels: dict[str, str]


class ClickBody(BaseModel):
    """An event in the format of Standard Webhooks."""

    type: Literal["notification.clicked"]
    timestamp: datetime
    data: Click


@router.post("notification-clicked", response_class=Response, response_description=_ACKNOWLEDGED)
def notification_clicked(
    body: ClickBody,
    webhook_id: _Id,
    webhook_timestamp: _Timestamp,
    webhook_signature: _Signature,
) -> None:
    """Posted to the application that sent the email, if its `events` has `clicked`."""


class DisabledEndpoint(BaseModel):
    """Notify has disabled a tenant's endpoint."""

    model_config = ConfigDict(use_attribute_docstrings=True)

    id: str
    """The delivery whose failure caused the endpoint to be disabled."""
    state: Literal["endpoint_disabled"]
    sequence: Literal[0]
    at: datetime
    channel: str
    reason: Literal["endpoint_gone", "endpoint_failing"]
    tenant: str
    endpoint: str


class DisabledEndpointBody(BaseModel):
    """An event in the format of Standard Webhooks."""

    type: Literal["endpoint.disabled"]
    timestamp: datetime
    data: DisabledEndpoint


@router.post("endpoint-disabled", response_class=Response, response_description=_ACKNOWLEDGED)
def endpoint_disabled(
    body: DisabledEndpointBody,
    webhook_id: _Id,
    webhook_timestamp: _Timestamp,
    webhook_signature: _Signature,
) -> None:
    """Posted to the application that sent the event, whatever its callback's `events` are."""


class FailingAccount(BaseModel):
    """A tenant's account at a provider was denied, or has failed three times in a row."""

    model_config = ConfigDict(use_attribute_docstrings=True)

    id: str
    """The message whose failure has shown it."""
    state: Literal["account_failing"]
    sequence: Literal[0]
    at: datetime
    channel: str
    provider: str
    reason: str = Field(examples=["provider_denied"])
    tenant: str


class FailingAccountBody(BaseModel):
    """An event in the format of Standard Webhooks."""

    type: Literal["account.failing"]
    timestamp: datetime
    data: FailingAccount


@router.post("account-failing", response_class=Response, response_description=_ACKNOWLEDGED)
def account_failing(
    body: FailingAccountBody,
    webhook_id: _Id,
    webhook_timestamp: _Timestamp,
    webhook_signature: _Signature,
) -> None:
    """Posted once to the message's callback, whatever that callback's `events` are."""


class _SequenceEvent(BaseModel):
    model_config = ConfigDict(use_attribute_docstrings=True)

    id: str = Field(examples=["shop:visit-7"])
    """The sequence's id."""
    sequence: Literal[0]
    """A sequence has at most one event of each kind. If it has both, the decline is the later."""
    at: datetime
    channel: str
    """Always `person`."""
    reason: str | None
    """Always null."""
    sequence_name: str = Field(examples=["visit"])
    started_at: datetime
    how: AcknowledgedBy
    by: str | None
    """The API key or the user. Null for a link or a reply."""
    step: str | None
    """For a link or a reply, the name of the step that was answered."""
    role: str | None
    """The role of that step's recipient. Null for the first person, and for a topic."""
    labels: dict[str, str]
    """The request's labels. Empty if no step has a record any more."""


class AcknowledgedEvent(_SequenceEvent):
    """Somebody has acknowledged a sequence. The event has no recipient."""

    state: Literal["acknowledged"]


class DeclinedEvent(_SequenceEvent):
    """The first person has declined a sequence by a reply, which has cancelled it."""

    state: Literal["declined"]


class DeclinedEventBody(BaseModel):
    """An event in the format of Standard Webhooks."""

    type: Literal["sequence.declined"]
    timestamp: datetime
    data: DeclinedEvent


@router.post("sequence-declined", response_class=Response, response_description=_ACKNOWLEDGED)
def sequence_declined(
    body: DeclinedEventBody,
    webhook_id: _Id,
    webhook_timestamp: _Timestamp,
    webhook_signature: _Signature,
) -> None:
    """Posted to the application that started the sequence, if its `events` has `declined`."""


class AcknowledgedEventBody(BaseModel):
    """An event in the format of Standard Webhooks."""

    type: Literal["sequence.acknowledged"]
    timestamp: datetime
    data: AcknowledgedEvent


@router.post("sequence-acknowledged", response_class=Response, response_description=_ACKNOWLEDGED)
def sequence_acknowledged(
    body: AcknowledgedEventBody,
    webhook_id: _Id,
    webhook_timestamp: _Timestamp,
    webhook_signature: _Signature,
) -> None:
    """Posted to the application that started the sequence, if its `events` has `acknowledged`."""


class SmsReply(BaseModel):
    """An SMS that a provider has received. Unlike other events, it has a number and content."""

    model_config = ConfigDict(use_attribute_docstrings=True)

    id: str
    """The event's own id, which is the same for every repeat of the reply."""
    state: Literal["received"]
    sequence: Literal[0]
    at: datetime
    """The provider's time, or else that of the arrival at Notify."""
    channel: str
    provider: str
    reason: str | None
    """Always null."""
    sender: str = Field(examples=["+491701234567"])
    text: str
    partial: bool
    """Whether the text is only a part of a long SMS."""
    keyword: Literal["stop", "start"] | None
    """Set if Notify has taken the reply as an opt-out or an opt-in."""
    in_reply_to: str | None
    """The id of the latest SMS to the number through this provider or account, if it named this
    callback. An undelivered SMS does not count."""
    labels: dict[str, str]
    """The labels of the SMS `in_reply_to`."""
    to: str | None = None
    """The number, short code or RCS agent that was written to, if the provider names it."""
    has_media: bool = False
    """Whether the reply had pictures or other attachments, which are not passed on."""
    part_reference: str | None = None
    """What the parts of one long SMS from this sender share, if they are posted separately."""
    part_number: int | None = None
    """The position of this part, from 1."""
    part_count: int | None = None
    """The number of parts."""
    button_payload: str | None = None
    """Set if the person tapped a button or a list item, whose label is the text: the value that
    the sender gave it, which may be empty."""
    tenant: str | None = None
    """Set if the reply came to a tenant's own account."""


class SmsReplyBody(BaseModel):
    """An event in the format of Standard Webhooks."""

    type: Literal["sms.received", "whatsapp.received"]
    timestamp: datetime
    data: SmsReply


@router.post("sms-received", response_class=Response, response_description=_ACKNOWLEDGED)
def sms_received(
    body: SmsReplyBody,
    webhook_id: _Id,
    webhook_timestamp: _Timestamp,
    webhook_signature: _Signature,
) -> None:
    """Posted to a provider's `replies_callback`, whatever that callback's `events` are."""
