"""The Redis stream in which notifications' results wait to be copied to the archive.

The archive is the SQL database. Workers do not write their results there, but to this stream, and
the archiver process moves them on. Each partition of the ledger (the notifications' state in Redis)
has its own stream. An entry stays until it is committed to the archive. No consumer group is
needed: the stream holds exactly what is left to do, and saving a record twice does no harm.

The Lua script ``RECORD`` appends the entry atomically with the result in the ledger.
The script ``END_UNQUEUED`` appends one for a scheduled notification that was cancelled before it
was queued, and ``END_RECOVERED`` for a notification that was lost.

An entry's id is the time of the result, and it has these fields:

    r   the JSON array from ``encode_entry``, to which later versions may only append. Its 14th
        item, if there is one, is an object with the optional fields that are set.
    h   the failed attempts as JSON objects, separated by commas
    t   optional: the time on the server's clock. It differs from the id after the clock was set
        back, because stream ids never decrease.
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

# Entries per read. Reading this many blocks the server for a few milliseconds.
BATCH_SIZE: Final = 1000
# Where ``find`` looks for an entry: the range in milliseconds around the result's time, and the
# number of entries. An entry's id is that time or a moment later, so the entry is among the first
# in the range.
_SEARCHED_MS: Final = (-2, 1000)
_SEARCHED_ENTRIES: Final = 250
# An entry's id counts as the time of sending, unless it is more than this many seconds ahead of the
# field ``t``.
_MOST_AHEAD: Final = 10.0
_MAX_PROVIDER_ID: Final = 256
UNSENT_SECOND_TRY: Final = State.UNDELIVERED
"""The state of an entry which says that no provider accepted a second try (the resending of an
undelivered message through another provider). No other entry has this state."""
# The states that an entry may have. ``CLOSED_STATES`` end a notification with neither a send nor a
# failure, as when it is skipped. An entry in one of the ``DEAD_STATES`` (cancelled, failed,
# unknown) is also valid if it gives a reason.
_STATES: Final = (State.SENT, State.WAITING, State.CANCELLED, UNSENT_SECOND_TRY, *CLOSED_STATES)
_encode: Final = reused_encoder()

Lengths = dict[Partition, int]
Entries = dict[str, NotificationRecord | None]
"""Records by the ids of their stream entries; None for an unreadable entry."""


class RecordStream:
    """Reads and removes the entries of all partitions' streams.

    A single Redis is one partition. A Redis cluster has several, spread over its servers (shards).
    ``of`` are the partitions to use, by default those of ``redis`` and ``prefix``.

    Thread-safe. Every method raises ``LedgerUnavailable``.
    """

    def __init__(self, redis: SharedRedis, *, prefix: str, of: Partitions | None = None) -> None:
        self._partitions = of or Partitions(redis, prefix=prefix)

    def __len__(self) -> int:
        return sum(self.lengths().values())

    def lengths(self, on_error: Callable[[ShardUnavailable], None] | None = None) -> Lengths:
        """Returns the number of entries in each partition that has any.

        If a shard is unavailable, its error is raised. With ``on_error``, the error is passed to
        that function instead, and the shard's partitions are left out.
        """
        # ``own`` directs a command to the server that has the partition.
        reads = {p: p.own(Command[int]("XLEN", p.stream)) for p in self._partitions.all}
        try:
            self._partitions.execute(*reads.values())
        except ShardUnavailable as error:
            if on_error is None:
                raise
            on_error(error)
        # A command to an unavailable shard has no ``reply``.
        return {each: read.reply for each, read in reads.items() if getattr(read, "reply", 0)}

    def dropped(self) -> int | None:
        """Returns how many records never reached the archive; None if a partition is unreadable."""
        # Each partition counts them in its marker, a hash with the partition's bookkeeping.
        reads = [
            p.own(Command[str | None]("HGET", p.marker, MarkerField.DROPPED, optional=True))
            for p in self._partitions.all
        ]
        with suppress(ShardUnavailable):
            self._partitions.execute(*reads)
        is_known = all(hasattr(each, "reply") for each in reads)
        return sum(int(each.reply or 0) for each in reads) if is_known else None

    def read(self, partition: Partition, limit: int, after: str = "0") -> Entries:
        """Returns up to ``limit`` of a partition's oldest entries, following the id ``after``."""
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
        """Returns a notification's result from the time ``at``, if it is still in the stream."""
        first, last = (str(round(at.timestamp() * 1000) + each) for each in _SEARCHED_MS)
        entries = self._range(self._partitions.of(id), first, last, _SEARCHED_ENTRIES)
        start = f"[{json.dumps(id)},"
        own = [each for each in entries if each[1].get("r", "").startswith(start)]
        return _decode(*own[-1]) if own else None

    def __iter__(self) -> Iterator[NotificationRecord]:
        """Yields all records, one partition after another, and each partition's oldest first."""
        for partition in self._partitions.all:
            batch = self.read(partition, BATCH_SIZE)
            while batch:
                yield from filter(None, batch.values())
                is_full = len(batch) == BATCH_SIZE
                batch = self.read(partition, BATCH_SIZE, [*batch][-1]) if is_full else {}

    def remove(self, partition: Partition, entries: Entries) -> int:
        """Removes entries, and returns how many were still in the stream.

        Unreadable entries are added to the count that ``dropped`` returns.
        """

        def remove(server: SharedRedis) -> int:
            client: Any = server.client
            removed = int(client.xdel(partition.stream, *entries))
            dropped = sum(each is None for each in entries.values())
            # The count is in the partition's marker, which is normally a hash. The marker is a
            # string while the ledger is moved to other servers, and then nothing is counted.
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
    """Returns the JSON for an entry's field ``r``.

    ``masked`` is the masked recipient, ``recipient_key`` the recipient's hash, and ``accepted`` the
    time of acceptance in epoch seconds. ``generation`` numbers the sends under one id, and
    ``extras`` are the optional fields.
    """
    values = (
        *(id, generation, state, channel, priority, masked, recipient_key, accepted),
        *(template, dict(labels), callback, provider, provider_id[:_MAX_PROVIDER_ID]),
    )
    return _encode((*values, extras) if extras else values)


def _clock_time(at: datetime, fields: Mapping[str, str]) -> datetime:
    """Returns ``at``, the time in an entry's id, or the field ``t`` if that is much earlier."""
    clock = instant_from_ms(fields["t"]) if "t" in fields else at
    return clock if (at - clock).total_seconds() > _MOST_AHEAD else at


def _decode(entry: str, fields: Mapping[str, str]) -> NotificationRecord | None:
    """Parses the stream entry with the id ``entry``. Returns None if it is unreadable."""
    try:
        at = instant_from_ms(entry.partition("-")[0])
        values = json.loads(fields["r"])
        id, generation, state, channel, priority, recipient, key, queued = values[:8]
        template, labels, callback, provider, provider_id = values[8:13]
        extras = values[13] if len(values) > 13 and isinstance(values[13], dict) else {}
        attempts: tuple[dict[str, Any], ...] = ()
        # The history may span several sends of the id (generations). Keep this one's attempts.
        if fields["h"]:
            history = map(read_attempt, json.loads(f"[{fields['h']}]"))
            attempts = tuple(each for each in history if each["generation"] == generation)
        # A waiting or skipped notification takes its reason from its last attempt, unless that is
        # an ``EVENT``: an entry in a workflow's history that is not a failure.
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
