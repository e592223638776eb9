"""Records in Redis which provider settings each running worker has loaded.

A worker reads the settings of its providers (the services that send SMS, email and so on) at its
start. Each worker publishes a fingerprint, which is a short hash, of each provider's settings.
Commands compare these with the current configuration, to report workers that need a restart.
"""

import hashlib
import json
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from notify.config import AnyProvider, ChannelSettings, ProfileProvider, SmtpProvider
from notify.config.destinations import listed_providers
from notify.config.file_values import files_of
from notify.errors import Unavailable
from notify.stores.redis.process_notes import ProcessNotes
from notify.stores.stores import Stores

Fingerprints = dict[str, dict[str, str]]
"""The fingerprints of providers' settings, by channel and then by the provider's name."""

# The settings that decide where a provider sends, and as whom. Limits are left out, because
# changing them needs no restart.
_KEYS: Final = (
    *("type", "class_name", "values", "countries", "senders", "host", "port"),
    *("security", "username", "sender", "sender_name", "reply_to", "unsubscribe_mailto"),
    *("templates", "aws_role", "proxy_hosts"),
)


def fingerprints(channels: Mapping[str, ChannelSettings]) -> Fingerprints:
    return {
        name: {each.name: _fingerprint(each) for each in listed_providers(channel)}
        for name, channel in channels.items()
    }


def _fingerprint(provider: AnyProvider) -> str:
    facts = [getattr(provider, key, None) for key in _KEYS]
    # ``matches`` are the patterns of the URLs that a provider handles.
    facts += [[each.host, each.path] for each in provider.matches]
    if isinstance(provider, ProfileProvider):
        facts += [provider.profile.name, provider.has_sandbox_service, sorted(provider.secrets)]
        # Leave out the proxy's user and password.
        facts.append((provider.proxy or "").rpartition("@")[2])
    if isinstance(provider, SmtpProvider):
        dkim, login = provider.dkim, provider.oauth2
        facts.append(dkim and [dkim.domain, dkim.selector])
        facts.append(login and [login.token_url, login.client_id, login.scope])
    # A worker notices new content in a file, but needs a restart if a setting names another file.
    # Only the base name counts, without any prefix up to "notify_": under systemd, the worker reads
    # copies of the files, which are in another folder and may have that prefix.
    names = (Path(each).name for each in files_of(provider))
    facts.append(sorted(name.rpartition("notify_")[2] for name in names))
    return hashlib.sha256(json.dumps(facts, sort_keys=True, default=str).encode()).hexdigest()[:12]


class LoadedProviders:
    """The fingerprints of each running worker, which expire unless the worker records them again.

    ``record`` and ``forget`` do nothing while Redis is unavailable.
    """

    def __init__(self, stores: Stores) -> None:
        prefix = stores.settings.redis.prefix
        self._notes = ProcessNotes(stores.redis, prefix=prefix, name="loaded-providers")

    def record(self, worker: str, loaded: Fingerprints) -> None:
        with suppress(Unavailable):
            self._notes.record(worker, json.dumps(loaded))

    def forget(self, worker: str) -> None:
        with suppress(Unavailable):
            self._notes.forget(worker)

    def read(self) -> list[Fingerprints]:
        """Returns the fingerprints of each running worker. Raises ``LedgerUnavailable``."""
        return [json.loads(each) for each in self._notes.read().values()]
