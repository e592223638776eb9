"""Checks that this host's encryption keys can read the stored endpoints of all tenants."""

from typing import Final

from notify.config import Settings
from notify.errors import ConfigError
from notify.maintenance.doctor.checks import Finding, critical, fine
from notify.operations.tenants.endpoints import all_endpoints
from notify.stores import Stores

_NAMED: Final = 10


def check(settings: Settings) -> Finding:
    """Checks that every stored endpoint can be decrypted. Raises ``LedgerUnavailable``."""
    unreadable = []
    with Stores(settings, create_tables=False) as stores:
        for each in all_endpoints(stores):
            try:
                settings.encryption.open(each.sealed)
            except ConfigError:
                unreadable.append(f"{each.tenant}/{each.id}")
    if not unreadable:
        return fine("endpoints-key", "no endpoint was stored with another key")
    names = ", ".join(unreadable[:_NAMED]) + (", …" if unreadable[_NAMED:] else "")
    return critical("endpoints-key", f"no key under [encryption] decrypts these endpoints: {names}")
