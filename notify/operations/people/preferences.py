"""The categories and a person's effective preferences, for settings pages."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any

from notify.config import Settings
from notify.config.categories import Category, effective_choice
from notify.config.languages import matches
from notify.core.channels import ADDRESS_CHANNELS, PERSON_ID, PREFERENCE_CHANNELS, recipient_kind
from notify.core.directory.person import Person
from notify.core.directory.tenant import Tenant
from notify.errors import ConfigError, InvalidNotification
from notify.templates import Templates


def offered_channels(settings: Settings, templates: Templates) -> dict[str, list[str]]:
    """The channels that each category's workflows use. Without any, those of the site."""
    used = defaultdict[str, set[str]](set)
    for name in templates.names():
        with suppress(ConfigError, InvalidNotification):
            if workflow := templates.get(name).workflow:
                used[workflow.category].update(workflow.channels)
    usual = settings.channels.keys() - {"webhook"}
    return {
        name: [each for each in PREFERENCE_CHANNELS if each in (used[name] or usual)]
        for name in settings.categories
    }


def can_be_reached(person: Person, channel: str) -> bool:
    """Whether the person has a recipient on the channel, as far as Notify knows.

    Somebody without any stored address or device gets them with each run, so any channel may do.
    """
    if recipient_kind(channel) is PERSON_ID or person.recipients(channel):
        return True
    return not any(map(person.recipients, (*ADDRESS_CHANNELS, "push")))


def translated(by_language: Mapping[str, str], wanted: Sequence[str]) -> str:
    """The best translation of a category's text for these languages, or else its first."""
    found = (each for tag in wanted for each in matches(tag.lower(), by_language))
    return by_language[next(found, None) or next(iter(by_language))]


def category_report(name: str, category: Category, language: str | None) -> dict[str, Any]:
    wanted = [language] if language else []
    return {
        "name": name,
        "title": translated(category.title, wanted),
        "description": category.description and translated(category.description, wanted),
        "required": category.required,
    }


def categories_with_defaults(
    settings: Settings, templates: Templates, language: str | None
) -> list[dict[str, Any]]:
    """Each category, with whether each of its channels is on until a person chooses."""
    channels = offered_channels(settings, templates)
    return [
        category_report(name, category, language)
        | {"channels": {each: category.allows(each, None) for each in channels[name]}}
        for name, category in settings.categories.items()
    ]


def effective_preferences(
    settings: Settings,
    templates: Templates,
    person: Person,
    tenant: Tenant | None,
    language: str | None = None,
) -> list[dict[str, Any]]:
    """Each category, with what applies to the person on each of its channels, and why."""
    channels = offered_channels(settings, templates)

    def on_channel(name: str, channel: str) -> dict[str, Any]:
        choice = effective_choice(settings.categories[name], name, channel, person, tenant)
        reachable = can_be_reached(person, channel)
        return {"enabled": choice.enabled, "source": choice.source, "reachable": reachable}

    return [
        category_report(name, category, language or person.language)
        | {"channels": {each: on_channel(name, each) for each in channels[name]}}
        for name, category in settings.categories.items()
    ]
