"""Reads the providers of release 0.1: the types ``http-sms`` and ``webhook``, and old keys.

Each such provider gets a profile of its own, which makes the requests that its table describes.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from typing import Annotated, Any, Final, Literal, Self, TypeVar

from pydantic import Field, SecretStr, ValidationError, model_validator

from notify.config.profile_keys import ProfileSecret, ProfileValue
from notify.config.profiles import (
    PLACEHOLDER,
    HeaderName,
    MailProfile,
    OutcomeRule,
    Profile,
    RequestSpec,
    ResponseSpec,
    Scalar,
    Status,
    shipped,
    shipped_names,
)
from notify.config.types import Duration, HttpUrl, SecretFile, Strict, describe_error

_HeaderValue = Annotated[str, Field(pattern=r"^[^\r\n\x00]*$")]
_Keys = TypeVar("_Keys", bound=Strict)

_SMS_PLACEHOLDERS: Final = frozenset({"id", "recipient", "body", "priority", "validity"})
FIRST_PROFILES: Final = frozenset(
    {"dingtalk", "feishu", "generic-http", "gotify", "ntfy", "plain", "push", "slack"}
    | {"standard-webhooks", "twilio", "wecom", "wecom-app"}
)
"""The profiles that 0.1 shipped. A site's own profile may have the name of any later one."""
# The prefix of the secrets that carry a provider's ``headers`` and ``token_file``.
_OLD_SECRET: Final = "old_"


class OldAnswerRule(OutcomeRule):
    """One of ``[[providers.answers]]``. A condition that is not set always holds."""

    status: tuple[Status, ...] | None = None
    field: str | None = None
    values: tuple[Scalar, ...] | None = None
    not_values: tuple[Scalar, ...] = ()
    slow_down: bool = False

    @model_validator(mode="after")
    def _check_conditions(self) -> Self:
        if self.status is None and self.field is None:
            raise ValueError("needs status or field")
        return self


class OldAnswers(ResponseSpec):
    """A profile's way to read responses, with old rules that are tried first."""

    rules: tuple[OldAnswerRule, ...] = ()
    suppress_gone: bool = False
    """Whether a rule with the reason ``endpoint_gone`` also suppresses the recipient."""


class OldProfile(Profile):
    """A profile with the old keys of one provider applied to it."""

    def placeholders(self) -> frozenset[str]:
        """Omits the old headers and token, which need no ``match``: they never did."""
        own = f"secret.{_OLD_SECRET}"
        return frozenset(name for name in super().placeholders() if not name.startswith(own))


class OldHttpKeys(Strict):
    """The old keys that every provider over HTTP had."""

    headers: dict[HeaderName, _HeaderValue] = Field(default_factory=dict)
    token_file: SecretFile | None = None
    answers: tuple[OldAnswerRule, ...] = ()


class OldSmsKeys(Strict):
    """The keys of ``type = "http-sms"``."""

    url: HttpUrl
    method: Literal["POST", "PUT"] = "POST"
    body: dict[str, Any] = Field(default={"to": "{recipient}", "text": "{body}", "id": "{id}"})
    id_field: str = "id"
    max_validity: Duration = Field(default=36_000.0, ge=1.0, le=7 * 86400.0)


def translate_provider(
    provider: dict[str, Any],
    profiles: Mapping[str, Profile | MailProfile | None],
    find_file: Callable[[str], str],
) -> Iterator[str]:
    """Rewrites one table of ``[[providers]]``, and yields a note for each old key in it.

    Raises ``ValueError`` with a line for each wrong old key.
    """
    kind = provider.get("type")
    profile: object = None
    if kind == "python" and provider.pop("ca_file", None) is not None:
        yield "ca_file: has no effect; pass it to the class in values"
    elif kind == "http-sms":
        profile = _sms_profile(_take(OldSmsKeys, provider))
        yield 'type: "http-sms" is deprecated; use the profile generic-http, or one of your own'
    elif kind == "webhook":
        profile = _webhook_profile(provider, find_file)
        yield f'type: "webhook" is deprecated; use the profile {profile.name}'
    elif kind == "profile" and isinstance(name := provider.get("profile"), str):
        replacements = {
            "headers": "request.headers in a profile of your own",
            "token_file": "secrets.token_file",
            "answers": "the table [providers.answers]",
        }
        old = [key for key in replacements if _is_old(key, provider)]
        yield from (f"{key}: is deprecated; use {replacements[key]}" for key in old)
        named = profiles.get(name, shipped(name) if name in shipped_names() else None)
        if isinstance(named, Profile):
            yield from _drop_url_rules(provider, named)
        if old:
            profile = named
    if not isinstance(profile, Profile):
        return
    keys = _take(OldHttpKeys, provider)
    _apply(keys, profile, provider)
    matched = profile.match or "match" in provider or "url_file" in provider
    if (keys.token_file or keys.headers) and profile.request.to_recipient and not matched:
        key = "token_file" if keys.token_file else "headers"
        yield f"{key}: is sent to every URL that a caller names; restrict that with match"


def _drop_url_rules(provider: dict[str, Any], profile: Profile) -> Iterator[str]:
    """Release 0.1 took the rules for recipient URLs on every provider, and ignored some."""
    if profile.request.to_recipient and "url_file" not in provider:
        return
    for key in ("allow", "ports", "schemes"):
        if provider.pop(key, None) is not None:
            yield f"{key}: has no effect, because this provider has a fixed URL; remove it"


def _is_old(key: str, provider: Mapping[str, Any]) -> bool:
    """``answers`` was a list of rules, and is a table today."""
    return key in provider and (key != "answers" or isinstance(provider[key], list))


def _take(model: type[_Keys], provider: dict[str, Any]) -> _Keys:
    """Moves the model's keys out of a provider's table."""
    values = {key: provider.pop(key) for key in model.model_fields if _is_old(key, provider)}
    try:
        return model.model_validate(values)
    except ValidationError as error:
        lines = (f"{'.'.join(map(str, e['loc']))}: {describe_error(e)}" for e in error.errors())
        raise ValueError("\n".join(lines)) from None


def _sms_profile(keys: OldSmsKeys) -> Profile:
    # Values are not searched for placeholders, so they carry all text that must stay as it is.
    literals = {"url": keys.url}

    def protect(found: re.Match[str], kept: frozenset[str]) -> str:
        if found[1] in kept:
            return found[0]
        name = f"text_{len(literals)}"
        literals[name] = found[0]
        return f"{{value.{name}}}"

    def convert(value: Any, kept: frozenset[str] = _SMS_PLACEHOLDERS) -> Any:
        if isinstance(value, dict):
            return {convert(key, frozenset()): convert(each) for key, each in value.items()}
        if isinstance(value, list):
            return [convert(each) for each in value]
        if isinstance(value, str):
            return PLACEHOLDER.sub(lambda found: protect(found, kept), value)
        return value

    request = RequestSpec(
        method=keys.method,
        url="{value.url}",
        headers={"Idempotency-Key": "{id}"},
        json=convert(keys.body),
        max_validity=keys.max_validity,
    )
    changes = {
        "request": request,
        "values": {name: ProfileValue(about=name, default=text) for name, text in literals.items()},
        "secrets": {},
        "priorities": {"bulk": "normal"},
        "answers": ResponseSpec(id=keys.id_field or None),
        "receipts": None,
        "replies": None,
    }
    return shipped("generic-http").model_copy(update=changes)


def signing_secret_names(text: str) -> list[str]:
    """``signing_secret_files`` may be one string with commas, to fit into a variable."""
    return [name.strip() for name in text.split(",") if name.strip()]


def _webhook_profile(provider: dict[str, Any], find_file: Callable[[str], str]) -> Profile:
    names = provider.pop("signing_secret_files", [])
    if isinstance(names, str):
        names = signing_secret_names(names)
    if not isinstance(names, list) or len(names) > 2:
        raise ValueError("signing_secret_files: must be a list of at most two files")
    paths = [find_file(str(name)) for name in names]
    provider["secrets"] = dict(zip(("secret_file", "previous_file"), paths, strict=False))
    return shipped("standard-webhooks" if names else "plain")


def _apply(keys: OldHttpKeys, profile: Profile, provider: dict[str, Any]) -> None:
    """Makes the provider use a copy of the profile that has its headers, token and rules."""
    secrets: dict[str, SecretStr] = {}
    headers: dict[str, str] = {}
    # The profile's own headers win over the token, and the token over the provider's headers.
    taken = {name.lower() for name in profile.request.headers}
    if keys.token_file is not None and "authorization" not in taken:
        taken.add("authorization")
        secrets[f"{_OLD_SECRET}token"] = keys.token_file
        headers["Authorization"] = f"Bearer {{secret.{_OLD_SECRET}token}}"
    for number, (header, text) in enumerate(keys.headers.items()):
        if header.lower() not in taken and text.strip():
            # As a secret, the value is redacted wherever a response quotes it.
            secrets[f"{_OLD_SECRET}{number}"] = SecretStr(text.strip())
            # The request replaces these two only if they are spelt as it spells them.
            spelt = (
                header.title() if header.lower() in ("authorization", "content-type") else header
            )
            headers[spelt] = f"{{secret.{_OLD_SECRET}{number}}}"
    answers = OldAnswers.model_construct(
        **vars(profile.answers), rules=keys.answers, suppress_gone=provider["type"] == "webhook"
    )
    changes = {
        "request": profile.request.model_copy(
            update={"headers": headers | profile.request.headers}
        ),
        "secrets": profile.secrets | {name: ProfileSecret(about=name) for name in secrets},
        "answers": answers,
    }
    if provider["type"] == "http-sms":
        provider["values"] = {"url": profile.values["url"].default}
    provider["type"] = "profile"
    provider["profile"] = OldProfile.model_construct(**vars(profile) | changes)
    if isinstance(given := provider.setdefault("secrets", {}), dict):
        given |= {f"{name}_file": secret for name, secret in secrets.items()}
