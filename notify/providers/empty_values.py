"""Finds the values for a provider's template that can be empty, if the provider refuses that."""

from collections.abc import Iterator
from contextlib import suppress
from itertools import product

from notify.config import ProfileProvider, Settings
from notify.core.channels import CHANNEL_SPECS, NULL_RECIPIENTS
from notify.core.notification import Notification
from notify.core.outcomes import CannotSend
from notify.errors import InvalidNotification
from notify.providers.template_choice import EmptyValues, template_for
from notify.templates.directory import Templates
from notify.templates.samples import SAMPLE_TENANT, SAMPLE_URL
from notify.templates.template import Template


def empty_value_warnings(settings: Settings, templates: Templates) -> list[str]:
    """Returns a warning for each such value and provider. The templates must be valid."""
    providers = [(n, each) for n, own in settings.phone_channels.items() for each in own.providers]
    warnings: list[str] = []
    for (channel, provider), name in product(providers, templates.names()):
        if isinstance(provider, ProfileProvider) and provider.takes_templates:
            file = CHANNEL_SPECS[channel].template_file
            warnings += (
                f"template {name}: the value {variable} in {file} can be empty, which the"
                f" provider {provider.name} refuses; give it a default, or make it required"
                for variable in dict.fromkeys(_refused(templates.get(name), channel, provider))
            )
    return warnings


def _refused(template: Template, channel: str, provider: ProfileProvider) -> Iterator[str]:
    for notification in _sparse_samples(template, channel):
        try:
            template_for(provider, notification)
        except EmptyValues as failure:
            yield from failure.names
        except CannotSend:
            continue  # It is meant for another provider.


def _sparse_samples(template: Template, channel: str) -> Iterator[Notification]:
    """The message in each language, without optional values, for a person who has no name."""
    required = {name: each.sample for name, each in template.variables.items() if each.required}
    needs_tenant = template.workflow and template.workflow.requires_tenant
    for language in (None, *template.languages):
        with suppress(InvalidNotification):
            content = template.preview(
                channel,
                required,
                language=language,
                person={},
                tenant={"id": SAMPLE_TENANT.id} if needs_tenant else {},
                preferences_url=SAMPLE_URL,
            )
            yield Notification(
                channel=channel, recipient=NULL_RECIPIENTS[channel], **content.fields
            )
