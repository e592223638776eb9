"""Rate limits, daily caps, throttles and circuit breakers, shared by all workers.

Called by ``delivery`` around a send, by ``batches`` to see whether a breaker is closed, and by
``cli`` to show and set the state of providers.

Touches Redis, through ``notify.ledger.connection``, and no third-party package of its own.
"""

from notify.limits.limits import Limits
from notify.limits.values import (
    Denied,
    Granted,
    Mode,
    ProviderAccount,
    ProviderState,
    ReceiverPermit,
    Sample,
)

__all__ = [
    "Denied",
    "Granted",
    "Limits",
    "Mode",
    "ProviderAccount",
    "ProviderState",
    "ReceiverPermit",
    "Sample",
]
