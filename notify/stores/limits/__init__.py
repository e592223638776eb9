"""Rate limits, daily caps, throttles and circuit breakers, shared by all workers.

Touches Redis, through ``notify.stores.redis.connection``, and no third-party package of its own.
"""

from notify.stores.limits.limits import Limits
from notify.stores.limits.values import (
    CapWindow,
    Denied,
    Granted,
    Mode,
    ProviderRef,
    ProviderState,
    ReceiverPermit,
    Sample,
)

__all__ = [
    "CapWindow",
    "Denied",
    "Granted",
    "Limits",
    "Mode",
    "ProviderRef",
    "ProviderState",
    "ReceiverPermit",
    "Sample",
]
