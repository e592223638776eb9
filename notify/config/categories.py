"""``categories.toml``: the kinds of notification that people can switch on and off."""

from collections.abc import Mapping
from datetime import datetime
from enum import StrEnum
from typing import Annotated, Any, Final, NamedTuple, Self

from pydantic import BeforeValidator, Field, StrictBool, StringConstraints, model_validator

from notify.config.types import LanguageKey, Strict
from notify.core.channels import PREFERENCE_CHANNELS, PreferenceChannel
from notify.core.directory.person import Person
from notify.core.directory.tenant import Tenant
from notify.errors import InvalidNotification

CATEGORIES_FILE: Final = "categories.toml"
_ALL_CHANNELS: Final = "*"


def _by_language(value: Any) -> Any:
    if isinstance(value, str):
        return {"en": value}
    if not isinstance(value, dict) or not value:
        raise ValueError('must be text, or a table such as { en = "News", de = "Neuigkeiten" }')
    return value


def _by_channel(value: Any) -> Any:
    if isinstance(value, bool):
        return dict.fromkeys(PREFERENCE_CHANNELS, value)
    if not isinstance(value, dict):
        raise ValueError("must be true, false, or a table such as { sms = false }")
    return value


_Text = Annotated[str, StringConstraints(strip_whitespace=True, min_length=1)]
_Translated = Annotated[dict[LanguageKey, _Text], BeforeValidator(_by_language)]


class Category(Strict):
    """One table of the file. A workflow names it as its ``category``."""

    title: _Translated
    """The name on the preference page: a text, or one for each language, such as
    { en = "News", de = "Neuigkeiten" }. The first one serves all other languages."""
    description: _Translated | None = None
    """A sentence below the title, in the same form."""
    required: StrictBool = False
    """Whether nobody can switch the category off. Its emails have no unsubscribe headers."""
    marketing: StrictBool = True
    """Whether an opt-out of WhatsApp's marketing stops the category's WhatsApp messages, and the
    SMS in a run's later step. It never stops a required category."""
    default: Annotated[dict[PreferenceChannel, StrictBool], BeforeValidator(_by_channel)] = Field(
        default_factory=dict
    )
    """Whether the category is on until a person chooses: true, false, or a table such as
    { sms = false }. Channels that the table leaves out are on."""

    @model_validator(mode="after")
    def _check_default(self) -> Self:
        if self.required and not all(self.default.values()):
            raise ValueError("default: a required category cannot be off")
        if self.required and self.marketing and "marketing" in self.model_fields_set:
            raise ValueError("marketing: a required category cannot be marketing")
        return self

    def allows(self, channel: str, choice: bool | None) -> bool:
        """Whether to send on a channel. ``choice`` is the person's preference, if they have one."""
        if self.required:
            return True
        if choice is not None:
            return choice
        return all(on for name, on in self.default.items() if name == channel)


class ChoiceSource(StrEnum):
    """What decides whether a category is on."""

    REQUIRED = "required"
    PERSON = "person"
    PERSON_FOR_TENANT = "person_for_tenant"
    TENANT = "tenant"
    DEFAULT = "default"


class EffectiveChoice(NamedTuple):
    """Whether a category is on for a person and a channel, and who decided that.

    ``at`` is the time of the person's choice. ``tenant`` is set if it applies only there.
    """

    enabled: bool
    source: ChoiceSource
    at: datetime | None = None
    tenant: str | None = None


def effective_choice(
    category: Category | None,
    name: str,
    channel: str,
    person: Person,
    tenant: Tenant | None = None,
    *,
    optional: bool = False,
) -> EffectiveChoice:
    """Whether to send on a channel. The person's "off" at either level wins, then their "on", then
    the tenant's "off", and then the category's default.

    A category that was removed is None, and needs the person's own "on". With ``optional``, a
    required category can be switched off too.
    """
    if category is not None and category.required and not optional:
        return EffectiveChoice(True, ChoiceSource.REQUIRED)
    chosen = person.preference(name, channel)
    own = person.preference(name, channel, tenant.id) if tenant else None
    if own and (chosen is None or chosen.enabled):
        return EffectiveChoice(own.enabled, ChoiceSource.PERSON_FOR_TENANT, own.at, own.tenant)
    if chosen:
        return EffectiveChoice(chosen.enabled, ChoiceSource.PERSON, chosen.at)
    if category is None or not category.allows(channel, None):
        return EffectiveChoice(False, ChoiceSource.DEFAULT)
    if tenant and tenant.switches_off(name, channel):
        return EffectiveChoice(False, ChoiceSource.TENANT, tenant=tenant.id)
    return EffectiveChoice(True, ChoiceSource.DEFAULT)


def unknown_category_text(name: str) -> str:
    return f"the category {name} is not in {CATEGORIES_FILE}"


def check_preferences(
    categories: Mapping[str, Category], preferences: Mapping[str, Mapping[str, bool | None]]
) -> None:
    """Raises ``InvalidNotification`` for a choice that would have no effect.

    None removes a preference, which is also allowed for a category that no longer exists.
    """
    for name, choices in preferences.items():
        if choices.keys() - {*PREFERENCE_CHANNELS, _ALL_CHANNELS}:
            known = ", ".join(PREFERENCE_CHANNELS)
            raise InvalidNotification("preferences", f"a channel must be one of {known}, or *")
        if all(choice is None for choice in choices.values()):
            continue
        if name not in categories:
            known = ", ".join(categories) or "none"
            problem = f"{name[:40]!r} is not a category in {CATEGORIES_FILE}; known: {known}"
            raise InvalidNotification("preferences", problem)
        if categories[name].required and False in choices.values():
            problem = f"{name} is a required category, which cannot be switched off"
            raise InvalidNotification("preferences", problem)
