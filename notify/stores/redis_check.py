"""Checks Redis's settings at a process's start."""

from notify.config import Settings
from notify.config.platform import waits_for_servers
from notify.errors import ConfigError
from notify.stores.stores import Stores


def check_redis(settings: Settings) -> None:
    """Raises ``ConfigError`` if Redis would lose data, and ``LedgerUnavailable``."""
    with Stores(settings) as stores:
        if problems := stores.ledger.check():
            if waits_for_servers():
                # Replicas that have yet to connect are worth waiting for.
                stores.ledger.probe()
            raise ConfigError(problems)
