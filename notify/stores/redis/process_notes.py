"""A value about each running process: one hash in Redis, by the process's name."""

from typing import Any, Final

from notify.stores.redis.connection import SharedRedis, translated

RENEW_NOTE_EVERY: Final = 30.0
_VALID_FOR: Final = 90


class ProcessNotes:
    """A note that is not renewed expires. Every method raises ``LedgerUnavailable``.

    ``name`` says which value the hash holds. By default, that is the archive that a process uses.
    """

    def __init__(self, redis: SharedRedis, *, prefix: str, name: str = "archive-uses") -> None:
        self._client: Any = redis.client
        self._key = f"{prefix}:{name}"

    def record(self, process: str, value: str) -> None:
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
        """The value about each process."""
        with translated(self._client):
            return self._read()[1]

    def _read(self) -> tuple[int, dict[str, str], list[str]]:
        """The time of Redis, the valid notes, and the processes whose notes have expired."""
        now, stored, valid = self._client.time()[0], self._client.hgetall(self._key), {}
        for process, text in stored.items():
            at, _, value = text.partition(" ")
            if at.isdecimal() and now - int(at) < _VALID_FOR:
                valid[process] = value
        return now, valid, [*stored.keys() - valid.keys()]
