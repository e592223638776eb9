"""Receipts and dead letters to test with."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

from notify.core.deadletter import DeadLetter
from notify.core.lifecycle.receipts import DeliveryReceipt, ReceiptState
from notify.core.outcomes import Reason
from tests.support.archive.dead_letters import ATTEMPT, NOW, dead, sms


def receipt(state: str = "delivered", second: int = 10, **changes: Any) -> DeliveryReceipt:
    at = NOW + timedelta(seconds=second)
    plain = DeliveryReceipt(
        channel="sms", provider="acme", state=ReceiptState(state), at=at, received_at=at, id="n-1"
    )
    return replace(plain, **changes)


def unknown(id: str = "n-1") -> DeadLetter:
    return dead(
        id,
        reason=Reason.UNKNOWN_OUTCOME,
        attempts=(ATTEMPT | {"outcome": "unknown"},),
        notification=sms(id, callback="shop").to_dict(),
    )
