"""The ids and addresses under which things are stored about somebody. Pure.

A person's page, a search and ``notify find`` all start from them, and so cover the same things.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from notify.core.channels import ADDRESS_CHANNELS, has_phone_numbers
from notify.core.directory.person import Person
from notify.core.workflows.inbox import INBOX_CHANNEL
from notify.formats.recipients import hash_recipient, on_all_channels

_CHANNELS: Final = (*ADDRESS_CHANNELS, "push", INBOX_CHANNEL)


@dataclass(frozen=True, kw_only=True, slots=True)
class Identities:
    people: Sequence[Person] = ()
    addresses: Mapping[str, tuple[str, str]] = field(default_factory=dict, repr=False)
    """Each channel and address, by their hash."""

    def __bool__(self) -> bool:
        return bool(self.people or self.addresses)

    @property
    def person_keys(self) -> list[str]:
        return [each.key for each in self.people]

    @property
    def numbers(self) -> list[str]:
        """The hashes of the phone numbers, in each form that a reply can come from."""
        return [key for key, (channel, _) in self.addresses.items() if has_phone_numbers(channel)]


def identities_of(people: Sequence[Person], typed: Iterable[tuple[str, str]] = ()) -> Identities:
    """Combines the channels and addresses that were ``typed`` with the people who have them.

    A single person brings their other addresses. An address that several share does not, because
    it does not say who is meant.
    """
    addresses = [*typed]
    if len(people) == 1:
        addresses += ((name, each) for name in _CHANNELS for each in people[0].recipients(name))
    forms = (form for each in addresses for form in on_all_channels(*each))
    hashed = {hash_recipient(*each): each for each in forms}
    return Identities(people=people, addresses=hashed)
