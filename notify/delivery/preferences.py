"""Checks, with its claim, that a run's message is still wanted.

The router has read the person before it published the message. They may have opted out or been
erased while the message was queued or waiting for a retry.
"""

from collections.abc import Mapping
from typing import Final

from notify.config.categories import Category
from notify.core.notification import Notification
from notify.core.outcomes import Reason, Skipped
from notify.core.person import Person
from notify.core.preferences import ERASED_TEXT, opted_out_text
from notify.core.runs import CATEGORY_LABEL, PERSON_LABEL
from notify.ledger import Command
from notify.ledger.consent.people import PersonStore

_UNKNOWN: Final = Category.model_validate({"title": "unknown"})


class PreferenceCheck:
    def __init__(self, people: PersonStore, categories: Mapping[str, Category]) -> None:
        self._people = people
        self._categories = categories

    def lookup(self, message: Notification) -> Command[Person] | None:
        """Returns the command for the claim's round trip, or None if no run made the message."""
        key = message.labels.get(PERSON_LABEL)
        return self._people.get_by_key_command(key) if key else None

    def objection(self, message: Notification, person: Person) -> Skipped | None:
        """Returns why the message must not be sent, or None."""
        if person.erased_since(message.created_at):
            return Skipped(Reason.ERASED, ERASED_TEXT)
        name = message.labels.get(CATEGORY_LABEL, "")
        chosen = person.preference(name, message.channel)
        # This worker may have been started before the category was added.
        category = self._categories.get(name, _UNKNOWN)
        if category.allows(message.channel, chosen.enabled if chosen else None):
            return None
        return Skipped(Reason.OPTED_OUT, opted_out_text(name, chosen.at if chosen else None))
