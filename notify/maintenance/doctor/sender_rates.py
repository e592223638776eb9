"""Checks that each provider whose vendor queues SMS has a rate."""

from notify.config import Settings
from notify.config.provider_warnings import rate_warning
from notify.maintenance.doctor.checks import Finding, unless_fine, warning


def check(settings: Settings) -> list[Finding]:
    findings = (
        warning("providers-rate", f"channels/{name}.toml: {provider.name}: {problem}")
        for name, channel in settings.channels.items()
        for provider in channel.providers
        if (problem := rate_warning(provider))
    )
    return unless_fine("providers-rate", findings, "every provider that queues SMS has a rate")
