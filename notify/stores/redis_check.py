"""Checks at the start of a process that Redis is configured not to lose data.

Notify relies on Redis to remember what was sent, so Redis must persist its data and must not evict
keys.
"""

from notify.config import Settings
from notify.config.platform import waits_for_servers
from notify.errors import ConfigError
from notify.stores.stores import Stores


def check_redis(settings: Settings) -> None:
    """Raises ``ConfigError`` if Redis could lose data, or ``LedgerUnavailable`` if it is down."""
    with Stores(settings) as stores:
        if problems := stores.ledger.check():
            if waits_for_servers():
                # If replicas have yet to connect, this raises ``LedgerUnavailable``, so that the
                # caller waits for them.
                stores.ledger.probe()
            raise ConfigError(problems)
