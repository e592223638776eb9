"""The JSON of requests and answers. The docstrings here are those of the OpenAPI document."""

from datetime import datetime
from enum import StrEnum
from typing import TYPE_CHECKING, Annotated, Any, Final, Self

from pydantic import BaseModel, BeforeValidator, ConfigDict, Field, SkipValidation, model_validator

from notify.core.channels import ADDRESS_CHANNELS, CHANNELS, PREFERENCE_CHANNELS
from notify.core.directory.suppression_causes import SuppressionScope
from notify.core.fields.attachments import MAX_ATTACHMENTS
from notify.core.fields.email_fields import MAX_COPIES, MAX_HEADERS
from notify.core.fields.provider_templates import MAX_PROVIDER_VARIABLES
from notify.core.labels import InternalLabels
from notify.core.lifecycle.receipts import ReceiptState
from notify.core.lifecycle.record import Result, State
from notify.core.notification import MAX_LABELS
from notify.web.api.inputs import (
    IsoTime,
    RecipientText,
    TenantId,
    TimeOrDate,
    as_list,
    empty_as_map,
    integer_as_text,
    number_as_text,
)

MAX_BATCH: Final = 500
_MAX_FIELDS: Final = 100


def _at_most(limit: int, what: str) -> BeforeValidator:
    """Refuses a long object or array before pydantic builds an error for each of its items."""

    def check(items: Any) -> Any:
        if isinstance(items, dict | list) and len(items) > limit:
            raise ValueError(f"must have at most {limit} {what}")
        return items

    return BeforeValidator(check)


def _null_as_empty(headers: Any) -> Any:
    """A mail library returns null for a header that an email lacks, such as ``References``."""
    if not isinstance(headers, dict):
        return headers
    return {name: "" if value is None else value for name, value in headers.items()}


_Texts = Annotated[
    dict[str, Annotated[str, BeforeValidator(number_as_text)]], BeforeValidator(empty_as_map)
]
LabelsField = Annotated[_Texts, _at_most(MAX_LABELS, "labels")]
Headers = Annotated[_Texts, BeforeValidator(_null_as_empty), _at_most(MAX_HEADERS, "headers")]
CopyList = Annotated[list[str], BeforeValidator(as_list), _at_most(MAX_COPIES, "addresses")]
ProviderVariables = Annotated[
    dict[str, Any] | list[Any],
    BeforeValidator(empty_as_map),
    _at_most(MAX_PROVIDER_VARIABLES, "values"),
]
Variables = Annotated[dict[str, Any], BeforeValidator(empty_as_map)]


# An enum, so that the OpenAPI document has one named schema. Type checkers cannot evaluate it.
if TYPE_CHECKING:
    Channel = StrEnum
else:
    Channel = StrEnum("Channel", {name.upper(): name for name in CHANNELS})


def _check_spelling(name: Any) -> Any:
    """Replaces the error of ``Channel``, which would offer ``person`` as a channel of a run."""
    if name not in CHANNELS:
        raise ValueError(f"must be one of {', '.join(sorted(PREFERENCE_CHANNELS))}")
    return name


RunChannels = Annotated[
    list[Annotated[Channel, BeforeValidator(_check_spelling)]],
    Field(min_length=1),
    BeforeValidator(as_list),
    _at_most(_MAX_FIELDS, "channels"),
]


class Priority(StrEnum):
    URGENT = "urgent"
    NORMAL = "normal"
    BULK = "bulk"


class _Answer(BaseModel):
    model_config = ConfigDict(use_attribute_docstrings=True, use_enum_values=True)


class _Request(_Answer):
    model_config = ConfigDict(extra="forbid")

    @model_validator(mode="before")
    @classmethod
    def _few_fields(cls, fields: Any) -> Any:
        """pydantic would build an error for each unknown field, at a kilobyte apiece."""
        if isinstance(fields, dict) and len(fields) > _MAX_FIELDS:
            raise ValueError(f"has more than {_MAX_FIELDS} fields")
        return fields


# Errors


class FieldError(_Answer):
    """What is wrong with one field or parameter."""

    pointer: str | None = Field(default=None, examples=["#/recipient"])
    """A JSON Pointer into the body, or into the item of a batch."""
    parameter: str | None = None
    detail: str


class Problem(_Answer):
    """An error, as in RFC 9457."""

    type: str = Field(examples=["/problems/invalid"])
    """A stable identifier for programs; also the path of a page that explains it."""
    title: str
    status: int
    detail: str
    """A human-readable explanation of what happened and what to do."""
    retryable: bool
    """Whether the same request can succeed later. With the same id, repeating it is always safe."""
    id: str | None = None
    """The notification's id. If the request gave none, retry with this one."""
    errors: list[FieldError] | None = None


# Sending


class NewAttachment(_Request):
    """A file to attach to an email."""

    filename: str = Field(examples=["invoice.pdf"])
    content: str
    """The file's bytes in base64."""
    type: str | None = Field(default=None, examples=["application/pdf"])
    """The media type, with or without parameters. By default it follows from `filename`."""
    inline: bool = False
    """For an image that `html` shows as `cid:FILENAME`."""


def _no_paths(attachments: Any) -> Any:
    items = attachments if isinstance(attachments, list) else ()
    if any(isinstance(each, dict) and "folder" in each for each in items):
        raise ValueError("cannot name files on the server; give each a filename and content")
    return as_list(attachments)


Attachments = Annotated[
    list[NewAttachment], BeforeValidator(_no_paths), _at_most(MAX_ATTACHMENTS, "attachments")
]


class NewNotification(_Request):
    """One message for one recipient, with content of its own or from a template."""

    model_config = ConfigDict(
        json_schema_extra={
            "examples": [
                {"id": "order-7", "channel": "sms", "recipient": "+491701234567", "body": "Hello"}
            ]
        }
    )

    channel: Channel
    recipient: RecipientText
    """A phone number, email address, URL, device such as `android:TOKEN`, or a person's id."""
    id: Annotated[str | None, BeforeValidator(integer_as_text)] = None
    """The idempotency key: letters, digits, `_`, `:` and `-`. It is prefixed with the
    application's name if necessary: `order-7` becomes `shop:order-7`. The prefix counts towards the
    128 characters."""
    priority: Priority | None = None
    """By default `normal`; for a key that may not use that, the first of its priorities."""
    subject: str | None = None
    """Required for an email. For push, it is the title."""
    body: str | None = None
    """Plain text. By default, a whole notification may have 16 KB for SMS, 1 MB for email and
    256 KB for webhooks."""
    html: str | None = None
    """For an email, in addition to `body` or instead of it."""
    link: str | None = Field(default=None, examples=["https://example.com/orders/7"])
    """For push and the inbox: the URL or path that opens when the person selects it."""
    data: Any = None
    """The JSON that a webhook posts, or a JSON object for the app that receives a push
    notification. A push notification's content may have about 3,900 bytes in all."""
    collapse_key: str | None = None
    """For push, and a run's push: the notification replaces an earlier one with the same key."""
    template: str | None = None
    """The name of a template, instead of `subject`, `body`, `html`, `link` and `data`."""
    variables: Variables = Field(default_factory=dict)
    """The template's values."""
    language: str | None = Field(default=None, examples=["de", "pt-BR"])
    """The recipient's language. The template's nearest translation is used, or its own text."""
    to: Annotated[dict[str, Any], BeforeValidator(empty_as_map)] = Field(
        default_factory=dict,
        examples=[{"email": "bo@example.com", "language": "de"}],
        description=f"For the channel `person`: `{'`, `'.join(ADDRESS_CHANNELS)}`, `push` (a list),"
        " `language`, `zone` or\n`quiet`, which replace the person's stored ones for this"
        " notification. Needs the scope\n`people`.",
    )
    tenant: TenantId | None = Field(default=None, examples=["acme"])
    """For the channel `person`: a stored tenant, which gives the run its branding, its sender and
    its default preferences. For `inbox`: the stored tenant whose inbox shows the item. For `sms`,
    `whatsapp` and `email`: the stored tenant whose account sends it, if it has one, and in whose
    usage it counts. It gives such a message no sender, branding or preferences."""
    channels: RunChannels | None = Field(default=None, examples=[["email", "inbox"]])
    """For the channel `person`: the run uses only those of its workflow's channels that are listed
    here. That includes `always`."""
    provider_template: Annotated[str | None, BeforeValidator(integer_as_text)] = None
    """For SMS and WhatsApp: a template that is stored at the provider, by its id there or by a name
    from the provider's configuration. `body` is then optional, and SMS providers that lack the
    template send it."""
    provider_variables: ProviderVariables = Field(default_factory=dict, examples=[{"code": "0552"}])
    """Up to 50 strings or integers for that template, by name or as a list."""
    provider_language: str | None = Field(default=None, examples=["en_US"])
    """That template's language, if the provider needs one."""
    unsubscribe: str | None = None
    """An email's https link for unsubscribing. Such an email cannot have copies."""
    recipient_name: str | None = None
    """The display name of an email's recipient."""
    sender: str | None = Field(default=None, examples=["Shop <shop@example.com>"])
    """An email's From address. Both the key and the configuration must allow it. Otherwise it is
    refused, or ignored with its display name if it is a provider's own address."""
    reply_to: str | None = Field(default=None, examples=["Support <help@example.com>"])
    cc: CopyList = Field(default_factory=list)
    """Addresses that get a copy, each with or without a display name. `cc` and `bcc` may have 49
    together. A suppressed or refused copy is left out."""
    bcc: CopyList = Field(default_factory=list)
    """Like `cc`, but hidden from the other readers."""
    headers: Headers = Field(default_factory=dict, examples=[{"X-Order": "7"}])
    """Up to 20 headers of an email, such as `In-Reply-To`, `References` or `X-Order`."""
    attachments: Attachments = Field(default_factory=list)
    """Up to 20 files, by default with 2 MiB together before encoding. With `send_at`, they count
    towards the email's 1 MB."""
    labels: LabelsField = Field(default_factory=dict)
    """Up to 20 names with values, for filtering. They should contain no personal data."""
    expires_at: IsoTime | None = None
    """It is never sent after this time, which needs an offset."""
    send_at: IsoTime | None = None
    """When to send it: with an offset, or as a local time of `zone`."""
    zone: str | None = Field(default=None, examples=["Europe/Berlin", "person"])
    """A time zone. For a run, `person` stands for the zone that the person has when it is due."""
    callback: str | None = None
    """The key's callback, which is the default, or the one that is named like the application."""


class AcceptedNotification(_Answer):
    """The notification is safely stored."""

    id: str = Field(examples=["shop:order-7"])
    state: State
    """`queued` or `scheduled`. A duplicate gets the notification's current state, such as
    `delivered` or `cancelled`."""
    duplicate: bool
    """Whether it was accepted before. It is delivered once."""


class NewBatch(_Request):
    """Notifications that are accepted or refused one by one."""

    notifications: list[SkipValidation[NewNotification]] = Field(min_length=1, max_length=MAX_BATCH)


class BatchItem(_Answer):
    """The result for one notification: a `state`, or a `problem`."""

    id: str | None = None
    state: State | None = None
    duplicate: bool = False
    problem: Problem | None = None


class BatchAnswer(_Answer):
    accepted: int
    refused: int
    results: list[BatchItem]
    """In the order of the request."""


# Tracking


class NotificationSummary(_Answer):
    """The status of a notification. Fields that are not known are null."""

    id: str
    state: State
    """`sent` means that a provider has accepted it; only a receipt makes it `delivered`."""
    result: Result | None = None
    """For a run: whether it has reached the person. A list can lag by a few seconds."""
    result_cause: str | None = Field(default=None, examples=["no_address"])
    """Why the run has not reached the person: a `reason`, or `no_address`, `blocked`, `undelivered`
    or `not_confirmed`. Later versions may add causes."""
    channel: str | None = None
    priority: str | None = None
    recipient: str | None = None
    """Masked."""
    template: str | None = None
    labels: dict[str, str] | None = None
    provider: str | None = None
    provider_id: str | None = None
    reason: str | None = Field(default=None, examples=["recipient_refused"])
    """Why it did not arrive, from a fixed set of reasons."""
    code: str | None = None
    """The provider's error code."""
    generation: int = 1
    """Increases when an operator replays it, and with a second try."""
    second_try: bool = False
    """Whether it was undelivered, and its second try through another provider has no result yet."""
    created_at: datetime | None = None
    sent_at: datetime | None = None
    clicked_at: datetime | None = None
    """When a link in the email was first clicked, if its provider has `report_clicks`."""
    changed_at: datetime | None = None
    send_at: datetime | None = None
    """Set while the notification is scheduled."""
    run: str | None = None
    """The id of the run that has produced this message."""
    tenant: str | None = None

    @model_validator(mode="after")
    def _take_from_labels(self) -> Self:
        self.tenant = InternalLabels(self.labels).tenant
        return self


class AttemptSummary(_Answer):
    """One attempt to send the notification through a provider."""

    at: datetime | None = None
    provider: str | None = None
    outcome: str | None = None
    reason: str | None = None
    code: str | None = None
    ms: int | None = None
    """How long a failed attempt took."""


class ReceiptSummary(_Answer):
    """What the provider has reported about the delivery."""

    state: ReceiptState
    at: datetime
    code: str
    detail: str


class CopySummary(_Answer):
    """What became of one copy of an email."""

    kind: str = Field(examples=["cc", "bcc"])
    recipient: str
    """Masked."""
    state: str = Field(examples=["sent", "left_out", "delivered", "undelivered"])
    """`left_out` if the address was suppressed or refused, and `separate` if the copy is sent as
    a notification of its own. Otherwise a notification's state."""
    reason: str | None = None
    code: str | None = None
    id: str | None = None
    """The id of that separate notification."""


class RunEventSummary(_Answer):
    """One line of a run's timeline."""

    at: datetime | None = None
    kind: str = Field(examples=["started", "message", "held", "passed", "digest", "item", "note"])
    """Later versions may add kinds."""
    text: str = Field(examples=["held for quiet hours until 07:00 Europe/Berlin"])
    """A human-readable description of the event, or of the message's outcome."""
    id: str | None = None
    """The message, digest or item that it is about, which can be looked up like any other id."""
    channel: str | None = None
    state: State | None = None
    """A message's state, once a worker has recorded it."""
    until: datetime | None = None
    """The end of the run's or a message's wait."""
    reason: str | None = None
    """Why the message or digest was not sent, or did not arrive."""
    dead_letter: int | None = None
    """The number of its dead letter, which an operator can replay."""
    step: int | None = None
    """The index of the workflow's step, from 0, or -1 for `always`."""
    cause: str | None = Field(default=None, examples=["no_address", "not_delivered", "quiet_hours"])
    """Why a channel was skipped, a step ended or the run waited. More causes may be added."""


class WaitSummary(_Answer):
    """What a notification waits for."""

    reason: str = Field(examples=["retry", "quiet_hours", "digest", "step", "send_at"])
    """Later versions may add reasons."""
    text: str = Field(examples=["held for quiet hours until 07:00 Europe/Berlin"])
    until: datetime | None = None
    """When the wait ends. A receipt can end the wait of a step earlier."""


class DescendantSummary(_Answer):
    """A descendant that needs attention."""

    id: str
    """With the reason `conflict`, an unrelated notification has this id."""
    kind: str = Field(examples=["run", "digest", "message", "delivery"])
    state: State
    reason: str | None = None


class FamilyStatus(_Answer):
    kind: str | None = None
    """`plain`, `run`, `message`, `digest`, `broadcast`, `event` or `delivery`; later versions may
    add kinds. Null if it was sent, and the archive has no record of it."""
    parent: str | None = None
    """The id of the run, digest, broadcast or event that has produced it."""
    descendants: dict[str, int] = Field(default_factory=dict, examples=[{"routed": 2, "sent": 2}])
    """Its runs, digests, messages or deliveries, counted by state. Those without a record are
    `queued`, or `unrecorded` if the archive would not have kept one."""
    results: dict[str, int] = Field(default_factory=dict, examples=[{"reached": 52, "missed": 8}])
    """For a broadcast: its runs, with a count for each result."""
    attention: list[DescendantSummary] = Field(default_factory=list)
    """Up to 20 descendants that have failed, and were not cancelled, dismissed or replayed."""
    needs_attention: bool = False
    """Whether it or a descendant has failed, and nobody has dealt with that. A step's failure does
    not count if another message has reached the person."""


class NotificationStatus(FamilyStatus, NotificationSummary):
    """The status of a notification, with its attempts and receipt."""

    explanation: str
    """A human-readable explanation of the state."""
    attempts: list[AttemptSummary]
    receipt: ReceiptSummary | None = None
    """The receipt that decided the state, or else the latest."""
    copies: list[CopySummary] = Field(default_factory=list)
    """An email's `cc` and `bcc`, from its first outcome on. The notification's own state is that of
    its recipient."""
    timeline: list[RunEventSummary] = Field(default_factory=list)
    """For a run: its messages, waits and skipped channels, oldest first. A digest begins with its
    items, and an item continues with its digest."""
    waiting: WaitSummary | None = None
    """Set in the state `waiting`, and for a `routed` run whose digest or message still waits."""
    digest: str | None = None
    """The id of the digest that has this run as an item."""
    failed: list[str] = Field(default_factory=list)
    """For a run: the ids of its messages, its digest and that digest's messages, if they were not
    delivered or may not have been. A `routed` run can have some."""


class NotificationPage(_Answer):
    notifications: list[NotificationSummary]
    next: str | None
    """The next request's `cursor`, or null on the last page. In a list of changes it is the next
    `changed_after`, and never null."""
    has_unseen: bool | None = None
    """On the first page of a search: whether the channel has queued notifications that it cannot
    see. They may be for any recipient. It is null in other lists."""


class _PageRequest(_Request):
    limit: int = Field(default=50, ge=1, le=250)
    cursor: str | None = None
    """The previous page's `next`."""


class ListQuery(_PageRequest):
    # The names of the labels' parameters are not known beforehand.
    model_config = ConfigDict(extra="ignore")

    state: list[State] = Field(default_factory=list)
    """Repeat the parameter to list notifications in any of several states."""
    result: Result | None = None
    """Lists only the runs with this result."""
    clicked: bool | None = None
    """Lists only the notifications with a `clicked_at`, or only those without."""
    channel: Channel | None = None
    template: str | None = None
    tenant: TenantId | None = None
    label: list[str] = Field(default_factory=list, max_length=MAX_LABELS)
    """`NAME=VALUE`. The parameter `label.NAME` does the same."""
    since: TimeOrDate | None = None
    """Accepted at this time or later. A date alone stands for its start in UTC."""
    until: TimeOrDate | None = None
    """Accepted before this time. A date alone stands for its start in UTC."""
    changed_after: str | None = None
    """Lists in the order of the changes: `0` at first, and then the previous `next`."""


class RecipientSearch(_PageRequest):
    channel: Channel
    recipient: RecipientText = Field(examples=["+49 170 1234567"])


# Templates and suppressions


class TemplateVariable(_Answer):
    type: str = Field(examples=["line", "url", "integer", "date", "list"])
    required: bool
    sample: Any


class TemplateText(_Answer):
    default: str | dict[str, str]
    """The text for a tenant without its own, or one for each language."""
    max_length: int
    placeholders: Annotated[list[str], BeforeValidator(list)]
    """The names that the text may have in braces."""


class TemplateSummary(_Answer):
    name: str
    description: str
    version: str
    """Changes with the template's files."""
    channels: list[Channel]
    variables: dict[str, TemplateVariable]
    languages: list[str] = Field(default_factory=list)
    """The languages into which it is translated."""
    texts: dict[str, TemplateText] = Field(default_factory=dict, validation_alias="named_texts")
    """The texts that a tenant may word itself."""


class TemplateList(_Answer):
    templates: list[TemplateSummary]


class PreviewRequest(_Request):
    channel: Channel
    variables: Variables = Field(default_factory=dict, examples=[{"code": "552104"}])
    language: str | None = Field(default=None, examples=["de", "pt-BR"])
    sample: bool = False
    """Whether the template's samples stand in for omitted variables."""
    person: dict[str, Any] | None = Field(default=None, examples=[{"name": "Ada"}])
    """A person's `name`, `properties`, `language` and `zone`. By default a sample."""
    tenant: dict[str, Any] | str | None = Field(default=None, examples=[{"name": "Acme"}])
    """A tenant's `id`, `name`, `logo_url`, `color` and `properties`. By default a sample, and
    none with `{}`. The id of a stored tenant shows its own texts, and needs the scope `tenants`."""
    items: list[Variables] = Field(default_factory=list, max_length=1000)
    """A digest's items, oldest first. Each overlays `variables`."""


class ConditionPreview(_Answer):
    """The result of one of a workflow's conditions, for the values of a preview."""

    key: str = Field(examples=["steps.1", "digest.2"])
    """Its place in `workflow.toml`, counted from 1."""
    condition: str
    result: bool | None = None
    """A step is skipped if this is false. An item joins the first digest for which it is true."""
    error: str | None = None
    """Why there is no result. A run that needs this condition fails as `invalid`."""


class TemplatePreview(_Answer):
    """The content as it would be sent."""

    name: str
    version: str
    subject: str | None
    body: str | None
    html: str | None
    link: str | None = None
    data: Any
    provider_template: str | None = None
    provider_variables: dict[str, str] | None = None
    provider_language: str | None = None
    segments: int | None = None
    """The number of segments of an SMS. Providers charge for each."""
    encoding: str | None = None
    """The encoding of an SMS."""
    unfit_texts: list[str] = Field(default_factory=list)
    """The tenant's texts that no longer fit the template, so that their defaults are shown."""
    conditions: list[ConditionPreview] = Field(default_factory=list)
    """The workflow's conditions. The content is rendered even if they would skip its channel."""


class NewSuppression(_Request):
    channel: Channel
    recipient: RecipientText
    reason: str = Field(default="requested", pattern=r"^[A-Za-z][A-Za-z _-]{0,31}$")
    """A short note for operators, such as `unsubscribed`. Applications cannot remove a suppression
    whose reason is `opted_out`, or mentions STOP, a complaint, spam or abuse."""
    scope: SuppressionScope = "all"
    """`optional` is for email addresses and phone numbers: it stops neither urgent messages nor
    those of required categories."""


class SuppressionQuery(_Request):
    channel: Channel | None = None
    limit: int = Field(default=50, ge=1, le=250)
    cursor: str | None = Field(default=None, pattern=r"^[0-9]{1,18}$")
    """The previous page's `next`."""


class SuppressionSearch(_Request):
    channel: Channel
    recipient: RecipientText = Field(examples=["ada@example.com"])


class CauseOfSuppression(_Answer):
    reason: str
    scope: SuppressionScope
    source: str
    since: datetime
    removable: bool
    tenant: str | None
    """Set if it stops only this tenant's messages, as a STOP to its own number does."""


class SuppressionEntry(_Answer):
    """A suppressed recipient. The fields describe the widest cause."""

    id: str = Field(examples=["email-1798000000000000"])
    channel: str
    recipient: str
    """Masked."""
    reason: str
    scope: SuppressionScope
    """`optional` stops neither urgent messages nor those of required categories."""
    source: str
    """A provider's name, `api`, `operator`, `import` or `notify`."""
    since: datetime
    removable: bool
    """False if a cause is a STOP or a complaint."""
    causes: list[CauseOfSuppression]
    """All causes, beginning with the widest."""


class SuppressionPage(_Answer):
    suppressions: list[SuppressionEntry]
    next: str | None
    """The `cursor` of the next page, or null on the last one."""


class SuppressedRecipient(_Answer):
    channel: Channel
    recipient: RecipientText
    """Masked."""
