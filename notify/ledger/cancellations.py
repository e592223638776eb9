"""Cancellations: a short list in Redis of what must not be sent, although it waits in a queue.

A worker reads the list with every claim, in the same round trip. An entry covers only what was
published before it, so a later batch of the same name is sent. It expires with the ledger's records
of that time, because no notification waits longer than that.
"""

import json
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from datetime import datetime
from typing import Final, Self

from notify.core.message import Envelope

BATCH: Final = "batch"
REPLAY: Final = "replay"


@dataclass(frozen=True, kw_only=True, slots=True)
class Cancellation:
    """Cancels what the batch or replay (``kind``) named ``value`` published ``before`` then."""

    kind: str
    value: str
    before: datetime

    def matches(self, envelope: Envelope) -> bool:
        """Returns whether this cancellation covers the message."""
        if envelope.first_queued >= self.before:
            return False
        id, labels = envelope.notification.id, envelope.notification.labels
        if self.kind == BATCH:
            batch, _, row = id.rpartition(":")
            return (batch == self.value and row.isdecimal()) or labels.get(BATCH) == self.value
        return self.kind == REPLAY and labels.get(REPLAY) == self.value

    def __str__(self) -> str:
        return f"{self.kind} {self.value} was cancelled"

    def to_json(self) -> str:
        return json.dumps(asdict(self) | {"before": self.before.isoformat()}, sort_keys=True)

    @classmethod
    def from_json(cls, text: str) -> Self:
        values: dict[str, str] = json.loads(text)
        before = datetime.fromisoformat(values["before"])
        return cls(kind=values["kind"], value=values["value"], before=before)


def cancellation_reason(entries: Sequence[str], envelope: Envelope) -> str:
    """Returns the reason of the first stored entry that covers the message, or an empty string."""
    found = (each for each in map(Cancellation.from_json, entries) if each.matches(envelope))
    return next(map(str, found), "")
