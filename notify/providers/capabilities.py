"""Whether a provider can send a notification, as far as its settings show that in advance. Pure."""

from typing import Final
from urllib.parse import urlsplit

from notify.config.email_placeholders import is_mistyped, least_request_bytes
from notify.config.profiles import shipped, shipped_names
from notify.config.providers import AnyProvider, ProfileProvider
from notify.config.senders import allows_sender
from notify.core.fields.devices import Device
from notify.core.fields.email_features import features_of
from notify.core.notification import Notification
from notify.core.outcomes import CannotSend
from notify.providers.template_choice import template_for

# Only the conversion of a finished email shows whether a provider without MIME can send it.
_LEFT_TO_CONVERSION: Final = ("mime", "reply_to", "recipient_name")
# The built-in webhook profiles that need credentials, by the host that they match.
PROFILES_WITH_CREDENTIALS: Final = {
    "api.telegram.org": "telegram",
    "events.pagerduty.com": "pagerduty",
    "matrix.to": "matrix",
    "qyapi.weixin.qq.com": "wecom-app",
    "slack.com": "slack-bot",
}


def cannot_send(provider: AnyProvider, notification: Notification) -> str | None:
    """Returns why the provider cannot send the notification, if that is known in advance.

    Routing passes over such a provider. The text must not contain personal data.
    """
    if cause := _cannot_carry(provider, notification):
        return cause
    try:
        template_for(provider, notification)
    except CannotSend as failure:
        return failure.detail
    return None


def template_refusal(provider: AnyProvider, notification: Notification) -> CannotSend | None:
    """Returns why the provider refuses the template or its values, if it refuses nothing else."""
    try:
        template_for(provider, notification)
    except CannotSend as failure:
        return None if _cannot_carry(provider, notification) else failure.with_traceback(None)
    return None


def refuses_length(provider: AnyProvider, notification: Notification) -> bool:
    """Whether the body alone has more characters than the provider takes."""
    if not isinstance(provider, ProfileProvider) or provider.truncates:
        return False
    limit = provider.profile.text.max_characters
    return bool(limit and len(notification.body or "") > limit)


def email_size_problem(provider: ProfileProvider, notification: Notification) -> str | None:
    """Why an email is certainly too large for the vendor's API, judged without building it."""
    if provider.is_email_api and (limit := provider.profile.text.max_request_bytes):
        size = least_request_bytes(notification, provider.placeholders)
        if size > limit:
            return f"the request has at least {size} bytes; {provider.profile.name} takes {limit}"
    return None


def device_refusal(provider: AnyProvider, address: str) -> str | None:
    """For push: why the provider cannot send to a device whose address names it."""
    device = Device.parse(address)
    if isinstance(provider, ProfileProvider):
        for_browsers = provider.profile.request.to_recipient
        if device.is_browser != for_browsers:
            form = "ENDPOINT#P256DH.AUTH" if for_browsers else "TOKEN"
            return f"must have the form {provider.name}:{form}"
    if provider.matches and not any(each.holds(device.token) for each in provider.matches):
        return f"has an endpoint that the provider {provider.name} does not match"
    return None


def _cannot_carry(provider: AnyProvider, notification: Notification) -> str | None:
    if isinstance(provider, ProfileProvider) and (cause := _beyond_profile(provider, notification)):
        return cause
    if notification.channel == "push":
        problem = device_refusal(provider, notification.recipient)
        return problem and f"the recipient {problem}"
    if provider.countries and not notification.recipient.startswith(provider.countries):
        return f"sends only to {', '.join(provider.countries)}"
    only_template = notification.provider_template and not notification.body
    if only_template and not provider.takes_templates:
        return "has no templates, and the notification has no body"
    if features := features_of(notification):
        if notification.mime is not None:
            features = tuple(each for each in features if each not in _LEFT_TO_CONVERSION)
        if missing := [each for each in features if each not in provider.carried]:
            return f"cannot carry {', '.join(sorted(missing))}"
        sender, allowed = notification.sender, provider.senders
        if sender is not None and allowed is not None and not allows_sender(allowed, sender):
            return "does not list this sender"
    return None


def _beyond_profile(provider: ProfileProvider, notification: Notification) -> str | None:
    profile = provider.profile
    if notification.channel == "webhook" and (needed := _needed_profile(provider, notification)):
        return f"cannot post to this URL, which needs: notify providers add {needed}"
    for code in () if provider.countries else profile.ambiguous_countries:
        if notification.recipient.startswith(code):
            return f"could misread a {code} number, unless countries lists {code}"
    if notification.channel == "email" and not any(
        getattr(notification, name) for name in (*provider.carried_texts, "mime")
    ):
        return f"cannot carry {'body' if notification.body else 'html'}"
    if profile.attachment_types_match_names and any(
        is_mistyped(each.name, each.type) for each in notification.attachments
    ):
        return "cannot carry an attachment whose type differs from its name's extension"
    if profile.refuses_empty_attachments and any(
        each.size == 0 for each in notification.attachments
    ):
        return "cannot carry an empty attachment"
    return email_size_problem(provider, notification)


def _needed_profile(provider: ProfileProvider, notification: Notification) -> str | None:
    """Returns the profile without whose credentials a general provider's post would be refused.

    Slack, for example, refuses it with the status 200, which would count as sent.
    """
    is_general = type(provider) is ProfileProvider and provider.to_recipient
    if not is_general or provider.matches or provider.profile.name not in shipped_names():
        return None
    url = notification.recipient
    name = PROFILES_WITH_CREDENTIALS.get(urlsplit(url).hostname or "")
    return name if name and any(each.holds(url) for each in shipped(name).match) else None
