"""Checks that tenants' accounts can be decrypted on this host, and fit the configuration."""

from collections.abc import Iterator
from typing import Final

from notify.config import Settings
from notify.config.accounts import misfit
from notify.errors import ConfigError
from notify.maintenance.doctor.checks import Finding, critical, fine
from notify.operations.tenants.accounts import all_accounts
from notify.stores import Stores

_NAMED: Final = 10


def check(settings: Settings) -> Iterator[Finding]:
    """Reports the accounts that cannot send, by cause. Raises ``LedgerUnavailable``."""
    unusable: dict[str, list[str]] = {}
    with Stores(settings, create_tables=False) as stores:
        for tenant, each in all_accounts(stores):
            try:
                problem = misfit(settings, each, settings.encryption.open_account(each.sealed))
            except ConfigError:
                problem = "no key under [encryption] decrypts them"
            if problem:
                unusable.setdefault(problem, []).append(f"{tenant}/{each.provider}")
    for problem, names in unusable.items():
        listed = ", ".join(names[:_NAMED]) + (", …" if names[_NAMED:] else "")
        yield critical("accounts", f"these accounts cannot be used: {listed}; {problem}")
    if not unusable:
        yield fine("accounts", "no tenant has an account that cannot be used")
