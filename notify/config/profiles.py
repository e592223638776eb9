"""Profiles: a provider over HTTP, described by data. See ``config/providers/README.md``."""

import re
import tomllib
from collections.abc import Collection, Iterable, Iterator, Mapping
from datetime import date, time
from functools import cache, cached_property
from importlib.resources import files
from importlib.resources.abc import Traversable
from math import isfinite
from typing import Annotated, Any, Literal, Self
from urllib.parse import parse_qs, unquote, urlsplit

from pydantic import BeforeValidator, Field, ValidationInfo, field_validator, model_validator

from notify.config.email_placeholders import EMAIL_PLACEHOLDERS
from notify.config.limits import LimitSettings, Zone
from notify.config.profile_keys import Choice, ProfileSecret, ProfileValue
from notify.config.provider_templates import TEMPLATE_PLACEHOLDERS, TemplateSpec
from notify.config.proxy_hosts import is_listed
from notify.config.receipts import ReceiptAddress
from notify.config.types import Duration, Strict, Whole
from notify.core.channels import PHONE_CHANNELS, ChannelName
from notify.core.lifecycle.receipts import ReceiptState
from notify.core.outcomes import PROVIDER_FAULTS, FaultScope, Reason, usual_fault

PLACEHOLDER = re.compile(r"\{([a-z_]+(?:\.[a-z][a-z0-9_]*)?)\}")
# Placeholders for parts of the notification, and for the time.
PLACEHOLDERS = frozenset(
    {"id", "recipient", "digits", "subject", "body", "html", "text", "message", "data"}
    | {"priority", "encoding", "timestamp", "timestamp_ms", "validity", "validity_ms"}
    | {"validity_minutes", "validity_text", "valid_until", "generation"}
    | {"incident.key", "incident.action", "data_object"}
)
# Placeholders that only the channel push fills.
PUSH_PLACEHOLDERS = frozenset(
    {"link", "collapse_key", "push.data", "push.apns", "push.browser", "push.topic"}
    | {"push.apns_priority", "push.urgency"}
)
# The keys of a table that is optional, or that is repeated with the placeholders of an item.
IF, EACH = "{if}", "{each}"
_ITEM_FIELDS = (
    "name",
    "word",
    "value",
    "address",
    "type",
    "base64",
    "disposition",
    "cid",
    "cid_url",
    "index",
)
_ITEM_PLACEHOLDERS = frozenset(f"item.{name}" for name in _ITEM_FIELDS)
# A value in the query of the URL that is the recipient, as in {recipient.chat_id}.
OF_RECIPIENT = "recipient."
# The placeholder for the access token, in profiles that fetch one.
TOKEN = "token"
# The placeholder for the signed JWT, in the request that exchanges it for an access token.
JWT = "jwt"
# A field of a JSON key file, as in {key.client_email}.
OF_KEY = "key."
# The placeholder for the URL to which the provider sends receipts about this notification.
RECEIPT_URL = "receipt_url"
_BODIES = ("content", "form", "multipart", "plain")
_WITH_PLACEHOLDERS = {"url", "headers", "basic", "basic_otherwise", "bearer", "query", *_BODIES}
_START = re.compile(r"https?://[^/?#{}]+|\{(?:recipient|value\.[a-z0-9_]+|secret\.[a-z0-9_]+)\}")
_FOLDER = files("notify").joinpath("providers", "profiles")
_MAIL_FOLDER = _FOLDER.joinpath("email", "receipts")

# The reasons that each outcome allows; the first is the default.
REASONS: dict[str, tuple[Reason, ...]] = {
    "sent": (),
    "temporary": (
        Reason.PROVIDER_ERROR,
        Reason.PROVIDER_BUSY,
        Reason.PROVIDER_DENIED,
        Reason.PROVIDER_REFUSED,
        Reason.RECIPIENT_UNAVAILABLE,
    ),
    "permanent": (
        Reason.REFUSED,
        Reason.RECIPIENT_REFUSED,
        Reason.ENDPOINT_GONE,
        Reason.INVALID,
    ),
    "next": (Reason.UNSUPPORTED,),
    "unknown": (Reason.CONNECTION_LOST, Reason.DEADLINE_PASSED),
}
# The HTTP statuses with which a provider or a proxy refuses a login.
LOGIN_STATUSES = (401, 407)

SignerName = Literal[
    "aliyun", "aws-ses", "aws-sns", "dingtalk", "feishu", "standard-webhooks", "tencent", "web-push"
]
# The values that signers put into the signature.
_SIGNED_VALUES = {
    **dict.fromkeys(("aliyun", "tencent"), ("key_id",)),
    **dict.fromkeys(("aws-ses", "aws-sns"), ("key_id", "region")),
    "web-push": ("contact",),
}
SignatureScheme = Literal[
    "secret",
    "mailgun",
    "meta",
    "plivo",
    "sendgrid",
    "standard-webhooks",
    "telnyx",
    "twilio",
    "vonage",
]
# The format that a signature requires, if it is not JSON.
_SIGNED_FORMATS = {"plivo": "form", "twilio": "form", "vonage": "any"}
Action = Literal[
    "suppress",
    "block",
    "slow_down",
    "back_off",
    "check_clock",
    "check_sender",
    "check_template",
    "refresh_token",
    "reconnect",
]
Named = Annotated[str, Field(pattern=r"^[a-z][a-z0-9_]{0,31}$")]
HeaderName = Annotated[str, Field(pattern=r"^[A-Za-z0-9-]{1,64}$")]
PageUrl = Annotated[str, Field(pattern=r"^https://[^\s]+$")]
Host = Annotated[str, Field(pattern=r"^(?:\*\.)?[a-z0-9]([a-z0-9.:-]*[a-z0-9])?$")]
CountryCode = Annotated[str, Field(pattern=r"^\+[1-9][0-9]{0,6}$")]
Status = Annotated[Whole, Field(ge=200, le=599)]


def _scalar(value: Any) -> Any:
    if not isinstance(value, bool | int | float | str) or value != value:
        raise ValueError("must be a string, a number, true or false")
    return value


def _listed(value: Any) -> Any:
    return [value] if isinstance(value, str) else value


Scalar = Annotated[bool | int | float | str, BeforeValidator(_scalar)]
# Paths into the JSON of an answer, such as "messages.0.id"; the first that is there counts.
Paths = Annotated[tuple[Annotated[str, Field(min_length=1)], ...], BeforeValidator(_listed)]
# Values that an event must have, by their paths.
EventValues = Annotated[dict[str, Scalar], Field(min_length=1)]


class Match(Strict):
    """A pattern for recipient URLs: a host or ``*.domain``, and prefixes of path and query.

    The scheme defaults to https, because a matching URL may be sent one of our tokens.
    """

    host: Host
    """"hooks.example.com", or "*.example.com" for all subdomains."""
    scheme: Literal["https", "http"] = "https"
    """"https" or "http"."""
    path: str = Field(default="/", pattern=r"^/")
    """A prefix of the path."""
    query: dict[str, str] = Field(default_factory=dict)
    """Query parameters, each with a prefix of its value."""

    def holds(self, url: str) -> bool:
        parts = urlsplit(url)
        if parts.scheme != self.scheme:
            return False
        # An HTTP client ends the host at a backslash and resolves dots in the path, so such a
        # URL leads elsewhere than it seems to.
        segments = map(unquote, parts.path.split("/"))
        if "\\" in parts.netloc or any(segment in (".", "..") for segment in segments):
            return False
        if not is_listed(parts.hostname or "", [self.host]):
            return False
        # Every value of a repeated name must match: servers differ in which one they use.
        query = parse_qs(parts.query, keep_blank_values=True)
        return (parts.path or "/").startswith(self.path) and all(
            name in query and all(value.startswith(prefix) for value in query[name])
            for name, prefix in self.query.items()
        )


class RequestSpec(Strict):
    """The HTTP request. Any text may hold placeholders, which are encoded for their context."""

    method: Literal["GET", "POST", "PUT"] = "POST"
    url: str
    headers: dict[HeaderName, str] = Field(default_factory=dict)
    # User name and password.
    basic: tuple[str, str] | None = None
    # Used instead if the configuration lacks a value or secret of ``basic``.
    basic_otherwise: tuple[str, str] | None = None
    bearer: str | None = None
    # Values other than text are sent as JSON.
    query: dict[str, Any] = Field(default_factory=dict)
    content: Any = Field(default=None, alias="json")
    form: dict[str, Any] | None = None
    multipart: dict[Annotated[str, Field(pattern=r"^[\w.:-]+$")], str] | None = None
    plain: str | None = None
    # A notification for which one of these placeholders has no value is invalid.
    required: tuple[str, ...] = ()
    # {id} has no value for a longer id, which the vendor would refuse.
    max_id_characters: Whole | None = Field(default=None, ge=1)
    # Send the notification's ``data``, if it has any, unchanged as the JSON body.
    data_as_is: bool = False
    # The keys of ``json`` that are set in such data, as for the recipient.
    data_gains: tuple[str, ...] = ()
    # The bounds of {validity}, the seconds until the notification expires.
    min_validity: Duration = Field(default=1.0, ge=1.0, le=3600.0)
    max_validity: Duration = Field(default=36_000.0, ge=1.0, le=28 * 86400.0)
    # Whether a notification that never expires gets max_validity, instead of no {validity}.
    always_validity: bool = False
    signer: SignerName | None = None
    # Speak only HTTP/2. Concurrent requests then share a connection.
    http2: bool = False
    # How long an idle connection is reused, if the server keeps it for longer than most do.
    max_idle: Duration | None = Field(default=None, ge=1.0, le=86400.0)

    @model_validator(mode="after")
    def _check(self) -> Self:
        if sum(body is not None for body in (self.content, self.form, self.plain)) > 1:
            raise ValueError("json, form and plain exclude each other")
        if sum(getattr(self, name) is not None for name in _BODIES) > 1:
            raise ValueError("multipart and the other bodies exclude each other")
        keys = self.content if self.data_as_is and isinstance(self.content, dict) else ()
        if not set(self.data_gains).issubset(keys):
            raise ValueError("data_gains: needs data_as_is, and must name keys of json")
        if self.basic_otherwise and not self.basic:
            raise ValueError("basic_otherwise: needs basic")
        for key in ("query", "form", "content"):
            _check_tables("json" if key == "content" else key, getattr(self, key))
        if not _START.match(self.url):
            raise ValueError("url: must start with http(s)://host, {recipient}, or one value")
        return self

    @property
    def to_recipient(self) -> bool:
        """Whether the recipient of the notification is where the request goes."""
        return self.url.startswith("{recipient}")

    @property
    def is_for_aws(self) -> bool:
        """Whether it can be signed with the temporary credentials of an AWS role."""
        return self.signer in ("aws-ses", "aws-sns")

    def with_fields(self, fields: Mapping[str, Any]) -> Self:
        """A copy whose body also has these fields. Raises ``ValueError``."""
        for name in _BODIES:
            if isinstance(body := getattr(self, name), dict):
                return self.model_copy(update={name: {**fields, **body}})
        raise ValueError("request: needs a table as json, form or multipart, for further fields")

    def login(self, given: Collection[str]) -> tuple[str, str] | None:
        """The user name and password for a provider that has these values and secrets."""
        names = PLACEHOLDER.findall("".join(self.basic or ()))
        complete = all(name in given for name in names if name.startswith(("value.", "secret.")))
        return self.basic if complete else self.basic_otherwise or self.basic

    def texts(self) -> Iterator[tuple[str, str]]:
        """Every text with placeholders, by its key."""
        return _texts("request", self.model_dump(by_alias=True, include=_WITH_PLACEHOLDERS))


class JwtSpec(Strict):
    """A JSON Web Token that Notify signs. It gets the claim ``iat`` by itself."""

    algorithm: Literal["ES256", "RS256"]
    # The secret with the private key, and the key's field if that secret is a JSON file.
    key: Named
    key_field: str | None = Field(default=None, min_length=1)
    header: dict[str, str] = Field(default_factory=dict)
    claims: dict[str, str] = Field(default_factory=dict)
    # Sets the claim ``exp``.
    expires_after: Duration | None = None

    def texts(self) -> Iterator[tuple[str, str]]:
        """Every text with placeholders, by its key."""
        return _texts("token.jwt", {"header": self.header, "claims": self.claims})


class TokenSpec(Strict):
    """The request that fetches the value of ``{token}``, and how its response is read.

    Without ``url`` there is no request, and the signed ``jwt`` is itself the token.
    """

    method: Literal["GET", "POST", "PUT"] = "POST"
    url: str = ""
    jwt: JwtSpec | None = None
    query: dict[str, Any] = Field(default_factory=dict)
    content: Any = Field(default=None, alias="json")
    form: dict[str, Any] | None = None
    # Paths into the JSON of the answer: the token, and the seconds for which it is good.
    field: str = Field(default="access_token", min_length=1)
    expires_field: str | None = Field(default="expires_in", min_length=1)
    # Used if the response has no expiry.
    lifetime: Duration = Field(default=3600.0, ge=1.0)
    # A younger token is not replaced, even if the provider refuses it.
    min_age: Duration | None = None
    code: Paths = ()
    # Explanations for people, by the code of a refusal.
    means: dict[str, Annotated[str, Field(max_length=180)]] = Field(default_factory=dict)
    success: tuple[Scalar, ...] | None = Field(default=None, min_length=1)

    @model_validator(mode="after")
    def _check(self) -> Self:
        if not self.url and self.jwt is not None:
            if self.query or self.content is not None or self.form is not None:
                raise ValueError("url: is required by query, json and form")
        elif not _START.match(self.url) or self.url.startswith("{recipient}"):
            raise ValueError("url: must start with http(s)://host, or one value")
        if self.content is not None and self.form is not None:
            raise ValueError("json and form exclude each other")
        return self

    def texts(self) -> Iterator[tuple[str, str]]:
        """Every text with placeholders, by its key."""
        return _texts("token", self.model_dump(by_alias=True, include=_WITH_PLACEHOLDERS))


def _texts(key: str, value: Any) -> Iterator[tuple[str, str]]:
    """Yields all nested texts and table keys. Raises ``ValueError`` for values that JSON lacks."""
    if isinstance(value, str):
        yield key, value
    elif isinstance(value, dict | list | tuple):
        for name, item in value.items() if isinstance(value, dict) else enumerate(value):
            if name not in (IF, EACH):
                yield key, str(name)
            yield from _texts(f"{key}.{name}", item)
    elif isinstance(value, date | time):
        raise ValueError(f"{key}: JSON has no dates and times: write it as a string, in quotes")
    elif isinstance(value, float) and not isfinite(value):
        raise ValueError(f"{key}: JSON has no such number")


def _check_tables(key: str, value: Any, *, in_list: bool = False) -> None:
    """Checks the keys ``{if}`` and ``{each}`` of all nested tables."""
    if isinstance(value, list):
        for number, item in enumerate(value):
            _check_tables(f"{key}.{number}", item, in_list=True)
    elif isinstance(value, dict):
        if EACH in value and not in_list:
            raise ValueError(f"{key}: a table with {EACH} must be an item of a list")
        for name, item in value.items():
            if name in (IF, EACH) and not (isinstance(item, str) and PLACEHOLDER.fullmatch(item)):
                raise ValueError(f"{key}.{name}: must be one placeholder")
            _check_tables(f"{key}.{name}", item)


class PartLimit(Strict):
    """The longest text or list that a chat takes at some places of its JSON."""

    # Keys joined by dots, through any lists. "blocks[header]" takes the items of that "type".
    at: tuple[Annotated[str, Field(pattern=r"^\w+(\[\w+\])?(\.\w+(\[\w+\])?)*$")], ...]
    max: Whole = Field(ge=1)
    in_bytes: bool = False
    # Whether the limit is for the sum of all these texts.
    together: bool = False


class TextSpec(Strict):
    """The length limits of ``{text}``, and the characters that must be escaped in it."""

    max_bytes: Whole | None = Field(default=None, ge=1)
    max_characters: Whole | None = Field(default=None, ge=1)
    truncate: bool = False
    # The keys that lead to the text in data that is sent as it is. The limits above apply to it.
    in_data: tuple[str, ...] = ()
    # Further limits within such data.
    parts: tuple[PartLimit, ...] = ()
    # Of the whole body of the request.
    max_request_bytes: Whole | None = Field(default=None, ge=1)
    escapes: dict[Annotated[str, Field(min_length=1, max_length=1)], str] = Field(
        default_factory=dict
    )
    # A zero-width space is inserted after each match, which keeps a text from mentioning everybody.
    mentions: re.Pattern[str] | None = None


class OutcomeRule(Strict):
    """The outcome that a response stands for."""

    outcome: Literal["sent", "temporary", "permanent", "next", "unknown"]
    """"sent", "temporary", "permanent", "unknown", or "next" if this provider cannot send the
    notification but another one may."""
    reason: Reason | None = None
    """A failure reason that is valid for that outcome."""

    @model_validator(mode="after")
    def _check_reason(self) -> Self:
        possible = REASONS[self.outcome]
        if self.reason is not None and self.reason not in possible:
            raise ValueError(f"reason: {self.outcome} goes with {', '.join(possible) or 'none'}")
        return self


class CodeRule(OutcomeRule):
    """The outcome for one of the provider's codes. All conditions that are set must hold."""

    code: Scalar | None = None
    """The provider's code."""
    prefix: str | None = Field(default=None, min_length=1)
    """The start of the provider's code, instead of the whole code."""
    status: Status | None = None
    """The HTTP status, such as 429."""
    contains: tuple[Annotated[str, Field(min_length=1)], ...] = ()
    """Strings of which one must occur in the provider's message, ignoring case."""
    countries: tuple[CountryCode, ...] = ()
    """Country codes of which the recipient's number must have one. Such a rule does not apply to
    receipts."""
    means: str = Field(default="", max_length=200)
    """An explanation for people."""
    receipt_reason: Reason | None = None
    """The reason if the code comes in a receipt, instead of the one for a response."""
    action: Action | None = None
    """An additional action, such as "slow_down" or "suppress"."""
    fault: FaultScope | None = None
    """How the circuit breaker counts a temporary failure: "outage", "account" or "message". Set
    "outage" for a wrong login. By default it follows from the reason."""
    wait: Duration | None = None
    """How long to wait if the response does not say."""
    min_wait: Duration | None = None
    """The shortest wait, even if the response asks for less."""
    source: PageUrl | None = None
    """The documentation page that this is based on."""

    @model_validator(mode="after")
    def _check(self) -> Self:
        if self.code is None and self.prefix is None and self.status is None:
            raise ValueError("needs code or status, or a prefix")
        if self.code is not None and self.prefix is not None:
            raise ValueError("code and prefix exclude each other")
        wanted = "permanent" if self.action in ("suppress", "block") else "temporary"
        if self.action is not None and self.outcome != wanted:
            raise ValueError(f"action: {self.action} goes with outcome {wanted} only")
        for key in ("wait", "min_wait", "fault"):
            if getattr(self, key) is not None and self.outcome != "temporary":
                raise ValueError(f"{key}: goes with outcome temporary only")
        if self.fault and self.failure_reason not in PROVIDER_FAULTS:
            raise ValueError(f"fault: {self.reason} never counts for the breaker, so omit fault")
        if self.fault is FaultScope.MESSAGE and self.action == "slow_down":
            raise ValueError("fault: slow_down slows all messages, so it does not go with message")
        return self

    @property
    def failure_reason(self) -> Reason:
        """The reason, or its default. The outcome must not be "sent"."""
        if self.action == "back_off":
            return self.reason or Reason.RECIPIENT_UNAVAILABLE
        usual = Reason.PROVIDER_BUSY if self.action == "slow_down" else REASONS[self.outcome][0]
        return self.reason or usual

    def fault_for(self, status: int | None) -> FaultScope:
        """The fault of a response with this HTTP status. The outcome must not be "sent"."""
        usual = usual_fault(self.failure_reason)
        is_login = status in LOGIN_STATUSES or self.action in ("check_clock", "refresh_token")
        return self.fault or (
            FaultScope.OUTAGE if usual is FaultScope.ACCOUNT and is_login else usual
        )


class ResponseSpec(Strict):
    """How a response is read: where its id and code are, and what the codes mean.

    With ``success``, a 2xx is a success only if its code is listed there. Without it, a 2xx is a
    success unless it has a code.
    """

    format: Literal["json", "xml", "text"] = "json"
    """"json", "xml" or "text". In XML, paths start below the root element."""
    id: str | None = Field(default=None, min_length=1)
    """The JSON path of the provider's message id."""
    id_after: str | None = Field(default=None, min_length=1)
    """The text that precedes the id, if that field is a longer name that ends with it."""
    id_header: HeaderName | None = None
    """The header with that id, if the body lacks it."""
    parts: Paths = ()
    """The JSON path of the number of parts of a long SMS, if each part gets its own receipt."""
    segments: Paths = ()
    """The JSON path of the number of segments that the provider bills for an SMS."""
    per_part: str | None = Field(default=None, min_length=1)
    """The JSON path of a list with a code for each part of a long SMS. The paths code and message
    name its first item, and are read for every item."""
    code: Paths = ()
    """The JSON path of the provider's code. With the format "text", the whole body is the code."""
    code_header: HeaderName | None = None
    """The header with that code, up to the first colon, if the body lacks it."""
    message: Paths = ()
    """The JSON path of the provider's error message."""
    details: Paths = ()
    """The JSON paths of further texts, all of which a rule's contains also searches. The path "."
    is the whole body, even if it is not JSON."""
    left_out: str | None = Field(default=None, min_length=1)
    """For email: the words after which the message of a success lists refused addresses."""
    moved: dict[Named, str] = Field(default_factory=dict)
    """For parameters of the recipient's URL: the JSON path of the new value in a refusal. The
    request is then repeated once with that value."""
    retry_after: str | None = Field(default=None, min_length=1)
    """The JSON path of the number of seconds to wait, used if no header gives it."""
    retry_after_ms: str | None = Field(default=None, min_length=1)
    """Like retry_after, for a number of milliseconds."""
    gone_since_ms: str | None = Field(default=None, min_length=1)
    """For push: the JSON path of the time since which a token is invalid, in milliseconds since
    1970. A device that was registered later is not suppressed."""
    retry_after_header: HeaderName | None = None
    """The header to trust for that delay, instead of Retry-After."""
    retry_after_first: bool = False
    """Whether the delay in the body overrides the header's."""
    success: tuple[Scalar, ...] | None = Field(default=None, min_length=1)
    """The codes that mean success."""
    otherwise: OutcomeRule = OutcomeRule(outcome="permanent")
    """The meaning of a 2xx response with an unlisted code."""
    retry_unlisted: bool = False
    """Whether a refusal that no rule lists goes to the next provider and is then retried, instead
    of becoming a dead letter. If otherwise is set, it still decides for 2xx responses."""
    codes: tuple[CodeRule, ...] = ()
    """Rules that classify the provider's responses. The first rule that matches applies."""

    def after(self, own: "ResponseSpec") -> "ResponseSpec":
        """A copy in which the keys set in ``own`` win, and the codes of ``own`` come first."""
        if not own.model_fields_set:
            return self
        changed = {name: getattr(own, name) for name in own.model_fields_set}
        return self.model_copy(update={**changed, "codes": (*own.codes, *self.codes)})


class HandshakeSpec(Strict):
    """The request with which a vendor verifies a receipt URL before it uses it."""

    # The query parameter that must equal one of the profile's secrets, and that secret.
    token: str = Field(min_length=1)
    secret: Named
    # The query parameter that the response must repeat.
    echo: str = Field(min_length=1)


class ReceiptSpec(Strict):
    """How a vendor's delivery receipts are checked and read."""

    source: PageUrl | None = None
    # "any" is whichever of the first three a request has. The last two are for mail servers.
    format: Literal["json", "form", "query", "any", "sns", "dsn"] = "json"
    # The secret in the URL is always checked; the others are signatures besides it.
    check: SignatureScheme = "secret"
    # Which of the profile's secrets is the key of the signature.
    secret: Named | None = None
    handshake: HandshakeSpec | None = None
    # Appended to {receipt_url}.
    url_suffix: str = Field(default="", pattern=r"^([&#][!-~]+)?$")
    # Where the events are in a body; "*" stands for every item of a list.
    events: Paths = ()
    # Fields beside a list of events, which are added to each of them.
    shared: Paths = ()
    # Lists with one item for each recipient. The event is read once for each item.
    per_recipient: Paths = ()
    id: Paths = ()
    generation: Paths = ()
    provider_id: Paths = ()
    # The text that ends the provider's id, if that field is a longer name that begins with it.
    provider_id_before: str | None = Field(default=None, min_length=1)
    # The email address that the event is about.
    recipient: Paths = ()
    # What tells the parts of a long SMS apart, and their number.
    part: Paths = ()
    parts: Paths = ()
    state: Paths = Field(min_length=1)
    code: Paths = ()
    # The enhanced status code of a mail server's reply, which is in ``message``.
    status: Paths = ()
    message: Paths = ()
    at: Paths = ()
    # Of times without an offset.
    zone: Zone = "UTC"
    states: dict[ReceiptState, tuple[Scalar, ...]] = Field(min_length=1)
    # Statuses, or values by their paths, of the events that are dropped.
    ignored: tuple[EventValues | Scalar, ...] = ()
    # The same for clicks on a link, which are dropped unless the provider has ``report_clicks``.
    clicked: tuple[EventValues | Scalar, ...] = ()
    # The link that was clicked. It is never stored.
    link: Paths = ()
    # Statuses, or values by their paths, of the events that are clearly an unsubscribe from email,
    # or a failure because of an opt-out of WhatsApp's marketing.
    unsubscribes: tuple[EventValues | Scalar, ...] = ()
    # Statuses, or values by their paths, of the failures that are an opt-out or a block, which no
    # second try may get around. Without this list, every "recipient_refused" counts as one.
    unwanted: tuple[EventValues | Scalar, ...] | None = None
    # Bounces with these values and without a failure status are automatic replies.
    auto_replies: tuple[EventValues, ...] = ()
    # Events with these values are about an email that was never sent. They suppress only if they
    # repeat an opt-out.
    not_tried: tuple[EventValues, ...] = ()
    # The codes that only classify a mail server's reply. If the event quotes it, the reply decides.
    bounce_classes: tuple[Scalar, ...] = ()
    # Instead of answers.codes, for a vendor whose receipts have codes of their own.
    codes: tuple[CodeRule, ...] | None = None
    # What the vendor wants to read: a text, or a table that is sent as JSON.
    answer: str | dict[str, bool | int | str] = ""

    @model_validator(mode="after")
    def _check(self) -> Self:
        words = [str(word) for listed in self.states.values() for word in listed]
        words += [str(each) for each in self.ignored if not isinstance(each, dict)]
        if twice := [word for word in words if words.count(word) > 1]:
            raise ValueError(f"states: {twice[0]} is listed twice")
        if self.parts and not self.part:
            raise ValueError("parts: needs part, which tells the parts apart")
        signed = _SIGNED_FORMATS.get(self.check, "json")
        if self.check != "secret" and self.format != signed:
            raise ValueError(f"format: check {self.check} goes with {signed}")
        return self


class MarketingSpec(Strict):
    """The events with which a vendor reports that a recipient stops or resumes marketing."""

    stop: tuple[EventValues, ...] = ()
    resume: tuple[EventValues, ...] = ()


class ReplySpec(Strict):
    """Where a recipient's reply is in an event. Format and signature are those of the receipts."""

    source: PageUrl | None = None
    # An event is a reply if it has these values, and a text or media.
    when: dict[str, Scalar] = Field(default_factory=dict)
    sender: Paths = Field(min_length=1)
    # What precedes every number. A sender without it has written through another service.
    number_prefix: str = ""
    # The vendor's id of a sender whose number it withholds.
    user_id: Paths = ()
    # The sender's country code, if it has a field of its own.
    country_code: Paths = ()
    to: Paths = ()
    # Which of a vendor account's providers was written to: the name of a value, and where the
    # event has it. By default, the value "sender" is compared with ``to``.
    receiver: dict[str, Paths] = Field(default_factory=dict)
    # How a number without "+" is read. "either" tries the national form first.
    numbers: Literal["international", "national", "either"] = "international"
    # The country of national numbers, instead of texts.default_region.
    region: str | None = Field(default=None, pattern=r"^[A-Z]{2}$")
    # A message that names another service than SMS, MMS or RCS here is dropped.
    service: Paths = ()
    text: Paths = Field(min_length=1)
    # The label of a tapped button or list item, and the value that the sender gave it. Either one
    # shows that the reply was not typed.
    button: Paths = ()
    button_payload: Paths = ()
    # The field of a query or form that names the text's encoding.
    charset: Paths = ()
    # A count of attached files, such a file, or a list of them.
    media: Paths = ()
    # For a long SMS whose parts are posted separately.
    part_reference: Paths = ()
    part_number: Paths = ()
    part_count: Paths = ()
    # The keyword that the vendor has recognized. It is judged instead of the text.
    keyword: Paths = ()
    # What the vendor's repeats of a reply share.
    id: Paths = ()
    at: Paths = ()
    # Of times without an offset.
    zone: Zone = "UTC"
    # Replies with these values are never a keyword, such as one part of a long SMS.
    ignored: tuple[EventValues, ...] = ()
    # Replies are read only for a provider with a replies_callback.
    needs_callback: bool = False
    # The further channels for which an opt-out, and its end, are stored.
    also_for: tuple[ChannelName, ...] = ()
    # Set if recipients can opt out of marketing alone, by these events or the site's keywords.
    marketing: MarketingSpec | None = None
    # The response at the provider's URL, instead of receipts.answer.
    xml_answer: str = ""


class MailProfile(Strict):
    """A profile without ``[request]``: the receipts of a vendor that takes mails by SMTP."""

    name: str
    title: str
    source: PageUrl
    # Added to each email, for the vendor to return in its receipts or to recognize a duplicate.
    headers: dict[
        Annotated[
            str, Field(pattern=r"^(X-[A-Za-z0-9-]{1,62}|[A-Za-z0-9-]{0,40}Idempotency-Key)$")
        ],
        Annotated[str, Field(pattern=r"^[ -~]+$")],
    ] = Field(default_factory=dict)
    # A header with a longer value is left out, or the vendor would refuse the mail.
    max_header_characters: Whole = Field(default=900, ge=1, le=900)
    receipts: ReceiptSpec

    @model_validator(mode="after")
    def _check(self) -> Self:
        _require_known(_texts("headers", self.headers), {"id", "generation", "receipt_token"})
        if not (self.receipts.id or self.receipts.provider_id or self.receipts.format == "dsn"):
            raise ValueError("receipts: needs id or provider_id")
        if self.receipts.secret is not None:
            raise ValueError("receipts.secret: the key is the provider's receipts_secret_file")
        if self.receipts.handshake is not None:
            raise ValueError("receipts.handshake: is for profiles with a request")
        return self

    def headers_for(self, id: str, address: ReceiptAddress) -> dict[str, str]:
        """Returns the headers by which the receipts of this notification's mail find it."""
        values = {"id": id, "generation": address.generation, "receipt_token": address.token}
        headers = {}
        for name, template in self.headers.items():
            text = PLACEHOLDER.sub(lambda found: values[found[1]], template)
            if len(text) <= self.max_header_characters:
                headers[name] = text
        return headers


class Profile(Strict):
    """One kind of provider, from ``notify/providers/profiles`` or ``config/providers``."""

    name: str
    title: str
    source: PageUrl
    channels: tuple[ChannelName, ...] = Field(min_length=1)
    takes_idempotency_key: bool = False
    # A person would see a repeated request as a second message, so unknown outcomes are archived.
    shows_duplicates: bool = False
    # The recipient URLs that this profile handles, if a channel has several kinds.
    match: tuple[Match, ...] = ()
    # Numbers with these codes would be misread, so they are sent only if ``countries`` lists them.
    ambiguous_countries: tuple[CountryCode, ...] = ()
    # The vendor mishandles an attachment whose type is not the one that its name suggests.
    attachment_types_match_names: bool = False
    # The vendor refuses an email with an empty attachment.
    refuses_empty_attachments: bool = False
    # The fields of the request's body that keep the vendor from rewriting links.
    no_click_tracking: dict[str, Any] = Field(default_factory=dict)
    # The vendor refuses a whole email if an address is not ASCII, so such copies are left out.
    ascii_copies: bool = False
    # The vendor sends a MIME message only to the request's recipients, whatever its headers say.
    obeys_envelope: bool = False
    # The only parameters of an attachment's type that the vendor accepts; by default, all.
    attachment_parameters: tuple[str, ...] | None = None
    # The vendor's usual limits, as written in a provider's table. They apply only from there.
    suggested_limits: dict[str, Any] = Field(default_factory=dict)
    # Set if the vendor queues the SMS that exceed a sender's rate. It says what that rate is.
    queues_above: str | None = Field(default=None, min_length=1)
    values: dict[Named, ProfileValue] = Field(default_factory=dict)
    secrets: dict[Named, ProfileSecret] = Field(default_factory=dict)
    choices: tuple[Choice, ...] = ()
    # What {priority} and {encoding} stand for.
    priorities: dict[Literal["urgent", "normal", "bulk"], str | Whole] = Field(default_factory=dict)
    encodings: dict[Literal["gsm-7", "ucs-2"], str | Whole] = Field(default_factory=dict)
    token: TokenSpec | None = None
    template: TemplateSpec | None = None
    request: RequestSpec
    text: TextSpec = TextSpec()
    answers: ResponseSpec = ResponseSpec()
    receipts: ReceiptSpec | None = None
    replies: ReplySpec | None = None

    @field_validator("template", "request", "answers", "receipts", "replies", mode="before")
    @classmethod
    def _inherit(cls, table: Any, info: ValidationInfo) -> Any:
        """With ``like``, a table starts from the same table of a built-in profile."""
        while isinstance(table, dict) and "like" in table:
            own = dict(table)
            name, key = own.pop("like"), info.field_name
            inherited = tomllib.loads(shipped_text(str(name)) or "").get(key or "")
            if inherited is None:
                raise ValueError(f"like: must be the name of a built-in profile that has [{key}]")
            table = inherited | own
        return table

    @field_validator("suggested_limits")
    @classmethod
    def _check_limits(cls, table: dict[str, Any]) -> dict[str, Any]:
        LimitSettings.model_validate(table)
        return table

    @field_validator("priorities")
    @classmethod
    def _add_bulk(cls, priorities: dict[Any, Any]) -> dict[Any, Any]:
        """Defaults ``bulk`` to the value for ``normal``: few providers know three priorities."""
        normal = {"bulk": priorities["normal"]} if "normal" in priorities else {}
        return normal | priorities

    @model_validator(mode="after")
    def _check(self) -> Self:
        given = {
            *(f"value.{name}" for name in self.values),
            *(f"secret.{name}" for name in self.secrets),
        }
        if self.token is not None:
            self._check_token(self.token, given)
        own = set() if self.token is None else {TOKEN}
        if "push" in self.channels:
            own |= PUSH_PLACEHOLDERS
        if self.template is not None:
            own |= TEMPLATE_PLACEHOLDERS
        known = {*PLACEHOLDERS, *EMAIL_PLACEHOLDERS, *_ITEM_PLACEHOLDERS, RECEIPT_URL}
        _require_known(self.request.texts(), {*known, *given, *own}, OF_RECIPIENT)
        for name in set(self.request.required) - self.placeholders():
            raise ValueError(f"request.required: nothing in the request has {{{name}}}")

        if self.token is not None and TOKEN not in self.placeholders():
            raise ValueError("token: nothing in the request has {token}")
        if self.template is not None and "template" not in self.placeholders():
            raise ValueError("template: nothing in the request has {template}")
        for number, code in enumerate(self.answers.codes):
            if code.action == "refresh_token" and not (self.token or self.request.is_for_aws):
                raise ValueError(f"answers.codes.{number}: refresh_token needs token")

        signer = self.request.signer
        secret = "key" if signer == "web-push" else "secret"
        if signer is not None and secret not in self.secrets:
            raise ValueError(f"request.signer: {signer} needs secrets.{secret}")
        if signer == "web-push" and (self.channels != ("push",) or not self.request.to_recipient):
            raise ValueError('request.signer: web-push needs the channel push, and "{recipient}"')
        for name in _SIGNED_VALUES.get(signer or "", ()):
            if name not in self.values:
                raise ValueError(f"request.signer: {signer} needs values.{name}")
        return self

    def _check_token(self, token: TokenSpec, given: set[str]) -> None:
        _require_known(token.texts(), given if token.jwt is None else {*given, JWT})
        if token.jwt is not None:
            _require_known(token.jwt.texts(), given, OF_KEY if token.jwt.key_field else None)
            if token.jwt.key not in self.secrets:
                raise ValueError("token.jwt.key: must be the name of a secret")

    @model_validator(mode="after")
    def _check_choices(self) -> Self:
        for number, choice in enumerate(self.choices):
            for key in (key for option in choice.options for key in option.needs):
                if self.declared_keys.get(key, True):
                    raise ValueError(
                        f"choices.{number}: {key} must be an optional values.NAME or"
                        " secrets.NAME_file of this profile"
                    )
        return self

    @model_validator(mode="after")
    def _check_email(self) -> Self:
        if not self.composes_email:
            return self
        if self.channels != ("email",):
            raise ValueError('channels: must be ["email"], because of the placeholders for email')
        sender = self.values.get("sender")
        if sender is None or sender.optional:
            raise ValueError("values.sender: is required by the placeholders for email")
        files = [text for text in (self.request.multipart or {}).values() if text == "{email.mime}"]
        if len(files) != sum("{email.mime}" in text for _, text in self.request.texts()):
            raise ValueError("request: {email.mime} must be a whole field of multipart")
        return self

    @model_validator(mode="after")
    def _check_click_tracking(self) -> Self:
        if self.no_click_tracking:
            self.request.with_fields(self.no_click_tracking)
        return self

    @model_validator(mode="after")
    def _check_receipts(self) -> Self:
        spec, has_url = self.receipts, RECEIPT_URL in self.placeholders()
        if spec is None:
            if has_url:
                raise ValueError("receipts: is required, because the request has {receipt_url}")
        elif spec.format == "dsn":
            raise ValueError(f"receipts.format: {spec.format} is for profiles without a request")
        elif not (has_url or spec.id or spec.provider_id):
            raise ValueError("receipts: needs id or provider_id, or {receipt_url} in the request")
        elif spec.check == "secret" and spec.secret is not None:
            raise ValueError("receipts.secret: is the key of a signature, and check names none")
        elif spec.check != "secret" and spec.secret not in self.secrets:
            raise ValueError(f"receipts.secret: check {spec.check} needs the name of a secret")
        elif spec.handshake is not None and spec.handshake.secret not in self.secrets:
            raise ValueError("receipts.handshake.secret: must be the name of a secret")
        return self

    @model_validator(mode="after")
    def _check_replies(self) -> Self:
        if self.replies is not None and self.receipts is None:
            raise ValueError("replies: needs [receipts], whose URL, format and signature it uses")
        if self.replies is not None and {*self.channels, *self.replies.also_for} - {
            *PHONE_CHANNELS
        }:
            raise ValueError(f"replies: is only for the channels {' and '.join(PHONE_CHANNELS)}")
        has_fields = self.receipts is not None and self.receipts.format in ("form", "query")
        if self.replies is not None and self.replies.charset and not has_fields:
            raise ValueError("replies.charset: needs the format form or query")
        return self

    @cached_property
    def declared_keys(self) -> dict[str, bool]:
        """The keys of a provider's values and secrets, each with whether it is required."""
        return {
            **{f"values.{n}": not v.optional and v.default is None for n, v in self.values.items()},
            **{f"secrets.{name}_file": not each.optional for name, each in self.secrets.items()},
        }

    @cached_property
    def composes_email(self) -> bool:
        """Whether the request is built from a whole email, with sender, headers and attachments."""
        return not EMAIL_PLACEHOLDERS.isdisjoint(self.placeholders())

    @cached_property
    def host_placeholders(self) -> frozenset[str]:
        """The names of the placeholders that decide to which host a request goes."""
        texts = [self.request.url, self.token.url if self.token else ""]
        texts += (text for name, text in self.request.headers.items() if name.lower() == "host")
        found: set[str] = set()
        while texts:
            origin = re.split("[/?#]", texts.pop().replace("://", "", 1))[0]
            for name in {*PLACEHOLDER.findall(origin)} - found:
                found.add(name)
                if value := self.values.get(name.removeprefix("value.")):
                    texts.append(value.default or "")
        return frozenset(found)

    def placeholders(self) -> frozenset[str]:
        """The names of the placeholders that the request uses."""
        return self._placeholders

    @cached_property
    def _placeholders(self) -> frozenset[str]:
        texts = (text for _, text in self.request.texts())
        return frozenset(name for text in texts for name in PLACEHOLDER.findall(text))


def _require_known(
    texts: Iterable[tuple[str, str]], known: Collection[str], start: str | None = None
) -> None:
    for key, text in texts:
        for name in PLACEHOLDER.findall(text):
            if name not in known and not (start and name.startswith(start)):
                raise ValueError(f"{key}: there is no placeholder {{{name}}}")


@cache
def _shipped_files() -> dict[str, Traversable]:
    """The files of the profiles by their names. Each channel has a folder."""
    found = (file for folder in _FOLDER.iterdir() if folder.is_dir() for file in folder.iterdir())
    return {file.name.removesuffix(".toml"): file for file in found if file.name.endswith(".toml")}


def shipped_names() -> frozenset[str]:
    """The names of all profiles that come with the package."""
    return frozenset(_shipped_files())


@cache
def shipped(name: str) -> Profile:
    """A profile that comes with the package. Raises ``KeyError``."""
    text = _shipped_files()[name].read_text(encoding="utf-8")
    return Profile.model_validate({**tomllib.loads(text), "name": name})


def shipped_text(name: str) -> str | None:
    """The file of a built-in profile, or of one for a mail server's receipts."""
    files = {each: _MAIL_FOLDER.joinpath(f"{each}.toml") for each in _mail_names()}
    file = (files | _shipped_files()).get(name)
    return file.read_text(encoding="utf-8") if file else None


def profile_named(value: Any, info: ValidationInfo) -> Profile:
    """Looks up a profile: among the site's own in the validation context, then the shipped ones."""
    if isinstance(value, Profile):
        return value
    if not isinstance(value, str):
        raise ValueError("must be the name of a profile")
    own: Mapping[str, Profile | MailProfile | None] = (info.context or {}).get("profiles", {})
    if value in own:
        profile = own[value]
        if profile is None:
            raise ValueError(f"the profile {value} is not valid")
        if isinstance(profile, MailProfile):
            raise ValueError(f"the profile {value} has no request")
        return profile
    if value not in shipped_names():
        known = ", ".join(sorted({*shipped_names(), *own}))
        raise ValueError(f"there is no such profile; known: {known}")
    return shipped(value)


def mail_profile_named(value: Any, info: ValidationInfo) -> MailProfile | None:
    """Looks up a profile without a request, in the same order as ``profile_named``."""
    if value is None or isinstance(value, MailProfile):
        return value
    profiles = (info.context or {}).get("profiles", {})
    own = {name: each for name, each in profiles.items() if isinstance(each, MailProfile)}
    known = sorted({*_mail_names(), *own})
    if value not in known:
        raise ValueError(f"there is no such profile of receipts; known: {', '.join(known)}")
    if value in own:
        return own[value]
    return MailProfile.model_validate({**_read_mail_profile(value), "name": value})


def _mail_names() -> list[str]:
    return [path.name.removesuffix(".toml") for path in _MAIL_FOLDER.iterdir()]


def _read_mail_profile(name: str) -> dict[str, Any]:
    return tomllib.loads(_MAIL_FOLDER.joinpath(f"{name}.toml").read_text(encoding="utf-8"))
