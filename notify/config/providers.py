"""The ``[[providers]]`` of a channel: the settings of each type of provider."""

import inspect
import os
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cached_property
from importlib import import_module
from importlib.metadata import entry_points
from importlib.util import find_spec
from pathlib import Path
from typing import Annotated, Any, ClassVar, Literal, Self
from urllib.parse import urlsplit

from pydantic import (
    AfterValidator,
    BeforeValidator,
    Field,
    InstanceOf,
    ModelWrapValidatorHandler,
    SecretStr,
    ValidationError,
    ValidationInfo,
    model_validator,
)

from notify.config.dkim import DkimSettings
from notify.config.email_placeholders import (
    carried_by,
)
from notify.config.limits import BreakerSettings, LimitSettings
from notify.config.profile_keys import KeyProblem, keys_of, unknown_keys
from notify.config.profiles import (
    OF_RECIPIENT,
    PLACEHOLDER,
    TOKEN,
    CountryCode,
    MailProfile,
    Match,
    Profile,
    ReceiptSpec,
    ResponseSpec,
    mail_profile_named,
    profile_named,
)
from notify.config.provider_templates import (
    PART_PLACEHOLDERS,
    TemplateAlias,
    TemplateName,
)
from notify.config.proxy_hosts import HostPattern
from notify.config.sandbox_address import has_sandbox_address
from notify.config.senders import SenderPatterns
from notify.config.types import (
    CertificateFile,
    Duration,
    HttpUrl,
    MailboxField,
    Networks,
    Number,
    ProxyUrl,
    SecretFile,
    Strict,
    Whole,
    check_public_key,
    is_loopback,
    read_signing_secret,
)
from notify.core.channels import has_phone_numbers
from notify.core.directory.endpoints import ENDPOINTS_PROVIDER, SIGNED, new_secret
from notify.core.fields.email_features import FEATURES
from notify.core.lifecycle.sandbox import SANDBOX_SERVICES
from notify.core.notification import CALLBACK_NAME, CALLBACK_NAME_RULE
from notify.core.placeholders import ENDPOINT_HOST

_LOCAL_CONTACT = re.compile(
    r"(?i)(?:@|://)(?:[^./:?]*|127[0-9.]+|[^/:?]*\.(?:localhost|local|internal))(?:[/:?]|$)"
)
_SES_HOST = re.compile(r"(?i)\bemail-smtp\b.*\.(?:amazonaws\.com|api\.aws)\b")
# These servers front an API, and are not known to send only to the envelope's recipients.
_MAY_READ_HEADERS = re.compile(r"(?i)(?:^|\.)(?:resend|postmarkapp)\.com\.?$")
HTTP = re.compile(r"https?://[^/?#]+", re.IGNORECASE)
ProviderName = Annotated[str, Field(pattern=r"^[a-z0-9][a-z0-9-]{0,31}$")]
TopicArn = Annotated[str, Field(pattern=r"^arn:aws[a-z-]*:sns:[a-z0-9-]+:[0-9]{12}:[\w-]+$")]


IgnorableFeature = Literal["recipient_name", "reply_to", "headers", "unsubscribe", "attachments"]

GROUP = "notify.providers"
NEEDS_BOTOCORE = 'aws_role needs botocore: install Notify with the extra "aws"'
# A raw Ed25519 key, and a P-256 key in DER.
_PUBLIC_KEY_BYTES = {"telnyx": 32, "sendgrid": 91}
_NETWORK_KEYS = (
    "allow",
    "ports",
    "schemes",
    "sandbox",
    "proxy",
    "proxy_hosts",
    "ca_file",
    "limits",
)
_TEXT_PLACEHOLDERS = {"body": ("body", "text", "message"), "html": ("html",)}


def _check_id_prefix(name: str) -> str:
    if not re.fullmatch(r"[A-Za-z0-9_-]+", name):
        raise ValueError('must be the name of one application, such as "shop", without a colon')
    return name


IdPrefix = Annotated[str, AfterValidator(_check_id_prefix)]


class AnyProvider(Strict):
    """What all providers have in common."""

    UNITS: ClassVar[tuple[str, ...]] = ("messages", "segments", "bytes")

    name: ProviderName
    """A name for logs, the archive and metrics."""
    weight: Number | None = Field(default=None, ge=0.0, le=1000.0)
    """The provider's share of the traffic, relative to the other weights. Providers without a
    weight are standbys."""
    countries: tuple[CountryCode, ...] | None = Field(default=None, min_length=1)
    """For SMS and WhatsApp: the country codes that the provider sends to, such as ["+86"]. Other
    numbers go to the next provider. Without this key, it sends to all countries."""
    senders: SenderPatterns | None = None
    """For email: the senders that the provider accepts besides its own, written like
    senders.allowed. An email from another sender goes to the next provider. Without this key, it
    accepts all."""
    categories: tuple[str, ...] | None = Field(default=None, min_length=1)
    """The categories to which the provider is dedicated, such as ["news"]. It takes no other
    messages, and these messages never use a provider without categories or applications."""
    applications: tuple[IdPrefix, ...] | None = Field(default=None, min_length=1)
    """Like categories, for the names of applications, with which their ids begin. If a provider has
    both keys, a message must match both."""
    stop_scope: Literal["all", "optional"] = "all"
    """What a STOP to this provider's number stops. With "optional", which needs categories or
    applications, other providers still send urgent messages and those of required categories."""
    vendor_account: ProviderName | None = None
    """A name of your choice for the vendor's account. The providers of a channel that have the
    same one share their URLs for receipts and replies. For a vendor with one URL for a whole
    account, it follows from an equal key id, or from the same files of secrets."""
    limits: LimitSettings = LimitSettings()
    breaker: BreakerSettings = BreakerSettings()

    @model_validator(mode="after")
    def _check_unit(self) -> Self:
        if self.limits.unit not in self.UNITS:
            raise ValueError(f"limits.unit: must be one of {', '.join(self.UNITS)} here")
        return self

    @model_validator(mode="after")
    def _check_stop_scope(self) -> Self:
        if self.stop_scope == "optional" and not self.is_dedicated:
            raise ValueError('stop_scope: "optional" needs categories or applications')
        return self

    @property
    def is_dedicated(self) -> bool:
        """Whether the provider takes only the messages of certain categories or applications."""
        return bool(self.categories or self.applications)

    @cached_property
    def is_sandbox(self) -> bool:
        """Whether it has the sandbox's address, according to this process's environment."""
        return self.is_diverted or has_sandbox_address(vars(self), os.environ)

    @property
    def is_diverted(self) -> bool:
        """Whether its setting ``sandbox`` gives its requests to the sandbox."""
        return False

    @cached_property
    def has_accounts(self) -> bool:
        """Whether it sends only for tenants, each with an account of its own."""
        return False

    @cached_property
    def matches(self) -> Sequence[Match]:
        """The patterns of the recipients that it takes. Without patterns it takes all."""
        return ()

    @cached_property
    def to_recipient(self) -> bool:
        """Whether requests go to a URL that the publisher chose, and not to an account of ours.

        Such a URL must be checked, and its failures say nothing about other recipients.
        """
        return False

    @cached_property
    def is_webhook_gateway(self) -> bool:
        """Whether a webhook's URL only names its recipient at a service, as for a chat bot."""
        return False

    @cached_property
    def is_email_api(self) -> bool:
        """Whether it sends email through a vendor's HTTP API.

        Such a vendor sets its own Message-ID, so a mailbox cannot recognize a duplicate.
        """
        return False

    @cached_property
    def shows_duplicates(self) -> bool:
        """Whether an unknown outcome is archived for all recipients that it serves."""
        return False

    @cached_property
    def may_resend(self) -> bool:
        """Whether ``send.unknown = "resend"`` applies to its unknown outcomes."""
        return True

    @cached_property
    def receipt_spec(self) -> ReceiptSpec | None:
        """How its receipts are read, if it can send any."""
        return None

    @property
    def receipt_key(self) -> SecretStr | None:
        """The key with which it signs its receipts, if it does."""
        return None

    @property
    def own_sender(self) -> str | None:
        """For email: the From address of an email that names no sender, if it is known."""
        return None

    @property
    def has_code_templates(self) -> bool:
        """Whether any of its ``templates`` has ``authentication``."""
        return False

    @cached_property
    def takes_templates(self) -> bool:
        """Whether it can send a notification's ``provider_template``."""
        return False

    @cached_property
    def carried(self) -> frozenset[str]:
        """The ``FEATURES`` that an email may use if it is to go through this provider."""
        return frozenset()

    def _check_receipt_key(self, name: str) -> None:
        if problem := self.receipt_key_problem(self.receipt_spec):
            raise ValueError(f"{name}: {problem}")

    def receipt_key_problem(self, spec: ReceiptSpec | None) -> str | None:
        """Returns why the ``receipt_key`` cannot verify such receipts, if it cannot."""
        if spec is None or self.receipt_key is None:
            return None
        try:
            if spec.check == "standard-webhooks":
                read_signing_secret(self.receipt_key)
            elif spec.check in _PUBLIC_KEY_BYTES:
                check_public_key(self.receipt_key, _PUBLIC_KEY_BYTES[spec.check])
        except ValueError as error:
            return str(error)
        return None


class ProviderText(Strict):
    """A provider's own rule for a text that exceeds its profile's size limit."""

    truncate: bool | None = None
    """Whether to shorten such a text instead of refusing it. JSON data and email are never
    shortened. The default comes from the profile."""


class ProfileProvider(AnyProvider):
    """A provider that is called over HTTP, as its profile describes."""

    type: Literal["profile"]
    """"profile", "smtp" or "python"."""
    profile: Annotated[Profile, BeforeValidator(profile_named)] = Field(repr=False)
    """The name of a built-in or custom profile."""
    values: dict[str, str] = Field(default_factory=dict)
    """The values that the profile requires."""
    secrets: dict[str, SecretFile] = Field(default_factory=dict)
    """The secrets that the profile requires, as files."""
    tenant_values: tuple[str, ...] = ()
    """For SMS, WhatsApp and email: the profile's values that each tenant supplies in an account of
    its own, such as ["account", "sender"]. The provider then sends only for those tenants."""
    tenant_secrets: tuple[str, ...] = ()
    """Like tenant_values, for the profile's secrets, such as ["auth_token"]. The limits then apply
    to each account separately."""
    aws_role: bool = False
    """For Amazon SES and SNS: use the role of the pod, task or instance instead of values.key_id
    and secrets.secret_file. This needs the extra "aws"."""
    match: tuple[Match, ...] | None = Field(default=None, min_length=1)
    """The recipient URLs that the provider handles. This overrides the profile's match."""
    takes_idempotency_key: bool = False
    """Whether the provider deduplicates messages by id. The default comes from the profile."""
    answers: ResponseSpec = ResponseSpec()
    """Additions and overrides for how the profile reads responses."""
    text: ProviderText = ProviderText()
    templates: dict[TemplateName, TemplateAlias] = Field(default_factory=dict)
    """For SMS and WhatsApp: names that notifications can use as provider_template, each with this
    provider's template. With them, one name works at several providers."""
    ignores: tuple[IgnorableFeature, ...] = ()
    """For email: what may be dropped if the profile cannot carry it, such as ["unsubscribe"] for a
    provider that adds its own link. Otherwise such an email goes to the next provider."""
    receipts_topics: tuple[TopicArn, ...] = ()
    """The ARNs of the Amazon SNS topics from which receipts are accepted."""
    replies_callback: str | None = None
    """For SMS and WhatsApp: the name in callbacks.toml that gets every reply, as the event
    "sms.received" or "whatsapp.received". Without it, no reply's text is stored."""
    replies_routed_to: tuple[str, ...] = ()
    """For SMS and WhatsApp: names in callbacks.toml. Each gets the replies to the messages that
    named it, and replies_callback gets only the others."""
    only_own_replies: bool = False
    """For SMS and WhatsApp: a reply to a number that no provider of the channel has is not passed
    to a callback. An opt-out in it still applies. With Meta's Cloud API, this always holds."""
    mexican_mobile_prefix: bool = False
    """For SMS and WhatsApp: requests have a Mexican number as +521 and ten digits, not as +52."""
    click_tracking: bool = True
    """For an email API: false keeps the vendor from rewriting links. With true, the account's
    setting at the vendor applies, except to urgent email and secret templates."""
    report_clicks: bool = False
    """For an email API: true records the first click that the vendor reports, as clicked_at.
    Click tracking must be switched on at the vendor, and may need the recipients' consent."""
    url_file: SecretFile | None = None
    """A file with the URL to which requests go, instead of the recipient's URL."""
    allow: Networks = ()
    """Private networks that recipient URLs may point to, on any port. All other non-public
    addresses are rejected."""
    ports: tuple[Annotated[Whole, Field(ge=1, le=65535)], ...] = Field(
        default=(80, 443), min_length=1
    )
    """The ports allowed in recipient URLs."""
    schemes: tuple[Literal["https", "http"], ...] = Field(default=("https", "http"), min_length=1)
    """The schemes allowed in recipient URLs."""
    sandbox: HttpUrl | None = None
    """For development: the URL of a sandbox that receives the webhooks, push notifications and
    WhatsApp messages for other machines. A provider of the last two then needs no secrets. "notify
    up" sets it for every webhook provider, with NOTIFY_WEBHOOK_SANDBOX."""
    # May contain a password.
    proxy: ProxyUrl = Field(default=None, repr=False)
    """An HTTP proxy, optionally with a user and password."""
    proxy_hosts: tuple[HostPattern, ...] = ()
    """The hosts of recipient URLs that the proxy gets by name, such as "hooks.slack.com" or
    "*.example.com". Notify neither resolves them nor checks their addresses. For any other
    recipient, the proxy gets a checked address. A provider's fixed URL always goes by name."""
    ca_file: CertificateFile | None = Field(default=None, repr=False)
    """CA certificates (PEM) to trust instead of the system's."""

    @model_validator(mode="before")
    @classmethod
    def _take_defaults_of_profile(cls, values: Any, info: ValidationInfo) -> Any:
        """Fills in the defaults that depend on the profile.

        The breaker is off if requests go to the recipients' own servers, which fail independently.
        """
        if not isinstance(values, dict):
            return values
        try:
            profile = profile_named(values.get("profile"), info)
        except ValueError:
            return values
        found: dict[str, Any] = {"takes_idempotency_key": profile.takes_idempotency_key}
        if profile.request.to_recipient and not values.get("url_file"):
            found["breaker"] = {"enabled": False}
            if profile.request.signer == "web-push":
                found["schemes"] = ("https",)
        return found | values

    @model_validator(mode="wrap")
    @classmethod
    def _add_unknown_keys(
        cls, values: Any, validate: ModelWrapValidatorHandler[Self], info: ValidationInfo
    ) -> Self:
        """Adds the keys that the profile does not declare to the errors of a failed validation.

        An invalid field ends the validation before ``_check_names``, which would report them.
        """
        try:
            return validate(values)
        except ValidationError as error:
            errors = error.errors()
            invalid = {".".join(map(str, each["loc"])) for each in errors}
            if invalid & {"", "profile", "values", "secrets"}:
                raise
        given = keys_of(values.get("values", ()), values.get("secrets", ()))
        known = profile_named(values["profile"], info).declared_keys
        raise _all_of(unknown_keys((key for key in given if key not in invalid), known), errors)

    def _key_problems(self) -> Iterator[str]:
        yield from unknown_keys(keys_of(self.values, self.secrets), self.profile.declared_keys)
        yield from self._tenant_key_problems()
        yield from map(str, self.unusable_keys())

    def unusable_keys(self) -> Iterator[KeyProblem]:
        """Yields each value or secret that is missing, or has a form that cannot work."""
        profile, given = self.profile, keys_of(self.values, self.secrets)
        given += keys_of(self.tenant_values, (f"{name}_file" for name in self.tenant_secrets))
        spared = ("values.key_id", "secrets.secret_file") if self.aws_role else ()
        for key, required in profile.declared_keys.items():
            unused = key in spared or (self.has_sandbox_service and key.startswith("secrets."))
            if required and key not in given and not unused:
                yield KeyProblem(key, "is required by the profile")
        for choice in profile.choices:
            yield from choice.problems(given)
        yield from self._mistakes(tolerated=False)

    def _tenant_key_problems(self) -> Iterator[str]:
        profile = self.profile
        for kind, listed, declared, shared in (
            ("value", self.tenant_values, profile.values, self.values),
            ("secret", self.tenant_secrets, profile.secrets, self.secrets),
        ):
            for name in listed:
                key = f"tenant_{kind}s: {name}"
                if name not in declared:
                    known = ", ".join(sorted(declared)) or "none"
                    yield f"{key} is unknown; the profile has {known}"
                elif f"{kind}.{name}" in profile.host_placeholders:
                    yield f"{key} could change the host of a request, so no tenant can supply it"
                elif name in shared or f"{name}_file" in shared:
                    yield f"{key} is also in {kind}s; remove one of them"
                elif self.aws_role and name in ("key_id", "secret"):
                    yield f"{key} is replaced by aws_role"

    def _mistakes(self, *, tolerated: bool) -> Iterator[KeyProblem]:
        for name, declared in self.profile.values.items():
            found = declared.mistake(self.values[name]) if name in self.values else None
            if found and found.tolerated == tolerated:
                yield KeyProblem(f"values.{name}", found.advice)

    @model_validator(mode="after")
    def _check_names(self) -> Self:
        if self.aws_role:
            self._check_aws_role()
        if problems := list(self._key_problems()):
            raise _all_of(problems)
        if self.profile.request.signer == "standard-webhooks":
            for name in self.secrets.keys() & {"secret_file", "previous_file"}:
                try:
                    read_signing_secret(self.secrets[name])
                except ValueError as error:
                    raise ValueError(f"secrets.{name}: {error}") from None
        if self.receipt_spec is not None:
            self._check_receipt_key(f"secrets.{self.receipt_spec.secret}_file")
        if self.receipts_topics and not (self.receipt_spec and self.receipt_spec.format == "sns"):
            raise ValueError(f"receipts_topics: is not used by the profile {self.profile.name}")
        return self

    @model_validator(mode="after")
    def _check_templates(self) -> Self:
        spec, profile = self.profile.template, f"the profile {self.profile.name}"
        has_parts = not self.placeholders.isdisjoint(PART_PLACEHOLDERS)
        for name, alias in self.templates.items():
            if spec is None:
                raise ValueError(f"templates: is not used by {profile}")
            if problem := spec.problem_with(alias, has_parts=has_parts):
                raise ValueError(f"templates.{name}: {problem} by {profile}")
        return self

    @model_validator(mode="after")
    def _check_replies(self) -> Self:
        if not all(map(CALLBACK_NAME.fullmatch, self.replies_routed_to)):
            raise ValueError(f"replies_routed_to: must have names of {CALLBACK_NAME_RULE}")
        if self.replies_callback is None:
            if self.replies_routed_to:
                raise ValueError("replies_routed_to: needs replies_callback, for all other replies")
            return self
        if self.profile.replies is None:
            raise ValueError(f"replies_callback: the profile {self.profile.name} reads no replies")
        if not CALLBACK_NAME.fullmatch(self.replies_callback):
            raise ValueError(f"replies_callback: must be a name of {CALLBACK_NAME_RULE}")
        return self

    @model_validator(mode="after")
    def _check_phone_settings(self) -> Self:
        profile, replies = self.profile, self.profile.replies
        if self.mexican_mobile_prefix and not any(map(has_phone_numbers, profile.channels)):
            raise ValueError(f"mexican_mobile_prefix: is not used by the profile {profile.name}")
        if self.only_own_replies and not (replies and (replies.receiver or replies.to)):
            problem = f"the profile {profile.name} does not read to which number a reply went"
            raise ValueError(f"only_own_replies: {problem}")
        return self

    def _check_aws_role(self) -> None:
        if not self.profile.request.is_for_aws:
            raise ValueError(f"aws_role: is not used by the profile {self.profile.name}")
        if "key_id" in self.values or "secret_file" in self.secrets:
            raise ValueError(
                "aws_role: replaces values.key_id and secrets.secret_file; remove them"
            )
        if self.to_recipient and not self.matches:
            raise ValueError("match: is required, or the role's token would go to any recipient")

    @model_validator(mode="after")
    def _check_secret_urls(self) -> Self:
        secrets = {f"secrets.{name}": each for name, each in self.secrets.items()}
        for key, secret in {"url_file": self.url_file, **secrets}.items():
            try:
                if secret and "://" in (text := secret.get_secret_value()):
                    urlsplit(text)
            except ValueError:
                raise ValueError(f"{key}: holds a URL whose host is not valid") from None
        return self

    @model_validator(mode="after")
    def _check_target(self) -> Self:
        if self.url_file is not None and not self.profile.request.to_recipient:
            raise ValueError("url_file: this profile sets its own URL")
        if self.url_file is not None and "push" in self.profile.channels:
            raise ValueError("url_file: is not used for push")
        if self.url_file is not None and self.match is None:
            raise ValueError("url_file: needs match, to say which recipients it stands for")
        for key in ("allow", "ports", "schemes"):
            if key in self.model_fields_set and not self.to_recipient:
                raise ValueError(
                    f"{key}: applies to recipient URLs, but this provider has a fixed URL"
                )
        if self.proxy_hosts and "proxy" not in self.model_fields_set:
            raise ValueError('proxy_hosts: needs proxy, such as "http://proxy.example.com:3128"')
        # A secret that is only used for signing is not sent.
        sent = {TOKEN, *(f"secret.{name.removesuffix('_file')}" for name in self.secrets)}
        if self.to_recipient and not self.matches and sent & self.profile.placeholders():
            raise ValueError("match: is required, or a secret would be sent to any recipient")
        return self

    @model_validator(mode="after")
    def _check_urls(self) -> Self:
        """Checks that the values which serve as base URLs are HTTP URLs.

        Skips URLs in secrets: a process that may not read a secret gets a dummy text for it.
        """
        token = self.profile.token
        for url in (self.profile.request.url, token.url if token else ""):
            start = PLACEHOLDER.match(url)
            name = start[1] if start else ""
            if name.startswith("value.") and not HTTP.match(self.given.get(name, "")):
                key = name.replace("value.", "values.")
                raise ValueError(f"{key}: must be a URL with http:// or https:// and a host")
        return self

    @model_validator(mode="after")
    def _check_click_tracking(self) -> Self:
        if not self.click_tracking and not self.profile.no_click_tracking:
            problem = f"the profile {self.profile.name} cannot switch it off; do that at the vendor"
            raise ValueError(f"click_tracking: {problem}")
        _check_report_clicks(self)
        return self

    @model_validator(mode="after")
    def _check_unit_of_channel(self) -> Self:
        if self.limits.unit == "segments" and "sms" not in self.profile.channels:
            raise ValueError("limits.unit: segments are for sms only")
        return self

    @cached_property
    def has_accounts(self) -> bool:
        return bool(self.tenant_values or self.tenant_secrets)

    @cached_property
    def matches(self) -> Sequence[Match]:
        return self.profile.match if self.match is None else self.match

    @cached_property
    def to_recipient(self) -> bool:
        return self.profile.request.to_recipient and self.url_file is None

    @cached_property
    def is_webhook_gateway(self) -> bool:
        return "webhook" in self.profile.channels and not self.profile.request.to_recipient

    @cached_property
    def has_sandbox_service(self) -> bool:
        """Whether the sandbox stands in for a push service or for WhatsApp."""
        return self.sandbox is not None and {*self.profile.channels} <= {*SANDBOX_SERVICES}

    @property
    def is_diverted(self) -> bool:
        """A webhook to a fixed URL is not diverted."""
        return bool(self.sandbox) and (self.to_recipient or self.has_sandbox_service)

    @cached_property
    def size_limit(self) -> int:
        """The lowest of the profile's size limits, in whatever unit, or 0 if it has none."""
        text = self.profile.text
        limits = text.max_characters, text.max_bytes, text.max_request_bytes
        return min(filter(None, limits), default=0) or max((e.max for e in text.parts), default=0)

    @cached_property
    def truncates(self) -> bool:
        return self.profile.text.truncate if self.text.truncate is None else self.text.truncate

    @cached_property
    def takes_templates(self) -> bool:
        return self.profile.template is not None

    @property
    def has_code_templates(self) -> bool:
        return any(each.authentication for each in self.templates.values())

    @property
    def suggestion(self) -> str | None:
        """A setting that ``config check`` recommends, if there is one."""
        if self.aws_role and find_spec("botocore") is None:
            return NEEDS_BOTOCORE
        if mistakes := "; ".join(map(str, self._mistakes(tolerated=True))):
            return mistakes
        if self.text.truncate and (self.is_email_api or not self.size_limit):
            return f"remove text.truncate, which has no effect with the profile {self.profile.name}"
        contact = self.all_values.get("contact", "")
        if self.profile.request.signer == "web-push" and _LOCAL_CONTACT.search(contact):
            return "set values.contact to a public address; Apple refuses every push with this one"
        if self.profile.suggested_limits and not (self.limits.any or self.has_sandbox_service):
            # Imported late: only this hint needs tomlkit.
            from notify.config.toml_editing import assignment

            limits = assignment("limits", self.profile.suggested_limits)
            return f"set {limits}, to stay within the vendor's usual limits"
        if self.countries or not self.profile.ambiguous_countries:
            return None
        return (
            f"set countries to the country codes that its account serves. Until then it gets all"
            f" numbers except {', '.join(self.profile.ambiguous_countries)}, which it could misread"
        )

    @cached_property
    def placeholders(self) -> frozenset[str]:
        return self.profile.placeholders()

    @cached_property
    def reads_recipients_query(self) -> bool:
        return any(name.startswith(OF_RECIPIENT) for name in self.placeholders)

    @cached_property
    def all_values(self) -> dict[str, str]:
        """The configured values with their defaults."""
        declared = self.profile.values.items()
        return {name: each.default for name, each in declared if each.default} | self.values

    @property
    def own_sender(self) -> str | None:
        return self.given.get("value.sender")

    @cached_property
    def is_email_api(self) -> bool:
        return self.profile.composes_email

    @cached_property
    def shows_duplicates(self) -> bool:
        return self.profile.shows_duplicates and not self.takes_idempotency_key

    @cached_property
    def may_resend(self) -> bool:
        return self.takes_idempotency_key or not self.is_email_api

    @cached_property
    def carried(self) -> frozenset[str]:
        return carried_by(self.placeholders).union(self.ignores)

    @cached_property
    def carried_texts(self) -> list[str]:
        """Returns the names of the email's texts that the request carries.

        An email's ``body`` and ``html`` are alternatives, so it needs only one of these.
        """
        used = self.placeholders
        carried = [name for name, names in _TEXT_PLACEHOLDERS.items() if not used.isdisjoint(names)]
        # A profile with neither sends other content on purpose.
        return carried or [*_TEXT_PLACEHOLDERS]

    @property
    def all_answers(self) -> ResponseSpec:
        """The profile's rules for responses, with this provider's overrides."""
        return self.profile.answers.after(self.answers)

    @cached_property
    def receipt_spec(self) -> ReceiptSpec | None:
        spec = self.profile.receipts
        if spec is None or spec.codes is not None:
            return spec
        return spec.model_copy(update={"codes": self.all_answers.codes})

    @property
    def receipt_key(self) -> SecretStr | None:
        spec = self.profile.receipts
        return self.secrets.get(f"{spec.secret}_file") if spec and spec.secret else None

    @property
    def given(self) -> dict[str, str]:
        """The values of the placeholders ``value.*`` and ``secret.*``. Must never be shown."""
        defaults = {n: v.default for n, v in self.profile.values.items() if v.default is not None}
        values = {f"value.{name}": text for name, text in {**defaults, **self.values}.items()}
        # A default can contain other values, as a URL contains its region.
        for name in defaults.keys() - self.values.keys():
            filled = PLACEHOLDER.sub(lambda found: values.get(found[1], found[0]), defaults[name])
            values[f"value.{name}"] = filled
        secrets = {
            f"secret.{name.removesuffix('_file')}": secret.get_secret_value()
            for name, secret in self.secrets.items()
        }
        return {**values, **secrets}


class CallbackProvider(ProfileProvider):
    """The provider that a table of ``callbacks.toml`` adds to channel webhook."""

    @cached_property
    def to_recipient(self) -> bool:
        """Always true: an application is treated like any receiver, so a slow one delays nobody
        else."""
        return True


class EndpointProvider(ProfileProvider):
    """The provider that ``encryption.key_file`` adds to channel webhook, for tenants' endpoints."""

    @classmethod
    def beside(cls, providers: Sequence[AnyProvider], sandbox: str | None) -> Self:
        """Builds the provider for endpoints from the channel's configured providers.

        It reaches the networks that the first provider for any recipient's URL reaches.
        """
        like = (e for e in providers if isinstance(e, ProfileProvider) and e.to_recipient)
        first = next((each for each in like if not each.matches), None)
        return cls._like(first, "plain", match=[{"host": ENDPOINT_HOST}], sandbox=sandbox)

    def with_profile(self, name: str, success_codes: Sequence[int] = ()) -> Self:
        """The settings for the requests to one kind of endpoint. Each brings its own secret."""
        unused = {"secret_file": SecretStr(new_secret())} if name == SIGNED else {}
        codes = [{"status": status, "outcome": "sent"} for status in success_codes]
        answers = {"answers": {"codes": codes}} if codes else {}
        return self._like(self, name, secrets=unused, text={"truncate": True}, **answers)

    @classmethod
    def _like(cls, other: ProfileProvider | None, profile: str, **values: Any) -> Self:
        own = {"name": ENDPOINTS_PROVIDER, "type": "profile", "profile": profile, **values}
        shared = {name: getattr(other, name) for name in _NETWORK_KEYS} if other else {}
        return cls.model_validate(own).model_copy(update=shared)


def _all_of(problems: Iterable[str], earlier: Iterable[Any] = ()) -> ValidationError:
    """An error that a validator raises to report several problems, after pydantic's own."""
    errors: list[Any] = [
        {"type": "value_error", "input": None, "ctx": {"error": ValueError(each)}}
        for each in problems
    ]
    return ValidationError.from_exception_data("provider", [*earlier, *errors])


class OAuth2Settings(Strict):
    """Where the access token comes from that a mail server takes in the place of a password.

    A program that prints it, a file that somebody else keeps fresh, or a server that gives it to
    whoever knows the secret of an application (client credentials, RFC 6749, section 4.4).
    """

    # May contain a password.
    command: tuple[str, ...] | None = Field(default=None, min_length=1, repr=False)
    """A program that prints the token."""
    token_file: InstanceOf[SecretStr] | Path | None = None
    """A file that contains the token, which another program keeps up to date."""
    token_url: HttpUrl | None = None
    """The token endpoint for the client credentials grant."""
    client_id: str | None = None
    """The OAuth client id."""
    client_secret_file: SecretFile | None = None
    """The OAuth client secret."""
    scope: str | None = None
    """The OAuth scope."""
    lifetime: Duration = Field(default=300.0, ge=1.0)
    """How long a token is cached if its expiry is not known."""

    @model_validator(mode="after")
    def _check(self) -> Self:
        if sum(each is not None for each in (self.command, self.token_file, self.token_url)) != 1:
            raise ValueError("needs one of command, token_file and token_url")
        login = (self.client_id, self.client_secret_file)
        if self.token_url is None and any((*login, self.scope)):
            raise ValueError("client_id, client_secret_file and scope go with token_url only")
        if self.token_url is not None:
            if None in login:
                raise ValueError("token_url needs client_id and client_secret_file")
            parts = urlsplit(self.token_url)
            if parts.scheme != "https" and not is_loopback(parts.hostname or ""):
                raise ValueError("token_url must start with https://, or a secret could be read")
        return self


class SmtpProvider(AnyProvider):
    """A mail server that takes our messages."""

    UNITS = ("messages", "bytes")

    type: Literal["smtp"]
    """"profile", "smtp" or "python"."""
    host: str = Field(min_length=1)
    """The mail server."""
    port: Annotated[Whole, Field(ge=1, le=65535)] = 25
    """The mail server's port."""
    security: Literal["none", "starttls", "tls"] = "starttls"
    """"starttls" or "tls". Use "none" only for a server on this machine."""
    ca_file: CertificateFile | None = Field(default=None, repr=False)
    """CA certificates (PEM) to trust instead of the system's."""
    username: str | None = None
    """The user name, used with password_file or oauth2."""
    password_file: SecretFile | None = None
    """The password."""
    oauth2: OAuth2Settings | None = None
    """A token instead of a password (XOAUTH2)."""
    sender: str = Field(pattern=r"^[^@\s]+@[^@\s]+$")
    """The From address."""
    sender_name: str | None = None
    """The display name of the From address."""
    reply_to: MailboxField | None = None
    """The Reply-To address."""
    unsubscribe_mailto: MailboxField | None = None
    """An email address for unsubscribing, offered in addition to a notification's unsubscribe
    URL."""
    dkim: DkimSettings | None = None
    """Signs every email with DKIM."""
    click_tracking: bool = True
    """false adds the headers that keep Mailgun, Postmark and SendGrid from rewriting links.
    Urgent email and secret templates always have them."""
    report_clicks: bool = False
    """true records the first click on a link that the vendor reports, as clicked_at.
    Click tracking must be switched on at the vendor, and may need the recipients' consent."""
    receipts: Annotated[MailProfile | None, BeforeValidator(mail_profile_named)] = Field(
        default=None, repr=False
    )
    """How the provider reports delivery: "ses", "mailgun", "postmark", "resend", "sendgrid", "dsn"
    for bounce emails, or a custom profile."""
    receipts_secret_file: SecretFile | None = None
    """The key with which the provider signs its receipts."""
    receipts_topics: tuple[TopicArn, ...] = ()
    """The ARNs of the Amazon SNS topics from which receipts are accepted."""

    @property
    def own_sender(self) -> str | None:
        return self.sender

    @property
    def obeys_envelope(self) -> bool:
        """Whether it sends only to the envelope's recipients, as SMTP requires."""
        return not _MAY_READ_HEADERS.search(self.host)

    @property
    def suggestion(self) -> str | None:
        """A setting that ``config check`` recommends, if there is one."""
        if self.dkim and _SES_HOST.search(self.host):
            return (
                "remove dkim, and set up DKIM at Amazon SES. It replaces Message-ID and Date, which"
                " breaks Notify's signature"
            )
        if self.dkim and self.dkim.key.algorithm == "ed25519-sha256":
            return (
                "use an RSA key for dkim. Gmail and Outlook do not verify Ed25519, and offer"
                " one-click unsubscribe only for signed email"
            )
        return None

    @model_validator(mode="after")
    def _check(self) -> Self:
        if self.password_file is not None and self.oauth2 is not None:
            raise ValueError("password_file and oauth2 exclude each other")
        if (self.username is None) != (self.password_file is None and self.oauth2 is None):
            raise ValueError("username and password_file go together, or username and oauth2")
        if self.username is not None and self.security == "none" and not is_loopback(self.host):
            raise ValueError("username needs security starttls or tls, or a server on this machine")
        if self.ca_file is not None and self.security == "none":
            raise ValueError("ca_file needs security starttls or tls")
        return self

    @model_validator(mode="after")
    def _check_receipts(self) -> Self:
        spec = self.receipt_spec
        needs = {
            "receipts_secret_file": spec is not None and spec.check != "secret",
            "receipts_topics": spec is not None and spec.format == "sns",
        }
        for key, needed in needs.items():
            if needed != bool(getattr(self, key)):
                by = f"by receipts {self.receipts.name}" if self.receipts else "without receipts"
                raise ValueError(f"{key}: is {'required' if needed else 'not used'} {by}")
        self._check_receipt_key("receipts_secret_file")
        _check_report_clicks(self)
        return self

    @cached_property
    def carried(self) -> frozenset[str]:
        return frozenset(FEATURES)

    @cached_property
    def receipt_spec(self) -> ReceiptSpec | None:
        return self.receipts.receipts if self.receipts else None

    @property
    def receipt_key(self) -> SecretStr | None:
        return self.receipts_secret_file


def reports_clicks(provider: AnyProvider) -> bool:
    return isinstance(provider, ProfileProvider | SmtpProvider) and provider.report_clicks


def _check_report_clicks(provider: ProfileProvider | SmtpProvider) -> None:
    spec = provider.receipt_spec
    if provider.report_clicks and not (spec and spec.clicked):
        raise ValueError(
            "report_clicks: needs receipts that have clicks, such as those of Amazon SES, Mailgun,"
            " Postmark, Resend and SendGrid"
        )
    if provider.report_clicks and not provider.click_tracking:
        raise ValueError("report_clicks: cannot be combined with click_tracking = false")


def load_class(name: str) -> Callable[..., Any]:
    """Imports a provider's class and checks its signatures. Raises ``ValueError``."""
    module, colon, attribute = name.partition(":")
    registered = [] if colon else list(entry_points(group=GROUP, name=name))
    if not colon and len(registered) != 1:
        raise ValueError(
            f"{'two packages have an' if registered else 'no package has an'} entry point {name}"
            f" in {GROUP}; a class is written package.module:Class"
        )
    try:
        found = getattr(import_module(module), attribute) if colon else registered[0].load()
    except Exception as error:
        if colon and isinstance(error, AttributeError):
            raise ValueError(f"module {module} has no {attribute}") from None
        raise ValueError(f"cannot be imported: {type(error).__name__}") from None
    if not inspect.isclass(found):
        raise ValueError("is not a class")
    _check_call(found, "must take name, values and secrets", "name", {}, {})
    send = getattr(found, "send", None)
    if not callable(send):
        raise ValueError("has no method send(notification, *, deadline)")
    _check_call(send, "send must take a notification and deadline=", None, None, deadline=1.0)
    carries = getattr(found, "email_features", ())
    if not isinstance(carries, tuple | list | set | frozenset) or any(
        each not in FEATURES for each in carries
    ):
        raise ValueError(f"email_features must be a tuple of some of {', '.join(FEATURES)}")
    return found


def _check_call(target: Callable[..., Any], problem: str, *args: Any, **options: Any) -> None:
    try:
        inspect.signature(target).bind(*args, **options)
    except (TypeError, ValueError):
        raise ValueError(problem) from None


def _loadable(name: str) -> str:
    load_class(name)
    return name


class PythonProvider(AnyProvider):
    """A third-party class: an entry point of ``notify.providers``, or ``package:Class``."""

    type: Literal["python"]
    """"profile", "smtp" or "python"."""
    class_name: Annotated[str, AfterValidator(_loadable)] = Field(alias="class")
    """"package.module:Class", or an entry point of notify.providers."""
    values: dict[str, Any] = Field(default_factory=dict)
    """The values that are passed to the class."""
    secrets: dict[Annotated[str, Field(pattern=r"_file$")], SecretFile] = Field(
        default_factory=dict
    )
    """The secrets that are passed to the class, as files."""
    takes_idempotency_key: bool = False
    """Whether the provider deduplicates messages by id."""
    match: tuple[Match, ...] = ()
    """The recipient URLs that the provider handles."""

    @cached_property
    def matches(self) -> Sequence[Match]:
        return self.match

    @property
    def own_sender(self) -> str | None:
        sender = self.values.get("sender")
        return sender if isinstance(sender, str) else None

    @cached_property
    def takes_templates(self) -> bool:
        return bool(getattr(load_class(self.class_name), "takes_templates", False))

    @cached_property
    def carried(self) -> frozenset[str]:
        """The ``email_features`` that the class declares; by default, attachments and
        unsubscribe."""
        declared = getattr(load_class(self.class_name), "email_features", None)
        return frozenset(("attachments", "unsubscribe") if declared is None else declared)


class BuiltInProvider(AnyProvider):
    """Notify itself, as the only provider of a channel that needs no other service."""

    type: Literal["built-in"]
    """"built-in". Such a provider needs a table only if you want to give it limits."""


ProviderField = Annotated[
    ProfileProvider | SmtpProvider | PythonProvider | BuiltInProvider, Field(discriminator="type")
]


def build_provider_validators() -> None:
    """Builds the schemas that ``Settings`` and all channels share. Each would build its own."""
    for model in (Profile, ProfileProvider, SmtpProvider, PythonProvider, BuiltInProvider):
        model.model_rebuild()
