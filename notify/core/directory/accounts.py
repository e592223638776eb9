"""The value types of accounts: a tenant's own settings and secrets for one provider.

A tenant (a customer organization) can have its messages sent through its own account at a vendor,
such as its own Twilio account. ``AccountValues`` is what the tenant supplies, ``StoredAccount`` is
the form in Redis, and ``AccountHealth`` says whether sending through the account works.
"""

import hashlib
import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

ACCOUNT_CHANNELS: Final = ("sms", "whatsapp", "email")
FAILURES_IN_A_ROW: Final = 3
"""The number of consecutive failures that make an account ``failing``. A single failure is enough
if the provider has denied access, as for wrong credentials.
"""
MOST_OPEN: Final = 4096
"""The most accounts per channel that a worker keeps in memory. Each takes about 6 kB."""


@dataclass(frozen=True, kw_only=True, slots=True)
class AccountValues:
    """The settings and secrets that a tenant supplies, which are stored encrypted.

    Their names are those in the provider's profile, the file that describes the vendor's API.
    """

    values: Mapping[str, str] = field(default_factory=dict)
    secrets: Mapping[str, str] = field(default_factory=dict, repr=False)

    @property
    def values_hash(self) -> str:
        text = json.dumps(dict(self.values), sort_keys=True)
        return hashlib.sha256(text.encode()).hexdigest()[:16]


@dataclass(frozen=True, kw_only=True, slots=True)
class StoredAccount:
    """An account as it is stored in its tenant's hash in Redis. Times are in epoch microseconds.

    A deleted account stays, with nothing but its channel and ``deleted_at``, to stop the messages
    that were queued for it.
    """

    provider: str
    channel: str
    sealed: str = field(default="", repr=False)
    """The encrypted ``AccountValues``."""
    has_secrets: bool = False
    numbers: tuple[str, ...] = ()
    """The account's phone numbers, as keys of the index that finds the tenant for an incoming
    reply.
    """
    changed_at: int = 0
    """When the account was last stored. Encrypting it again does not count."""
    values_hash: str = ""
    values_at: int = 0
    """When the settings in ``AccountValues.values`` last changed. New secrets do not count."""
    deleted_at: int = 0


@dataclass(frozen=True, kw_only=True, slots=True)
class AccountHealth:
    """Whether sending through an account works, judged by the results of its recent sends."""

    is_failing: bool = False
    trial_in: float | None = None
    """If the account's circuit breaker is open, the seconds until the next trial send; otherwise
    None.
    """
    is_refusing: bool = False
    """Whether the breaker has opened because the provider refused messages, and not because of an
    outage. One bad message may be the cause, so urgent messages are still tried.
    """
    is_slowed: bool = False
    """Whether the provider has recently asked this account to send more slowly."""


HEALTHY: Final = AccountHealth()
