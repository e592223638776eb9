"""The HTTP API's data in Redis: a note of each accepted notification, and the keys' rate limits.

The ledger (the state of notifications in Redis) gets a record of a notification only when a worker
claims it, which means taking the exclusive right to send it. Until then, a small expiring value,
the *note*, stands in for the record:

    (no note) ─reserve─► pending ─settle─► accepted ─a worker's claim─► (no note, but a record)
                            └─────settle, if publishing failed────────► (no note)

A note lets a lookup report the state "queued", and lets the API tell at once whether a request is a
repeat or reuses an id for other content. A note only informs: the claim decides what is sent. The
claim also deletes the note, so notes take memory only for the backlog. A note is one string:

    pending or accepted|hash|send_at|accepted at|channel|priority|request hash|details

``details`` is a JSON array of the masked recipient, the template, the labels, the recipient's hash,
the callback, and the offset of the ``send_at``'s time zone if it has one. The notes that release
0.2 has stored end after the priority, and those of 0.3 and 0.4 after the labels.

The module ``intake.fairness`` moves a burst from one *sender* (an application, or one of its
customers) to the slower bulk queues, so that it delays nobody else. This module counts what each
sender has there.
"""

import json
import logging
import threading
import time
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from enum import StrEnum
from functools import cached_property, partial
from typing import Any, Final

from notify.config.limits import burst_of, parse_rate
from notify.core.text.json_internals import reused_encoder
from notify.core.workflows.runs import PERSON
from notify.errors import LedgerUnavailable, ShardUnavailable
from notify.runtime.telemetry.logs import recurring
from notify.stores.directory.cancellations import cancelled_key
from notify.stores.ledger import scripts
from notify.stores.ledger.cancellations import ID, stored_forms
from notify.stores.ledger.partitions import Partition, Partitions
from notify.stores.redis.connection import Command, SharedRedis

log = logging.getLogger(__name__)

# In seconds: how long an id stays reserved if its process dies, and how often an unavailable Redis
# is tried again.
_PENDING_KEPT: Final = 60
_PROBE_EVERY: Final = 0.25
# In seconds: how long a sender's count of notifications in the bulk queues is kept after its last
# use, and how long the key of ``any_moved_key`` is kept.
_MOVED_KEPT: Final = 300
_ANY_MOVED_KEPT: Final = 7 * 86400
# How far a sender's count in the bulk queues may exceed the known length of those queues.
_UNCONFIRMED_AT_MOST: Final = 2000
_encode: Final = reused_encoder()


class IdUse(StrEnum):
    """The earlier use, if any, of the id in an incoming request."""

    NEW = "new"
    PENDING = "pending"
    """The same request is being published at this moment."""
    ACCEPTED = "accepted"
    """The same request was accepted, and is scheduled or in a queue."""
    CLAIMED = "claimed"
    """The same request was accepted, and a worker has recorded an outcome."""
    CANCELLED = "cancelled"
    """The same request was accepted, and has been cancelled since."""
    LOST = "lost"
    """The same request was accepted, and its queued message was lost. The repeat can be sent."""
    FAILED = "failed"
    UNKNOWN = "unknown"
    """FAILED and UNKNOWN: after a loss of data, the command ``notify recover`` has ended the same
    request as failed, or as possibly sent. The repeat is not sent. It only replaces the dead letter
    (the stored copy of a failed notification), if that was lost too.
    """
    ROUTED = "routed"
    """The same request has finished creating other notifications, as a workflow creates messages,
    and one of these descendants was lost. The repeat publishes the descendant again."""
    INCOMPLETE = "incomplete"
    """The same run (a workflow for one person) or broadcast has lost a descendant, as with
    ``ROUTED``. But it has not finished normally: it still waits, or has ended in another way.
    """
    CONFLICT = "conflict"
    """The id belongs to a request with other content, or with another ``send_at``."""


# The uses that ``reserve`` reports as ``CANCELLED`` instead, if a cancellation names the id.
_CANCELLABLE: Final = (IdUse.ACCEPTED, IdUse.CLAIMED, IdUse.LOST, IdUse.FAILED, IdUse.ROUTED)


@dataclass(frozen=True, kw_only=True)
class Admission:
    """The HTTP API's note of a notification that no worker has claimed yet.

    It holds no content. ``recipient`` is masked, and ``recipient_key`` is the recipient's hash.
    ``at`` is the time of acceptance, and ``kept`` is the note's lifetime in seconds.
    ``request_hash`` identifies the request even if its template, and so its content, has changed
    since. ``recipient`` and ``labels`` are None in the notes that 0.2 has stored.
    """

    id: str
    content_hash: str
    request_hash: str = ""
    channel: str
    priority: str
    recipient: str | None = None
    template: str | None = None
    labels: Mapping[str, str] | None = None
    recipient_key: str = ""
    callback: str | None = None
    at: datetime
    send_at: datetime | None = None
    offset: int | None = None
    """The UTC offset of ``send_at`` in seconds, by the zone's rules at the time of the request."""
    kept: float = 0.0

    @cached_property
    def identity(self) -> tuple[str, str, str]:
        """The content hash, request hash and ``send_at``, which identify a repeated request.

        A repeat has the same time, and the same content hash or request hash.
        """
        return (
            self.content_hash,
            self.request_hash,
            str(self.send_at.timestamp() if self.send_at else ""),
        )

    def note(self, use: IdUse) -> str:
        """Returns the string to store in Redis. ``use`` is ``PENDING`` or ``ACCEPTED``."""
        return f"{use}|{self._note_after_use}"

    @cached_property
    def _note_after_use(self) -> str:
        content_hash, request_hash, send_at = self.identity
        labels = dict(self.labels or {})
        offset = () if self.offset is None else (self.offset,)
        details = _encode(
            [self.recipient, self.template, labels, self.recipient_key, self.callback, *offset]
        )
        at = f"{self.at.timestamp():.3f}"
        parts = content_hash, send_at, at, self.channel, self.priority, request_hash, details
        return "|".join(parts)


@dataclass(frozen=True, kw_only=True, slots=True)
class Allowance:
    """An API key's token bucket after ``granted`` tokens were taken from it. Times are seconds."""

    limit: int
    window: float
    """How long an empty bucket takes to fill."""
    granted: int
    remaining: int
    wait: float
    """The time until a token is available; 0 while some remain."""
    reset: float
    """The time until the bucket is full."""


def admission_keys(prefix: str, id: str) -> tuple[str, str]:
    """Returns the key of an id's note, and the key under which 0.2 stored it.

    The keys of the providers' rate limits and circuit breakers begin with "PREFIX:a:" too, so an
    id's old key could be one of theirs. The old key is therefore never written, and only
    ``scripts.NOTE_FUNCTIONS``, which check its type, may read or delete it.
    """
    return f"{prefix}:note:{id}", f"{prefix}:a:{id}"


def any_moved_key(prefix: str) -> str:
    """Returns the key that exists if notifications of normal priority may be in the bulk queues."""
    return f"{prefix}:queues:moved"


def incomplete_key(prefix: str, id: str) -> str:
    """Returns the main Redis's key that exists if a notification created by this id was lost."""
    return f"{prefix}:incomplete:{id}"


def recipients_key(prefix: str, id: str) -> str:
    """Returns the main Redis's key for the ids of an SMTP email's recipients after the first."""
    return f"{prefix}:further-recipients:{id}"


def read_admission(id: str, note: str | None) -> Admission | None:
    """Reads a note; returns None unless its notification was accepted."""
    if note is None or not note.startswith(IdUse.ACCEPTED):
        return None
    _, content_hash, send_at, at, channel, priority, *newer = note.split("|", 7)
    details: list[Any] = json.loads(newer[1]) if newer else [None, None, None]
    recipient, template, labels, recipient_key, callback, *_ = [*details, "", None]
    return Admission(
        id=id,
        content_hash=content_hash,
        request_hash=newer[0] if newer else "",
        channel=channel,
        priority=priority,
        recipient=recipient,
        template=template,
        labels=labels,
        recipient_key=recipient_key,
        callback=callback,
        offset=details[5] if details[5:] else None,
        at=datetime.fromtimestamp(float(at), UTC),
        send_at=datetime.fromtimestamp(float(send_at), UTC) if send_at else None,
    )


def has_note_command(partition: Partition, id: str) -> Command[bool]:
    """Returns the command that asks whether an id has a note, even a pending one."""
    keys = admission_keys(partition.prefix, id)
    return partition.own(scripts.READ_NOTE.command(keys, (), bool, read_only=True))


def note_command(partition: Partition, id: str) -> Command[Admission | None]:
    """Returns the command that reads an id's note."""
    keys, parse = admission_keys(partition.prefix, id), partial(read_admission, id)
    return partition.own(scripts.READ_NOTE.command(keys, (), parse, read_only=True))


def record_and_note_keys(partition: Partition, id: str) -> tuple[str, ...]:
    """Returns the keys of the ledger's record and of the note."""
    return partition.key(id), *admission_keys(partition.prefix, id)


class Admissions:
    """Stores the notes of accepted notifications, and applies API keys' rate limits. Thread-safe.

    No method raises: while Redis is unavailable, every id counts as new and no rate is limited.
    After a failure, calls skip Redis until a background thread has reached it again, so that
    requests do not all wait for a frozen server. If only one shard of a cluster is down, only the
    ids on that shard count as new.

    A site has one *main Redis*, and may also have a Redis cluster for the ledger. A note is stored
    beside its id's record, in the id's *partition* of the ledger. ``at_home`` keeps the notes on
    the main Redis even if there is a cluster.
    """

    def __init__(
        self, redis: SharedRedis, *, prefix: str = "notify", at_home: bool = False
    ) -> None:
        self._partitions = Partitions(redis, prefix=prefix, at_home=at_home)
        self._redis = redis
        self._prefix = prefix
        self._probing = threading.Lock()

    @property
    def available(self) -> bool:
        return not self._probing.locked()

    @property
    def may_outlast_schedules(self) -> bool:
        """Whether a note can survive the loss of its scheduled notification.

        That is so with a cluster, which has the notes, while the main Redis has the schedules.
        """
        return self._partitions.cluster is not None

    @cached_property
    def for_test_keys(self) -> "Admissions":
        """A separate store for test API keys, whose notes must not mix with live notes."""
        return Admissions(self._redis, prefix=f"{self._prefix}:test", at_home=True)

    def take_tokens(
        self, name: str, count: int, *, rate: float, burst: int, as_debt: bool = False
    ) -> Allowance | None:
        """Takes up to ``count`` tokens from the bucket ``name``. Returns None without Redis.

        The bucket holds ``burst`` tokens, and gains ``rate`` tokens a second. With ``as_debt``, the
        whole ``count`` is granted if at least one token is left, and the bucket owes the rest.
        """
        keys = [f"{self._prefix}:api-rate:{name}"]
        arguments = count, 1000 / rate, burst, int(as_debt)
        take: Command[list[int]] = scripts.TAKE_TOKENS.command(keys, arguments)
        if not self._execute([take]):
            return None
        granted, remaining, wait, reset = take.reply
        return Allowance(
            limit=burst,
            window=burst / rate,
            granted=granted,
            remaining=remaining,
            wait=wait / 1000,
            reset=reset / 1000,
        )

    def take_from_key(self, bucket: str, count: int, *, as_debt: bool = False) -> Allowance | None:
        """Like ``take_tokens``, for a bucket whose name gives its rate, such as "shop:100/m"."""
        rate = bucket.partition(":")[2]
        return self.take_tokens(
            bucket, count, rate=parse_rate(rate), burst=burst_of(rate), as_debt=as_debt
        )

    def reserve(self, admissions: Sequence[tuple[Admission, bool]]) -> list[IdUse]:
        """Returns the earlier use of each id, and writes a pending note for the new ids.

        Each admission is paired with a flag. If the flag is false, its id is only looked up.
        """
        # Run one script for each id. Without a cluster, the hash of cancellations is on the same
        # server as the record, and ``beside`` passes its key to the script.
        cancelled, commands = cancelled_key(self._prefix), []
        beside = () if self._partitions.cluster else (cancelled,)
        for each, wanted in admissions:
            partition = self._partitions.of(each.id)
            keys = *record_and_note_keys(partition, each.id), *beside
            note = each.note(IdUse.PENDING) if wanted else ""
            arguments = *each.identity, note, _PENDING_KEPT, *stored_forms([f"{ID} {each.id}"])
            commands.append(partition.own(scripts.RESERVE_ID.command(keys, arguments, IdUse)))
        # An id without a reply counts as new. On a cluster, the other shards' replies are used even
        # if one shard has failed.
        answered = self._execute(commands) or not beside
        uses = [getattr(each, "reply", IdUse.NEW) if answered else IdUse.NEW for each in commands]

        # For repeats, ask the main Redis what the script could not see: cancellations if the record
        # is on a cluster, and whether a notification that this id has created was lost.
        cancellations: dict[int, Command[bool]] = {}
        losses: dict[int, Command[int]] = {}
        for n, use in enumerate(uses):
            id = admissions[n][0].id
            if not beside and use in _CANCELLABLE:
                fields = stored_forms([f"{ID} {id}"])
                cancellations[n] = Command("HMGET", cancelled, *fields, parse=any, read_only=True)
            # The script says ``ROUTED`` for every id that has finished creating others. A run or a
            # broadcast, whose channel is ``PERSON``, may also have created others while the script
            # says ``CLAIMED``. In both cases the result is ``CLAIMED``, an ordinary repeat, unless
            # a descendant was lost. Then it is ``ROUTED`` or ``INCOMPLETE``.
            if use is IdUse.ROUTED or (use is IdUse.CLAIMED and admissions[n][0].channel == PERSON):
                losses[n] = Command("EXISTS", incomplete_key(self._prefix, id), read_only=True)
        if self._execute([*cancellations.values(), *losses.values()]):
            for n, loss in losses.items():
                if not loss.reply:
                    uses[n] = IdUse.CLAIMED
                elif uses[n] is IdUse.CLAIMED:
                    uses[n] = IdUse.INCOMPLETE
            for n in (n for n, lookup in cancellations.items() if lookup.reply):
                uses[n] = IdUse.CANCELLED
        return uses

    def notes(self, ids: Iterable[str]) -> dict[str, Admission]:
        """Returns the notes that these accepted ids still have."""
        reads = {id: note_command(self._partitions.of(id), id) for id in ids}
        answered = self._execute([*reads.values()])
        return {id: each.reply for id, each in reads.items() if answered and each.reply}

    def settle(self, results: Iterable[tuple[Admission, bool]]) -> None:
        """Marks each reserved id as accepted if its flag is true, and frees the id otherwise.

        The flag says whether the notification was published or scheduled.
        """
        commands: list[Command[Any]] = []
        for each, stored in results:
            note = each.note(IdUse.ACCEPTED) if stored else ""
            arguments = *each.identity, note, max(1, int(each.kept))
            partition = self._partitions.of(each.id)
            settle: Command[Any] = scripts.SETTLE_ID.command(
                record_and_note_keys(partition, each.id), arguments
            )
            commands.append(partition.own(settle))
        self._execute(commands)

    def record_recipients(self, first_id: str, seconds: float, ids: Sequence[str]) -> None:
        """Stores the ids for an email's other recipients, so that ``first_id`` can lead to them.

        This is needed only if those ids are not numbered, and so cannot be derived from the first.
        """
        key, kept = recipients_key(self._prefix, first_id), max(1, int(seconds))
        self._execute([Command("SADD", key, *ids), Command("EXPIRE", key, kept)])

    def moved(self, sender: str) -> int:
        """Returns how many of a sender's notifications may be in bulk queues; 0 without Redis."""
        read: Command[str | None] = Command("GETEX", self._moved(sender), "EX", _MOVED_KEPT)
        return int(read.reply or 0) if self._execute([read]) else 0

    def record_moved(self, sender: str, count: int, *, waiting: int) -> None:
        """Does ``record_any_moved`` and ``record_in_bulk`` in one round trip."""
        self._execute([self._any_moved_command(), self._in_bulk_command(sender, count, waiting)])

    def record_any_moved(self) -> None:
        """Records that notifications of normal priority may be in the bulk queues.

        If a bulk queue loses its messages, ``notify recover`` then also looks for normal ones.
        """
        self._execute([self._any_moved_command()])

    def record_in_bulk(self, sender: str, count: int, *, waiting: int) -> None:
        """Adds to the count of a sender's notifications in the bulk queues.

        The count is capped a little above ``waiting``, the number of all senders' messages there.
        """
        self._execute([self._in_bulk_command(sender, count, waiting)])

    def _any_moved_command(self) -> Command[Any]:
        return Command("SET", any_moved_key(self._prefix), 1, "EX", _ANY_MOVED_KEPT)

    def _in_bulk_command(self, sender: str, count: int, waiting: int) -> Command[Any]:
        arguments = count, waiting + _UNCONFIRMED_AT_MOST, _MOVED_KEPT
        return scripts.RECORD_MOVED.command([self._moved(sender)], arguments)

    def _moved(self, sender: str) -> str:
        return f"{self._prefix}:moved:{sender}"

    def keep_first(self, name: str, value: str, seconds: float, *, prolong: bool = False) -> str:
        """Stores a value for ``seconds`` unless the name is taken, and returns the stored value.

        With ``prolong``, the lifetime of an earlier value restarts at ``seconds``.
        """
        key, milliseconds = f"{self._prefix}:{name}", int(seconds * 1000)
        write: Command[Any] = Command("SET", key, value, "NX", "PX", milliseconds)
        read: Command[str | None] = Command(
            "GETEX", key, *(("PX", milliseconds) if prolong else ())
        )
        return read.reply or value if self._execute([write, read]) else value

    def append_once(self, name: str, value: str, seconds: float, *, limit: int) -> list[str]:
        """Appends a value to a list unless it is there, and returns the values that precede it.

        The list keeps its newest ``limit`` values, until ``seconds`` after the last call.
        """
        key = f"{self._prefix}:{name}"
        read: Command[list[str]] = Command("ZRANGE", key, 0, -1)
        commands: list[Command[Any]] = [
            Command("ZADD", key, "NX", time.time(), value),
            Command("ZREMRANGEBYRANK", key, 0, -limit - 1),
            Command("PEXPIRE", key, int(seconds * 1000)),
            read,
        ]
        if not self._execute(commands) or value not in read.reply:
            return []
        return read.reply[: read.reply.index(value)]

    def _execute(self, commands: Sequence[Command[Any]]) -> bool:
        """Executes commands without raising, and returns whether all got a reply."""
        if not commands or not self.available:
            return False
        try:
            self._partitions.execute(*commands)
        except ShardUnavailable as error:
            log.warning("accepting without a shard", extra=recurring(problem=str(error)))
            return False
        except LedgerUnavailable as error:
            log.warning("accepting without Redis", extra=recurring(problem=str(error)))
            if self._probing.acquire(blocking=False):
                threading.Thread(target=self._probe, name="notify-redis-probe", daemon=True).start()
            return False
        return True

    def _probe(self) -> None:
        """Tries a write until Redis accepts it, and then releases ``_probing``."""
        while True:
            with suppress(LedgerUnavailable):
                self._redis.run(scripts.PROBE, [f"{self._prefix}:probe"])
                self._probing.release()
                return
            time.sleep(_PROBE_EVERY)
