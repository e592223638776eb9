"""Checks the keys of push providers, which loading the configuration reads but does not parse."""

import os
from collections.abc import Iterator

from notify.config import ProfileProvider, Settings
from notify.errors import ConfigError
from notify.providers import build_provider


def push_key_problems(settings: Settings) -> Iterator[str]:
    """Yields what would keep a push worker from starting."""
    channel = settings.channels.get("push")
    # A systemd unit gets only the secrets that it uses, and placeholders for the others.
    if channel is None or "CREDENTIALS_DIRECTORY" in os.environ:
        return
    for provider in channel.providers:
        if isinstance(provider, ProfileProvider) and provider.secrets:
            try:
                build_provider(provider)
            except ConfigError as error:
                yield from (f"channels/push.toml: {problem}" for problem in error.problems)
