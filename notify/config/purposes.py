"""Providers by purpose: the lists ``categories`` and ``applications`` of a provider."""

from collections.abc import Iterator, Mapping, Sequence, Set
from itertools import product, starmap
from typing import Final, NamedTuple, Self, TypeVar

from notify.config.providers import AnyProvider
from notify.core.kinds import Kind
from notify.core.labels import InternalLabels
from notify.core.workflows.inbox import INBOX_CHANNEL
from notify.core.workflows.runs import PERSON

WITHOUT_PURPOSES: Final = frozenset({"push", INBOX_CHANNEL, PERSON})
"""The channels that ignore the lists, because they have no choice of a provider."""

_Settings = TypeVar("_Settings", bound=AnyProvider)


class Purpose(NamedTuple):
    """A message's category and application. Each is empty if the message has none."""

    category: str = ""
    application: str = ""

    @classmethod
    def of(cls, id: str, labels: Mapping[str, str] | None) -> Self:
        prefix, colon, _ = id.partition(":")
        return cls(InternalLabels(labels).routing_category or "", prefix if colon else "")

    def is_listed_by(self, provider: AnyProvider) -> bool:
        """Whether the provider has a list, and this purpose is in each of its lists."""
        return (
            provider.is_dedicated
            and (not provider.categories or self.category in provider.categories)
            and (not provider.applications or self.application in provider.applications)
        )

    def is_admitted_by(self, provider: AnyProvider) -> bool:
        """Whether a tenant's account at this provider counts for messages of this purpose."""
        return not provider.is_dedicated or self.is_listed_by(provider)

    def choose(self, providers: Sequence[_Settings]) -> list[_Settings]:
        """Returns the providers that list this purpose, or else the providers without lists."""
        listing = [each for each in providers if self.is_listed_by(each)]
        return listing or [each for each in providers if not each.is_dedicated]


def without_accounts(providers: Sequence[_Settings]) -> list[_Settings]:
    """Returns the providers for messages whose tenant has no account."""
    return [each for each in providers if not each.has_accounts]


def purpose_name(provider: AnyProvider) -> str:
    """Returns a name that the providers with the same lists share. It is stored with a STOP."""
    lists = provider.categories, provider.applications
    return "/".join(",".join(sorted({*each})) if each else "*" for each in lists)


def has_purpose(channel: str, kind: Kind) -> bool:
    """Whether providers' lists apply to such a notification."""
    return kind in (Kind.PLAIN, Kind.MESSAGE) and channel not in WITHOUT_PURPOSES


def divided_by_purpose(channel: str, providers: Sequence[_Settings]) -> Iterator[list[_Settings]]:
    """Yields each set of providers that match the same recipients, if one of them has a list."""
    providers = without_accounts(providers)
    dedicated = [each for each in providers if each.is_dedicated]
    for each in () if channel in WITHOUT_PURPOSES else dedicated:
        alike = [other for other in providers if other.matches == each.matches]
        if each is next(other for other in alike if other.is_dedicated):
            yield alike


def failover_groups(channel: str, providers: Sequence[AnyProvider]) -> set[frozenset[str]]:
    """Returns the names of the providers for each purpose; nothing if no provider has a list."""
    groups = set()
    for alike in divided_by_purpose(channel, providers):
        categories = {"", *(name for each in alike for name in each.categories or ())}
        applications = {"", *(name for each in alike for name in each.applications or ())}
        for purpose in starmap(Purpose, product(categories, applications)):
            groups.add(frozenset(each.name for each in purpose.choose(alike)))
    return groups - {frozenset()}


def for_category(channel: str, providers: Sequence[_Settings], category: str) -> list[_Settings]:
    """Returns the providers that a category's messages may use, from any application."""
    if channel in WITHOUT_PURPOSES:
        return [*providers]
    applications = {"", *(name for each in providers for name in each.applications or ())}
    purposes, shared = [Purpose(category, e) for e in applications], without_accounts(providers)
    names = {each.name for purpose in purposes for each in purpose.choose(shared)}
    for each in providers:
        if each.has_accounts and any(purpose.is_admitted_by(each) for purpose in purposes):
            names.add(each.name)
    return [each for each in providers if each.name in names]


def covers_purposes(provider: AnyProvider, other: AnyProvider) -> bool:
    """Whether ``provider`` is for every purpose that ``other`` is for."""
    purposes = starmap(Purpose, product(other.categories or [""], other.applications or [""]))
    return all(len(each.choose([provider, other])) == 2 for each in purposes)


def without_standby(channel: str, providers: Sequence[AnyProvider], down: Set[str]) -> set[str]:
    """Returns the names of the providers of each purpose whose providers are all ``down``."""
    return {
        name for group in failover_groups(channel, providers) if group <= down for name in group
    }


def describe_lists(provider: AnyProvider) -> str:
    """Returns a dedicated provider's lists for people, such as "only for the category news"."""
    lists = {"category": provider.categories, "application": provider.applications}
    parts = (f"the {what} {' or '.join(names)}" for what, names in lists.items() if names)
    return f"only for {' of '.join(parts)}"
