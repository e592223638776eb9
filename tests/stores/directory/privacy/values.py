"""A recipient, and a claim of a notification in the ledger."""

from datetime import UTC, datetime

from notify.core.message import Envelope
from notify.stores.ledger import Claimed, ClaimTerms, Ledger
from tests.support.archive.dead_letters import sms

NUMBER = "+4915112345678"


def claim(ledger: Ledger, id: str) -> tuple[Envelope, Claimed]:
    envelope = Envelope(notification=sms(id), first_queued=datetime.now(UTC))
    found = ledger.claim(envelope, "w", ClaimTerms(lease=30, retention=600))
    assert isinstance(found, Claimed)
    return envelope, found
