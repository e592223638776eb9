"""Rate limits, quotas, throttles and circuit breakers, which all workers share through Redis.

Start with the module ``limits``, whose Lua is in ``scripts``. The package also tracks *streaks*,
which are series of failures without a success, to recognize a failing provider even when there is
little traffic: see ``streaks`` and ``provider_health``.

It uses Redis through ``notify.stores.redis``, and no third-party package of its own.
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
