"""The page's form: which boxes it shows, and what a submitted form changes. Pure."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from notify.config.categories import Category
from notify.core.channels import PREFERENCE_CHANNELS
from notify.core.person import ALL_CHANNELS, Person
from notify.ledger.consent.people import Choices


@dataclass(frozen=True, kw_only=True, slots=True)
class Section:
    """One category. ``boxes`` says for each of its channels whether it is on."""

    name: str
    category: Category
    boxes: Mapping[str, bool]


def sections(
    categories: Mapping[str, Category], channels: Mapping[str, Sequence[str]], person: Person
) -> list[Section]:
    """``channels`` lists the channels to offer for each category."""

    def is_on(name: str, channel: str) -> bool:
        chosen = person.preference(name, channel)
        return categories[name].allows(channel, chosen.enabled if chosen else None)

    return [
        Section(name=name, category=each, boxes={c: is_on(name, c) for c in channels[name]})
        for name, each in categories.items()
    ]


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
