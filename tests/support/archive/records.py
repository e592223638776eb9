"""Delivery records to test with."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

from notify.core.lifecycle.record import NotificationRecord, State
from notify.formats.recipients import hash_recipient
from tests.support.archive.dead_letters import NOW

ADA, BOB = "+4915112345678", "+4915187654321"
SECOND, DAY = timedelta(seconds=1), timedelta(days=1)


def sent(id: str = "n-1", to: str = ADA, day: int = 0, **changes: Any) -> NotificationRecord:
    at = NOW + day * DAY
    record = NotificationRecord(
        id=id,
        generation=1,
        state=State.SENT,
        channel="sms",
        priority="normal",
        recipient="+49***",
        recipient_key=hash_recipient("sms", to),
        created_at=at,
        changed_at=at + SECOND,
        sent_at=at + SECOND,
        provider="acme",
        provider_id=f"p-{id}",
    )
    return replace(record, **changes)
