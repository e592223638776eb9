"""The names that a site's configuration defines, as a document for the light client's fake.

Applications commit it, so it has no secrets, addresses, content or sample values. Adding a key
keeps the version, because readers ignore unknown keys.
"""

from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from notify.config import ProfileProvider, Settings
from notify.config.sequences import (
    SEQUENCE_NAME,
    SequenceStep,
    load_sequence,
    sequence_names,
    sequence_path,
)
from notify.core.channels import ADDRESS_CHANNELS, PREFERENCE_CHANNELS
from notify.core.directory.person import TO_FIELDS
from notify.core.workflows.runs import PERSON
from notify.errors import ConfigError, InvalidNotification
from notify.intake.runs import require_workflow
from notify.operations.people.preferences import categories_with_defaults
from notify.templates import Template, Templates
from notify.templates.variables import VariableType

_VERSION: Final = 1


def export_site(settings: Settings, templates: Templates) -> dict[str, Any]:
    """Returns the document. Raises ``ConfigError`` if an invalid file would leave names out."""
    if settings.problems:
        raise ConfigError(settings.problems)
    if settings.application.channels:
        raise ConfigError(["application.channels: export the site's configuration instead"])
    return {
        "notify_site": _VERSION,
        "channels": sorted({*settings.channels, *channels_only_locally(settings, templates)}),
        "address_channels": sorted(ADDRESS_CHANNELS),
        "preference_channels": sorted(PREFERENCE_CHANNELS),
        "to_fields": sorted(TO_FIELDS),
        "account_providers": {
            each.name: {
                "channel": name,
                "values": sorted(each.tenant_values),
                "secrets": sorted(each.tenant_secrets),
            }
            for name, channel in sorted(settings.channels.items())
            for each in channel.providers
            if isinstance(each, ProfileProvider) and each.has_accounts
        },
        "callbacks": sorted(settings.callbacks),
        "categories": categories_with_defaults(settings, templates, None),
        "templates": {name: _template(templates.get(name)) for name in templates.names()},
        "sequences": {
            name: _sequence(settings.directory, name, templates)
            for name in filter(SEQUENCE_NAME.fullmatch, sequence_names(settings.directory))
        },
    }


def channels_only_locally(settings: Settings, templates: Templates) -> list[str]:
    """Returns the channels that the site's workflows need, and only ``notify up`` has."""
    workflows = [*filter(None, (templates.get(name).workflow for name in templates.names()))]
    needed = {name for each in workflows for name in (PERSON, *each.channels)}
    folder = settings.directory / "channels" / "optional"
    return sorted(e for e in needed - {*settings.channels} if (folder / f"{e}.toml").is_file())


def _sequence(directory: Path, name: str, templates: Templates) -> dict[str, Any]:
    """Has what decides whether a request is valid, and when its steps are due."""
    try:
        steps = load_sequence(directory, name).steps
        topics = [None, *(each.topic for each in steps)]
        return {"steps": [_step(each, topics.index(each.topic), templates) for each in steps]}
    except InvalidNotification as error:
        raise ConfigError([f"{sequence_path(directory, name)}: {error}"]) from None


def _step(step: SequenceStep, topic: int, templates: Templates) -> dict[str, Any]:
    """``topic`` is a number in place of the topic's name, or 0."""
    template = templates.get(step.workflow)
    return step.model_dump(mode="json") | {
        "topic": topic,
        "has_time": step.time is not None,
        "for_topic": step.topic is not None,
        "has_digest": require_workflow(template).digest is not None,
        "lifetime": template.lifetime and template.lifetime.total_seconds(),
    }


def _template(template: Template) -> dict[str, Any]:
    return {
        "channels": sorted(template.channels),
        "workflow": template.workflow is not None,
        "requires_tenant": bool(template.workflow and template.workflow.requires_tenant),
        "variables": _variables(template.variables),
        "texts": {
            name: {"max_length": each.max_length, "placeholders": sorted(each.placeholders)}
            for name, each in template.named_texts.items()
        },
    }


def _variables(declared: Mapping[str, VariableType]) -> dict[str, Any]:
    return {
        name: {"required": each.required}
        | ({"fields": _variables(each.fields)} if each.fields else {})
        for name, each in declared.items()
    }
