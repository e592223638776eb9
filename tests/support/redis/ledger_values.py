"""Admissions and cancellations to test with."""

from datetime import UTC, datetime

from notify.stores.ledger import Cancellation
from notify.stores.ledger.admissions import Admission


def admission(id, content_hash="d1"):
    now = datetime.now(UTC).replace(microsecond=0)
    return Admission(
        id=id, content_hash=content_hash, channel="sms", priority="normal", at=now, kept=600
    )


def cancellation(id):
    now = datetime.now(UTC)
    return Cancellation(kind="id", value=id, before=now, kept_until=int(now.timestamp()) + 600)
