"""The stream in which records wait for the archiver.

The script ``RECORD`` appends to it in the step that writes the result, so there is never one
without the other. An entry stays until it is committed to the archive. It needs no consumer group:
what is in the stream is what is left to do, and saving a record twice does no harm.
``END_UNQUEUED`` appends the record of a cancelled ``send_at``, which has no dead letter.

An entry's id is the time of the result. Its field ``r`` is the JSON array that ``Ledger`` has made,
to which later versions may only append. Its 14th item, if there is one, is an object with the
optional fields that are set. ``h`` has the failed attempts, separated by commas.
"""

import json
from collections.abc import Collection, Iterator, Mapping
from datetime import UTC, datetime
from typing import Any, Final

from notify.core.copies import decode_copies
from notify.core.outcomes import Reason
from notify.core.record import NotificationRecord, State
from notify.core.runs import EVENT
from notify.core.status import CLOSED_STATES
from notify.core.traces import read_traceparent
from notify.ledger.connection import SharedRedis, translated
from notify.ledger.records import read_attempt
from notify.ledger.scripts import STREAM, MarkerField

# Reading so many blocks the server for a few milliseconds.
BATCH_SIZE: Final = 1000
# An entry's id is the time of its result or a moment later, so it is among the first from then on.
_SEARCHED_MS: Final = (-2, 1000)
_SEARCHED_ENTRIES: Final = 250


class RecordStream:
    """Reads and removes entries. Thread-safe. Every method raises ``LedgerUnavailable``."""

    def __init__(self, redis: SharedRedis, *, prefix: str) -> None:
        self._client: Any = redis.client
        self._key = f"{prefix}:{STREAM}"
        self._marker = f"{prefix}:marker"

    def __len__(self) -> int:
        with translated(self._client):
            return int(self._client.xlen(self._key))

    def read(self, after: str = "0") -> dict[str, NotificationRecord | None]:
        """Returns the oldest batch by the ids of its entries; None for one that cannot be read."""
        with translated(self._client):
            entries = self._client.xrange(self._key, f"({after}", count=BATCH_SIZE)
        return {id: _decode(id, fields) for id, fields in entries}

    def find(self, id: str, at: datetime) -> NotificationRecord | None:
        """Returns the record of a result that the ledger wrote ``at`` a time, if it still waits."""
        first, last = (round(at.timestamp() * 1000) + each for each in _SEARCHED_MS)
        with translated(self._client):
            entries = self._client.xrange(self._key, first, last, count=_SEARCHED_ENTRIES)
        start = f"[{json.dumps(id)},"
        own = [each for each in entries if each[1].get("r", "").startswith(start)]
        return _decode(*own[-1]) if own else None

    def __iter__(self) -> Iterator[NotificationRecord]:
        """Yields all records, oldest first."""
        batch = self.read()
        while batch:
            yield from filter(None, batch.values())
            batch = self.read(after=[*batch][-1]) if len(batch) == BATCH_SIZE else {}

    def remove(self, ids: Collection[str], *, dropped: int = 0) -> int:
        """Removes entries, of which ``dropped`` count as lost. Returns how many were there."""
        with translated(self._client):
            removed = int(self._client.xdel(self._key, *ids)) if ids else 0
            if removed and dropped:
                self._client.hincrby(self._marker, MarkerField.DROPPED, dropped)
        return removed


def _decode(entry: str, fields: Mapping[str, str]) -> NotificationRecord | None:
    try:
        at = datetime.fromtimestamp(int(entry.partition("-")[0]) / 1000, UTC)
        values = json.loads(fields["r"])
        id, generation, state, channel, priority, recipient, key, queued = values[:8]
        template, labels, callback, provider, provider_id = values[8:13]
        extras = values[13] if len(values) > 13 and isinstance(values[13], dict) else {}
        attempts: tuple[dict[str, Any], ...] = ()
        if fields["h"]:
            history = map(read_attempt, json.loads(f"[{fields['h']}]"))
            attempts = tuple(each for each in history if each["generation"] == generation)
        has_reason = state in (State.WAITING, State.SKIPPED)
        last = attempts[-1] if attempts and has_reason else {}
        failure = {} if last.get("outcome") == EVENT else last
        if state not in (State.SENT, State.WAITING, State.CANCELLED, *CLOSED_STATES):
            return None
        return NotificationRecord(
            id=id,
            generation=generation,
            state=State(state),
            channel=channel,
            priority=priority,
            recipient=recipient,
            recipient_key=key,
            created_at=datetime.fromtimestamp(queued, UTC),
            changed_at=at,
            sent_at=at if state == State.SENT else None,
            template=template,
            labels=labels,
            callback=callback,
            provider=provider or None,
            provider_id=provider_id or None,
            reason=Reason.CANCELLED.value if state == State.CANCELLED else failure.get("reason"),
            code=failure.get("code") or extras.get("code") or None,
            attempts=attempts,
            parts=extras.get("parts"),
            copies=decode_copies(extras.get("copies", ())),
            trace=read_traceparent(extras.get("trace")),
        )
    except (KeyError, TypeError, ValueError, OverflowError):
        return None
