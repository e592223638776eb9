"""Finds the values in ``sms.json`` that can be empty, for providers that refuse such a value."""

from collections.abc import Iterator
from contextlib import suppress
from itertools import product

from notify.config import ProfileProvider, Settings
from notify.config.provider_templates import EmptyValues
from notify.core.channels import NULL_RECIPIENTS
from notify.core.notification import Notification
from notify.core.outcomes import CannotSend
from notify.errors import InvalidNotification
from notify.templates.directory import Templates
from notify.templates.samples import SAMPLE_TENANT, SAMPLE_URL
from notify.templates.template import Template


def empty_value_warnings(settings: Settings, templates: Templates) -> list[str]:
    """Returns a warning for each such value and provider. The templates must be valid."""
    providers = settings.channel("sms").providers if "sms" in settings.channels else ()
    warnings: list[str] = []
    for provider, name in product(providers, templates.names()):
        if isinstance(provider, ProfileProvider) and provider.takes_templates:
            warnings += (
                f"template {name}: the value {variable} in sms.json can be empty, which the"
                f" provider {provider.name} refuses; give it a default, or make it required"
                for variable in dict.fromkeys(_refused(templates.get(name), provider))
            )
    return warnings


def _refused(template: Template, provider: ProfileProvider) -> Iterator[str]:
    for notification in _sparse_samples(template):
        try:
            provider.template_for(notification)
        except EmptyValues as failure:
            yield from failure.names
        except CannotSend:
            continue  # It is meant for another provider.


def _sparse_samples(template: Template) -> Iterator[Notification]:
    """The SMS in each language, without optional values, for a person who has no name."""
    required = {name: each.sample for name, each in template.variables.items() if each.required}
    needs_tenant = template.workflow and template.workflow.requires_tenant
    for language in (None, *template.languages):
        with suppress(InvalidNotification):
            content = template.preview(
                "sms",
                required,
                language=language,
                person={},
                tenant={"id": SAMPLE_TENANT.id} if needs_tenant else {},
                preferences_url=SAMPLE_URL,
            )
            yield Notification(channel="sms", recipient=NULL_RECIPIENTS["sms"], **content.fields)
