"""Sends one message directly through a provider, and explains what came of it."""

from collections.abc import Mapping
from typing import Any, Final

from notify.cli.context import echo
from notify.config import AnyProvider, Settings
from notify.config.destinations import sandbox_names
from notify.core.channels import CHANNEL_SPECS
from notify.core.fields.devices import Device
from notify.core.lifecycle.sandbox import went_to_sandbox
from notify.core.notification import Notification
from notify.core.outcomes import Accepted, DeliveryFailure, Outcome
from notify.errors import InvalidInput
from notify.formats.recipients import read_recipient
from notify.providers import build_provider
from notify.providers.explanations import explain, is_vendors_meaning, meaning
from notify.providers.remedies import diagnose

TRIAL_BODY: Final = "This is a test of Notify."


def trial_notification(
    settings: Settings,
    channel: str,
    provider: AnyProvider,
    recipient: str,
    given: Mapping[str, Any] | None = None,
) -> Notification:
    """A test message, with a subject if the channel needs one. Raises ``InvalidInput``."""
    recipient = read_recipient(channel, recipient, settings.texts.default_region)
    content = dict(given or {"body": TRIAL_BODY})
    if "data" not in content:
        if ("subject",) in CHANNEL_SPECS[channel].required:
            content["subject"] = content.get("subject") or "A test"
        elif "subject" not in CHANNEL_SPECS[channel].content:
            content.pop("subject", None)
    notification = Notification(channel=channel, recipient=recipient, **content)
    if channel == "push" and Device.parse(recipient).provider != provider.name:
        raise InvalidInput(f"{'--to' if given else 'recipient'}: must begin with {provider.name}:")
    return notification


def send_directly(
    settings: AnyProvider, notification: Notification, deadline: float | None
) -> Outcome | None:
    """Prints the request, sends it, and prints the answer. Without a deadline it is a dry run."""
    # It loads libcurl, which the other commands here do not need.
    from notify.providers.http_provider import HttpProvider

    if settings.has_accounts:
        raise InvalidInput(
            f"{settings.name} sends only through tenants' accounts; test one with"
            f' "notify providers test {settings.name} --tenant ID"'
        )
    provider = build_provider(settings)
    try:
        if isinstance(provider, HttpProvider):
            echo(provider.preview(notification) + "\n")
        if deadline is None:
            return None
        if not isinstance(provider, HttpProvider):
            return provider.send(notification, deadline=deadline)
        reply = provider.attempt(notification, deadline=deadline)
    except DeliveryFailure as failure:
        if failure.answer:
            echo(failure.answer + "\n")
        return failure
    echo(f"HTTP {reply.response.status}")
    if reply.excerpt:
        echo(reply.excerpt + "\n")
    return reply.outcome


def report_outcome(
    outcome: Outcome | None, settings: Settings, channel: str, provider: AnyProvider
) -> bool:
    """Prints the outcome, with the remedy for a failure, and returns whether all went well."""
    if outcome is None:
        echo("That was a dry run: nothing was sent. Add --yes to send it.")
        return True
    if isinstance(outcome, Accepted):
        echo(f"sent{f', as {outcome.provider_id}' if outcome.provider_id else ''}")
        if went_to_sandbox(
            provider.name, outcome.provider_id, sandbox_names(settings.channel(channel))
        ):
            echo("It went to the sandbox, so nothing left this machine.", err=True)
        return True
    words = [f"{outcome.kind} failure, {outcome.reason}", outcome.detail, outcome.code]
    echo(": ".join(word for word in words if word))
    if outcome.retry_after:
        echo(f"it asks for: a pause of {outcome.retry_after:.0f} s")
    if outcome.slow_down:
        echo("it asks for: fewer messages")
    if outcome.suppress:
        echo("it asks for: nothing more for this recipient")
    of_code = meaning(settings, channel, provider.name, outcome.code, outcome.detail)
    is_listed = is_vendors_meaning(outcome.code, of_code) and not outcome.unlisted_status
    means, remedy = diagnose(outcome, channel, provider, is_listed=is_listed)
    if not means:
        means = explain(outcome.reason, channel=channel).means
        means += "" if of_code in outcome.detail or outcome.code == "200" else f" ({of_code})"
    echo(f"Meaning: {means}", err=True)
    if remedy:
        echo(f"What to do: {remedy}", err=True)
    return False
