"""An account: a tenant's own values and secrets for one provider, and whether it works. Pure."""

import hashlib
import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

ACCOUNT_CHANNELS: Final = ("sms", "whatsapp", "email")
FAILURES_IN_A_ROW: Final = 3
"""So many failures without a success make an account ``failing``. One denial does too."""
MOST_OPEN: Final = 4096
"""So many accounts of a channel are kept in a worker's memory, at about 6 kB each."""


@dataclass(frozen=True, kw_only=True, slots=True)
class AccountValues:
    """What a tenant supplies, by the profile's names. It is stored encrypted."""

    values: Mapping[str, str] = field(default_factory=dict)
    secrets: Mapping[str, str] = field(default_factory=dict, repr=False)

    @property
    def values_hash(self) -> str:
        text = json.dumps(dict(self.values), sort_keys=True)
        return hashlib.sha256(text.encode()).hexdigest()[:16]


@dataclass(frozen=True, kw_only=True, slots=True)
class StoredAccount:
    """An account as its tenant's hash has it. Times are microseconds.

    A deleted account stays, with nothing but its channel and ``deleted_at``, to stop the messages
    that were queued for it.
    """

    provider: str
    channel: str
    sealed: str = field(default="", repr=False)
    """The encrypted ``AccountValues``."""
    has_secrets: bool = False
    numbers: tuple[str, ...] = ()
    """The keys under which the index finds its tenant."""
    changed_at: int = 0
    """When it was last stored. Encrypting it again does not count."""
    values_hash: str = ""
    values_at: int = 0
    """Since when it has had its present ``values``."""
    deleted_at: int = 0


@dataclass(frozen=True, kw_only=True, slots=True)
class AccountHealth:
    """What the sends through an account have shown since its last success."""

    is_failing: bool = False
    trial_in: float | None = None
    """The seconds until the next trial if its breaker is open, and otherwise None."""
    is_refusing: bool = False
    """Whether the breaker is open for a refusal, which a message may have caused."""
    is_slowed: bool = False
    """Whether the provider has recently asked it for a lower rate."""


HEALTHY: Final = AccountHealth()
