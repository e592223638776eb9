"""The page's form: which boxes it shows, and what a submitted form changes. Pure."""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass

from notify.config.categories import Category, ChoiceSource, effective_choice
from notify.core.channels import PREFERENCE_CHANNELS
from notify.core.directory.person import ALL_CHANNELS, Person
from notify.core.directory.tenant import Tenant
from notify.core.time.times import micros
from notify.operations.people.preferences import can_be_reached
from notify.stores.directory.people import Choices


@dataclass(frozen=True, kw_only=True, slots=True)
class Section:
    """One category. ``boxes`` says for each of the person's channels whether it is on.

    On a tenant's page, the ``locked`` ones are off for all tenants, which no choice here can undo.
    """

    name: str
    category: Category
    boxes: Mapping[str, bool]
    locked: Collection[str] = ()
    is_on: bool = True
    """Whether anything of the category may still reach the person."""


def sections(
    categories: Mapping[str, Category],
    channels: Mapping[str, Sequence[str]],
    person: Person,
    tenant: Tenant | None = None,
) -> list[Section]:
    """``channels`` lists the channels that each category uses."""

    def section(name: str, category: Category) -> Section:
        choices = {c: effective_choice(category, name, c, person, tenant) for c in channels[name]}
        boxes = {c: each.enabled for c, each in choices.items() if can_be_reached(person, c)}
        off = (c for c, on in boxes.items() if not on and choices[c].source is ChoiceSource.PERSON)
        return Section(
            name=name,
            category=category,
            boxes=boxes,
            locked=[*off] if tenant else (),
            # A run's ``to`` may reach the person on a channel for which nothing is stored.
            is_on=any(boxes.values() if boxes else (each.enabled for each in choices.values())),
        )

    return [section(name, each) for name, each in categories.items()]


def changes(categories: Mapping[str, Category], form: Mapping[str, object]) -> Choices:
    """Returns the choices that differ from what the form showed.

    A form that was opened before an unsubscribe therefore does not undo it, and a default does not
    turn into a consent that nobody gave. The box CATEGORY.CHANNEL is sent if it is ticked, and the
    field CATEGORY.CHANNEL.was says whether it was.
    """
    choices = {}
    for name, category in categories.items():
        shown = [each for each in PREFERENCE_CHANNELS if f"{name}.{each}.was" in form]
        ticked = {each: f"{name}.{each}" in form for each in shown}
        changed = {
            each: on for each, on in ticked.items() if on != (form[f"{name}.{each}.was"] == "on")
        }
        if changed and not category.required:
            # With no box left, channels that the category gains later must be off too.
            choices[name] = changed if any(ticked.values()) else {ALL_CHANNELS: False}
    return choices


def latest_choice(person: Person) -> int:
    """The time of the newest choice, which the form sends back as ``seen``."""
    return max((micros(each.at) for each in person.all_preferences), default=0)


def without_outdated(choices: Choices, person: Person, tenant: str | None, seen: int) -> Choices:
    """Drops each opt-in that an opt-out has overtaken since the page was shown.

    A form that is sent again, or from an old tab, thus undoes no unsubscribe.
    """
    later = {
        (each.category, each.channel)
        for each in person.all_preferences
        if not each.enabled and each.tenant in (None, tenant) and micros(each.at) > seen
    }
    return _only(choices, lambda name, channel: not later & {(name, channel), (name, ALL_CHANNELS)})


def only_opt_outs(choices: Choices) -> Choices:
    return _only(choices, lambda name, channel: False)


def _only(choices: Choices, may_opt_in: Callable[[str, str], bool]) -> Choices:
    kept = {
        name: {each: on for each, on in channels.items() if not on or may_opt_in(name, each)}
        for name, channels in choices.items()
    }
    return {name: channels for name, channels in kept.items() if channels}
