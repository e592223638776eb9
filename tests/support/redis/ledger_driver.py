"""One notification's record, brought into any state."""

from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from typing import Any

import redis

from notify.core.message import Envelope
from notify.core.notification import Notification
from notify.core.outcomes import Accepted, Reason
from notify.stores.ledger import (
    Claim,
    Claimed,
    ClaimTerms,
    HistoryEntry,
    Ledger,
    NewGeneration,
    NextStep,
)
from tests.support.deployment import sms

ID = "order-7"
RETENTION = 1000.0
FIRST_DELAY = 5
DELAY = NextStep(do="delay", seconds=5)
DEAD = NextStep(do="dead", reason=Reason.REFUSED, detail="HTTP 400")
UNKNOWN = NextStep(do="dead", reason=Reason.UNKNOWN_OUTCOME, detail="last: connection_lost")
STEPS = {"waiting": DELAY, "dead": DEAD, "unknown": UNKNOWN}


@dataclass
class LedgerDriver:
    """A ledger of its own, and the same keys seen without it."""

    ledger: Ledger
    raw: redis.Redis
    prefix: str
    notification: Notification = field(default_factory=lambda: sms(id=ID))

    @property
    def key(self) -> str:
        return f"{self.prefix}:n:{self.notification.id}"

    def envelope(self, generation: int = 1, attempt: int = 1, **changes: Any) -> Envelope:
        return Envelope(
            notification=self.notification.evolve(**changes),
            generation=generation,
            attempt=attempt,
            # The ledger may have been opened within the same millisecond.
            first_queued=datetime.now(UTC) + timedelta(seconds=1),
        )

    def claim(
        self,
        generation: int = 1,
        attempt: int = 1,
        owner: str = "me",
        *,
        lease: float = 30.0,
        resend: bool = False,
        redelivered: bool = False,
        **changes: Any,
    ) -> Claim:
        return self.ledger.claim(
            self.envelope(generation, attempt, **changes),
            owner,
            ClaimTerms(
                lease=lease, retention=RETENTION, resend_unknown=resend, first_delay=FIRST_DELAY
            ),
            redelivered=redelivered,
            provider="first",
        )

    def claimed(self, generation: int = 1, attempt: int = 1, owner: str = "me") -> Claimed:
        claim = self.claim(generation, attempt, owner)
        assert isinstance(claim, Claimed)
        return claim

    def record(self, claim: Claimed, state: str) -> bool:
        envelope = self.envelope(claim.generation, claim.attempt)
        if state == "sent":
            acceptance = Accepted(provider="texts", provider_id="abc-1")
            return self.ledger.record_sent(
                self.notification.id,
                claim,
                content_hash=self.notification.content_hash,
                acceptance=acceptance,
                retention=RETENTION,
                envelope=envelope,
            )
        return self.ledger.record_next_step(
            self.notification.id,
            claim,
            attempt=attempt_record(claim),
            step=STEPS[state],
            envelope=envelope,
            retention=RETENTION,
        )

    def fail_over(self, claim: Claimed, provider: str) -> bool:
        return self.ledger.fail_over(
            self.notification.id,
            claim,
            failed=attempt_record(claim),
            provider=provider,
            terms=ClaimTerms(lease=30.0, retention=RETENTION),
        )

    def replay(self, generation: int, *, archived: int = 0, **changes: Any) -> str:
        """``changes`` are to the content of what is archived."""
        replaying = NewGeneration(
            envelope=self.envelope(generation, **changes),
            retention=RETENTION,
            archived=archived,
            content_hash=self.notification.content_hash,
        )
        return self.ledger.replay([replaying])[0].answer

    def arrange(self, state: str, generation: int, attempt: int) -> None:
        """``waiting!`` is waiting with a next step that may not be published."""
        if state == "absent":
            return
        claim = self.claimed(generation, attempt, "other")
        if state == "expired":
            self.expire()
        elif state != "sending":
            self.record(claim, state.rstrip("!"))
            if not state.endswith("!"):
                self.ledger.mark_published(self.notification.id, generation, attempt)

    def expire(self) -> None:
        """Lets the lease end, as if its time had passed."""
        self.raw.hset(self.key, "l", "1000")

    def dump(self) -> Any:
        """All that is stored of the notification."""
        kind = self.raw.type(self.key)
        return self.raw.hgetall(self.key) if kind == "hash" else self.raw.get(self.key)


def attempt_record(claim: Claimed, detail: str = "") -> HistoryEntry:
    return HistoryEntry(
        generation=claim.generation,
        attempt=claim.attempt,
        at="2026-01-01T00:00:00.000+00:00",
        provider="texts",
        outcome="temporary",
        reason=Reason.PROVIDER_ERROR,
        detail=detail,
        code="503",
        ms=12,
    )


def for_id(driver, id):
    return replace(driver, notification=driver.notification.evolve(id=id))
