"""The stream in which records wait for the archiver. Each partition has one.

The script ``RECORD`` appends to it in the step that writes the result, so there is never one
without the other. An entry stays until it is committed to the archive. It needs no consumer group:
what is in the stream is what is left to do, and saving a record twice does no harm.
``END_UNQUEUED`` appends the record of a cancelled ``send_at``, which has no dead letter, and
``END_RECOVERED`` the records of what was lost.

An entry's id is the time of the result. Its field ``r`` is the JSON array from ``encode_entry``,
to which later versions may only append. Its 14th item, if there is one, is an object with the
optional fields that are set. ``h`` has the failed attempts, separated by commas. Ids never
decrease, so they stay ahead after the clock was set back; the optional ``t`` is the clock's time.
"""

import json
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from typing import Any, Final

from notify.core.copies import decode_copies
from notify.core.fields.traces import read_traceparent
from notify.core.lifecycle.record import NotificationRecord, State
from notify.core.lifecycle.status import CLOSED_STATES, DEAD_STATES
from notify.core.outcomes import Reason
from notify.core.text.json_internals import reused_encoder
from notify.core.time.times import instant_from_ms
from notify.core.workflows.runs import EVENT
from notify.errors import ShardUnavailable
from notify.stores.ledger.partitions import Partition, Partitions
from notify.stores.ledger.records import read_attempt
from notify.stores.ledger.scripts import MarkerField
from notify.stores.redis.connection import Command, SharedRedis

# Reading so many blocks the server for a few milliseconds.
BATCH_SIZE: Final = 1000
# An entry's id is the time of its result or a moment later, so it is among the first from then on.
_SEARCHED_MS: Final = (-2, 1000)
_SEARCHED_ENTRIES: Final = 250
_MOST_AHEAD: Final = 10.0
_MAX_PROVIDER_ID: Final = 256
UNSENT_SECOND_TRY: Final = State.UNDELIVERED
"""The state of the entry that ends a second try which no provider took. No other entry has it."""
_STATES: Final = (State.SENT, State.WAITING, State.CANCELLED, UNSENT_SECOND_TRY, *CLOSED_STATES)
_encode: Final = reused_encoder()

Lengths = dict[Partition, int]
Entries = dict[str, NotificationRecord | None]
"""Records by the ids of their stream entries; None for an unreadable entry."""


class RecordStream:
    """Reads and removes entries. Thread-safe. Every method raises ``LedgerUnavailable``."""

    def __init__(self, redis: SharedRedis, *, prefix: str, of: Partitions | None = None) -> None:
        self._partitions = of or Partitions(redis, prefix=prefix)

    def __len__(self) -> int:
        return sum(self.lengths().values())

    def lengths(self, on_error: Callable[[ShardUnavailable], None] | None = None) -> Lengths:
        """Returns the number of entries in each partition that has any.

        With ``on_error``, the partitions of a shard that is unavailable are left out.
        """
        reads = {p: p.own(Command[int]("XLEN", p.stream)) for p in self._partitions.all}
        try:
            self._partitions.execute(*reads.values())
        except ShardUnavailable as error:
            if on_error is None:
                raise
            on_error(error)
        return {each: read.reply for each, read in reads.items() if getattr(read, "reply", 0)}

    def dropped(self) -> int | None:
        """Returns how many records never reached the archive; None while a partition cannot say."""
        reads = [
            p.own(Command[str | None]("HGET", p.marker, MarkerField.DROPPED, optional=True))
            for p in self._partitions.all
        ]
        with suppress(ShardUnavailable):
            self._partitions.execute(*reads)
        is_known = all(hasattr(each, "reply") for each in reads)
        return sum(int(each.reply or 0) for each in reads) if is_known else None

    def read(self, partition: Partition, limit: int, after: str = "0") -> Entries:
        """Returns a partition's oldest entries."""
        entries: Entries = {}
        while (count := min(BATCH_SIZE, limit - len(entries))) > 0:
            batch = self._range(partition, f"({next(reversed(entries), after)}", "+", count)
            entries |= {id: _decode(id, fields) for id, fields in batch}
            if len(batch) < count:
                break
        return entries

    def oldest(self) -> datetime | None:
        """Returns when the oldest entry was written. The archive has all earlier records."""
        firsts = (id for each in self.lengths() for id, _ in self._range(each, "-", "+", 1))
        return min((instant_from_ms(id.partition("-")[0]) for id in firsts), default=None)

    def find(self, id: str, at: datetime) -> NotificationRecord | None:
        """Returns the record of a result that the ledger wrote ``at`` a time, if it still waits."""
        first, last = (str(round(at.timestamp() * 1000) + each) for each in _SEARCHED_MS)
        entries = self._range(self._partitions.of(id), first, last, _SEARCHED_ENTRIES)
        start = f"[{json.dumps(id)},"
        own = [each for each in entries if each[1].get("r", "").startswith(start)]
        return _decode(*own[-1]) if own else None

    def __iter__(self) -> Iterator[NotificationRecord]:
        """Yields all records; those of a partition oldest first."""
        for partition in self._partitions.all:
            batch = self.read(partition, BATCH_SIZE)
            while batch:
                yield from filter(None, batch.values())
                is_full = len(batch) == BATCH_SIZE
                batch = self.read(partition, BATCH_SIZE, [*batch][-1]) if is_full else {}

    def remove(self, partition: Partition, entries: Entries) -> int:
        """Removes entries, and counts the unreadable as lost. Returns how many were there."""

        def remove(server: SharedRedis) -> int:
            client: Any = server.client
            removed = int(client.xdel(partition.stream, *entries))
            dropped = sum(each is None for each in entries.values())
            # During a move, the marker is no hash.
            if removed and dropped and client.type(partition.marker) != "string":
                client.hincrby(partition.marker, MarkerField.DROPPED, dropped)
            return removed

        return self._partitions.on_server(partition, remove) if entries else 0

    def _range(self, partition: Partition, first: str, last: str, count: int) -> Any:
        return self._partitions.on_server(
            partition, lambda server: server.client.xrange(partition.stream, first, last, count)
        )


def encode_entry(
    *,
    id: str,
    generation: int,
    state: str,
    channel: str,
    priority: str | None,
    masked: str,
    recipient_key: str,
    accepted: float,
    template: str | None,
    labels: Mapping[str, str],
    callback: str | None,
    provider: str = "",
    provider_id: str = "",
    extras: Mapping[str, Any] | None = None,
) -> str:
    """Returns an entry's field ``r``. ``masked`` is the recipient, ``accepted`` epoch seconds."""
    values = (
        *(id, generation, state, channel, priority, masked, recipient_key, accepted),
        *(template, dict(labels), callback, provider, provider_id[:_MAX_PROVIDER_ID]),
    )
    return _encode((*values, extras) if extras else values)


def _clock_time(at: datetime, fields: Mapping[str, str]) -> datetime:
    """Returns the time of an entry's id, unless that is more than a moment ahead of the clock."""
    clock = instant_from_ms(fields["t"]) if "t" in fields else at
    return clock if (at - clock).total_seconds() > _MOST_AHEAD else at


def _decode(entry: str, fields: Mapping[str, str]) -> NotificationRecord | None:
    try:
        at = instant_from_ms(entry.partition("-")[0])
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
        if state not in _STATES and not (state in DEAD_STATES and "reason" in extras):
            return None
        until = extras.get("second_try_until")
        reason = extras.get("reason") or failure.get("reason")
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
            sent_at=_clock_time(at, fields) if state == State.SENT else None,
            template=template,
            labels=labels,
            callback=callback,
            provider=provider or None,
            provider_id=provider_id or None,
            reason=Reason.CANCELLED.value if state == State.CANCELLED else reason,
            code=failure.get("code") or extras.get("code") or None,
            attempts=attempts,
            parts=extras.get("parts"),
            copies=decode_copies(extras.get("copies", ())),
            trace=read_traceparent(extras.get("trace")),
            moved=extras.get("moved") is True,
            route=extras.get("route"),
            segments=extras.get("segments"),
            country=extras.get("country"),
            second_try_until=instant_from_ms(until) if until else None,
            is_second_try=extras.get("is_second_try") is True,
            is_unsent=state == UNSENT_SECOND_TRY,
        )
    except (KeyError, TypeError, ValueError, OverflowError):
        return None
