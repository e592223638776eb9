"""Which providers each running worker has loaded, so that commands notice a missing restart."""

import hashlib
import json
from collections.abc import Mapping
from contextlib import suppress
from typing import Final

from notify.config import AnyProvider, ChannelSettings, ProfileProvider
from notify.config.destinations import listed_providers
from notify.errors import Unavailable
from notify.stores.archive_uses import ArchiveUses
from notify.stores.stores import Stores

Fingerprints = dict[str, dict[str, str]]
"""By channel and provider."""

# The keys that say where and as whom a provider sends. Secrets and limits need no restart.
_KEYS: Final = (
    *("type", "class_name", "values", "countries", "senders", "host", "port"),
    *("security", "username", "sender", "sender_name", "reply_to"),
)


def fingerprints(channels: Mapping[str, ChannelSettings]) -> Fingerprints:
    return {
        name: {each.name: _fingerprint(each) for each in listed_providers(channel)}
        for name, channel in channels.items()
    }


def _fingerprint(provider: AnyProvider) -> str:
    facts = [getattr(provider, key, None) for key in _KEYS]
    facts += [[each.host, each.path] for each in provider.matches]
    if isinstance(provider, ProfileProvider):
        facts += [provider.profile.name, provider.is_push_sandbox, sorted(provider.secrets)]
    return hashlib.sha256(json.dumps(facts, sort_keys=True, default=str).encode()).hexdigest()[:12]


class LoadedProviders:
    """A note for each worker, which expires unless it is renewed. Writing ignores outages."""

    def __init__(self, stores: Stores) -> None:
        prefix = stores.settings.redis.prefix
        self._notes = ArchiveUses(stores.redis, prefix=prefix, name="loaded-providers")

    def note(self, worker: str, loaded: Fingerprints) -> None:
        with suppress(Unavailable):
            self._notes.note(worker, json.dumps(loaded))

    def forget(self, worker: str) -> None:
        with suppress(Unavailable):
            self._notes.forget(worker)

    def read(self) -> list[Fingerprints]:
        """Raises ``LedgerUnavailable``."""
        return [json.loads(each) for each in self._notes.read().values()]
