"""What the HTTP API keeps in Redis: a note of each notification that it accepts, and its rates.

    (no note) ─reserve─► pending ─settle─► accepted ─a worker's claim─► (no note, but a record)
                            └─────settle, if publishing failed────────► (no note)

A note makes the state "queued" known before any worker has seen the notification, and lets the API
tell a repeat from a reused id at once. It only informs: what is sent is decided by the claim. Since
the claim deletes it, notes take memory for the backlog only. A note is one string:

    pending or accepted|digest|send_at|accepted at|channel|priority
"""

import logging
import threading
import time
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from enum import StrEnum
from typing import Any, Final

from notify.errors import LedgerUnavailable
from notify.ledger import scripts
from notify.ledger.cancellations import ID
from notify.ledger.connection import Command, SharedRedis
from notify.telemetry.logs import recurring

log = logging.getLogger(__name__)

# In seconds: how long an id stays reserved if its process dies, and how often Redis is tried.
_PENDING_KEPT: Final = 60
_PROBE_EVERY: Final = 0.25


class IdUse(StrEnum):
    """What is known of an id when a notification comes with it."""

    NEW = "new"
    PENDING = "pending"
    """Another request is publishing the same content."""
    ACCEPTED = "accepted"
    CANCELLED = "cancelled"
    """The same content was accepted, and has been cancelled since."""
    CONFLICT = "conflict"
    """The id belongs to other content, or to another time."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Admission:
    """A note; it holds neither recipient nor content. ``retention`` is in seconds."""

    id: str
    digest: str
    channel: str
    priority: str
    at: datetime
    send_at: datetime | None = None
    retention: float = 0.0

    @property
    def fingerprint(self) -> str:
        """The part of the note that a repeat must match."""
        return f"{self.digest}|{self.send_at.timestamp() if self.send_at else ''}|"


def admission_keys(prefix: str, id: str) -> tuple[str, str]:
    """Returns the key of an id's note, and the key under which earlier releases stored it.

    Provider state shares the old key's prefix, and an id can spell any key there. So the old key is
    never written, and only ``scripts.NOTE_FUNCTIONS`` may read or delete it.
    """
    return f"{prefix}:note:{id}", f"{prefix}:a:{id}"


def read_admission(id: str, note: str | None) -> Admission | None:
    """Reads a note; returns None unless its notification was accepted."""
    if note is None or not note.startswith(IdUse.ACCEPTED):
        return None
    digest, send_at, at, channel, priority = note.split("|")[1:6]
    return Admission(
        id=id,
        digest=digest,
        channel=channel,
        priority=priority,
        at=datetime.fromtimestamp(float(at), UTC),
        send_at=datetime.fromtimestamp(float(send_at), UTC) if send_at else None,
    )


class Admissions:
    """Writes the notes, and counts the rates. Thread-safe.

    No method raises: without Redis every id is new and no rate is limited. After a failure, calls
    leave Redis alone until a thread in the background has reached it, so that they do not all wait
    for a frozen server.
    """

    def __init__(self, redis: SharedRedis, *, prefix: str = "notify") -> None:
        self._redis = redis
        self._prefix = prefix
        self._probing = threading.Lock()

    @property
    def available(self) -> bool:
        return not self._probing.locked()

    def take_tokens(
        self, name: str, counts: Sequence[int], *, rate: float, burst: float
    ) -> list[float]:
        """Takes tokens from an application's bucket, which gains ``rate`` a second.

        Returns for each count 0, or the seconds until there will be enough.
        """
        keys = [f"{self._prefix}:api-rate:{name}"]
        commands = [scripts.TAKE_TOKENS.command(keys, (n, 1000 / rate, burst), int) for n in counts]
        answered = self._execute(commands)
        return [command.reply / 1000 if answered else 0.0 for command in commands]

    def reserve(self, admissions: Sequence[Admission]) -> list[IdUse]:
        """Returns what is known of each id, and reserves the new ones for their content."""
        commands = [
            scripts.RESERVE_ID.command(
                (*self._keys(each.id), f"{self._prefix}:cancelled"),
                (each.digest, each.fingerprint, f"{ID} {each.id}", _PENDING_KEPT),
                IdUse,
            )
            for each in admissions
        ]
        if not self._execute(commands):
            return [IdUse.NEW] * len(admissions)
        return [command.reply for command in commands]

    def settle(self, results: Iterable[tuple[Admission, bool]]) -> None:
        """Notes for each whether it is safely stored. The id of one that is not is free again."""
        commands: list[Command[Any]] = []
        for each, stored in results:
            details = f"{each.at.timestamp():.3f}|{each.channel}|{each.priority}"
            kept = each.retention + ((each.send_at or each.at) - each.at).total_seconds()
            arguments = each.fingerprint, details if stored else "", max(1, int(kept))
            commands.append(scripts.SETTLE_ID.command(self._keys(each.id), arguments))
        self._execute(commands)

    def keep_first(self, name: str, value: str, seconds: float, *, prolong: bool = False) -> str:
        """Keeps a value for some seconds unless the name has one, and returns the one that it has.

        With ``prolong``, the seconds of an earlier value begin anew.
        """
        key, milliseconds = f"{self._prefix}:{name}", int(seconds * 1000)
        write: Command[Any] = Command("SET", key, value, "NX", "PX", milliseconds)
        read: Command[str | None] = Command(
            "GETEX", key, *(("PX", milliseconds) if prolong else ())
        )
        return read.reply or value if self._execute([write, read]) else value

    def _keys(self, id: str) -> tuple[str, ...]:
        """Returns the keys of the ledger's record and of the note."""
        return f"{self._prefix}:n:{id}", *admission_keys(self._prefix, id)

    def _execute(self, commands: Sequence[Command[Any]]) -> bool:
        """Returns whether the commands have their replies."""
        if not commands or not self.available:
            return False
        try:
            self._redis.execute(*commands)
        except LedgerUnavailable as error:
            log.warning("accepting without Redis", extra=recurring(problem=str(error)))
            if self._probing.acquire(blocking=False):
                threading.Thread(target=self._probe, name="notify-redis-probe", daemon=True).start()
            return False
        return True

    def _probe(self) -> None:
        """Holds ``_probing`` until Redis takes a write."""
        while True:
            with suppress(LedgerUnavailable):
                self._redis.run(scripts.PROBE, [f"{self._prefix}:probe"])
                self._probing.release()
                return
            time.sleep(_PROBE_EVERY)
