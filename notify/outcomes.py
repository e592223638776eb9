"""The former name of ``notify.core.outcomes``."""

from notify.compat import deprecated
from notify.core.outcomes import (
    PROVIDER_FAULTS,
    DeliveryFailure,
    Outcome,
    PermanentFailure,
    Reason,
    Receipt,
    TemporaryFailure,
    UnknownOutcome,
)

__all__ = [
    "PROVIDER_FAULTS",
    "DeliveryFailure",
    "Outcome",
    "PermanentFailure",
    "Reason",
    "Receipt",
    "TemporaryFailure",
    "UnknownOutcome",
]

deprecated("notify.outcomes", "notify.core.outcomes")
