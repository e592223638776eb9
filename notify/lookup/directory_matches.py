"""The tenants, endpoints and topic that a search text can mean."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from notify.core.directory.suppression_causes import SuppressionCause
from notify.core.directory.tenant import TENANT_ID, Tenant
from notify.core.time.times import utc
from notify.core.workflows.broadcasts import TOPIC
from notify.formats.recipients import channel_of
from notify.stores import Stores

MAX_MATCHES: Final = 20


@dataclass(frozen=True, kw_only=True, slots=True)
class DirectoryMatches:
    """The tenants, endpoints and topic that match a search text.

    Tenants and subscribers are limited to the first ``MAX_MATCHES``.
    """

    tenants: Sequence[Tenant] = ()
    more_tenants: bool = False
    endpoints: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """For each tenant, the ids of its endpoints that have the text as their URL."""
    topic_size: int = 0
    subscribers: Sequence[str] = ()
    """The hashes of people who follow the topic with this name."""

    def __bool__(self) -> bool:
        return bool(self.tenants or self.topic_size)


def match_directory(text: str, stores: Stores) -> DirectoryMatches:
    """Searches the directory, using only keys and indexes. Raises ``LedgerUnavailable``."""
    search, limit = stores.tenant_search, MAX_MATCHES + 1
    at_url = search.at_url(text, limit) if channel_of(text) == "webhook" else []
    found = [stores.tenants.get(text)] if TENANT_ID.fullmatch(text) else []
    found += [tenant for tenant, _ in at_url] or search.named(text, limit)
    tenants = [*{each.id: each for each in found if each.stored}.values()]
    size = stores.topics.sizes([text])[0] if TOPIC.fullmatch(text) else 0
    return DirectoryMatches(
        tenants=tenants[:MAX_MATCHES],
        more_tenants=len(tenants) > MAX_MATCHES,
        endpoints={tenant.id: ids for tenant, ids in at_url},
        topic_size=size,
        subscribers=[*stores.topics.subscribers({text: MAX_MATCHES}, "")[0]] if size else (),
    )


def cause_report(cause: SuppressionCause) -> dict[str, Any]:
    """Returns a suppression's cause for JSON."""
    notes = {"reason": cause.reason, "scope": cause.scope, "source": cause.source}
    return notes | {"since": utc(cause.since)} | ({"tenant": cause.tenant} if cause.tenant else {})
