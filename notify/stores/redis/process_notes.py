"""Lets each running process store a small value about itself in Redis, for others to read.

Such a value is called a note. For example, each process says which archive (the SQL database) it
uses, so that ``notify doctor`` can report processes that disagree. The notes of one kind share a
hash, with a field for each process's name. A process must renew its note regularly, so the note of
a dead process expires.
"""

from typing import Any, Final

from notify.stores.redis.connection import SharedRedis, translated

# Seconds between a process's renewals of its note, and seconds after which a note expires.
RENEW_NOTE_EVERY: Final = 30.0
_VALID_FOR: Final = 90


class ProcessNotes:
    """Writes and reads the processes' notes of one kind. Every method raises ``LedgerUnavailable``.

    ``name`` is the hash's key without the prefix. The default hash says which archive each process
    uses.
    """

    def __init__(self, redis: SharedRedis, *, prefix: str, name: str = "archive-uses") -> None:
        self._client: Any = redis.client
        self._key = f"{prefix}:{name}"

    def record(self, process: str, value: str) -> None:
        """Stores or renews a process's note, and deletes the notes that have expired."""
        with translated(self._client):
            now, _, expired = self._read()
            with self._client.pipeline() as writes:
                if expired:
                    writes.hdel(self._key, *expired)
                writes.hset(self._key, process, f"{now} {value}")
                writes.expire(self._key, _VALID_FOR).execute()

    def forget(self, process: str) -> None:
        with translated(self._client):
            self._client.hdel(self._key, process)

    def read(self) -> dict[str, str]:
        """Returns the notes that have not expired, by process name."""
        with translated(self._client):
            return self._read()[1]

    def _read(self) -> tuple[int, dict[str, str], list[str]]:
        """Returns Redis's time, the valid notes, and the processes whose notes have expired."""
        now, stored, valid = self._client.time()[0], self._client.hgetall(self._key), {}
        for process, text in stored.items():
            at, _, value = text.partition(" ")
            if at.isdecimal() and now - int(at) < _VALID_FOR:
                valid[process] = value
        return now, valid, [*stored.keys() - valid.keys()]
