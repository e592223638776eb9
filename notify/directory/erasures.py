"""When each address was erased, so that what still waits for it is dropped.

    PREFIX:erased:HASH           the mark: the time of the latest erasure, in microseconds
    PREFIX:erasure:of:PERSON     the hashes of an erased person's addresses
    PREFIX:erasure:checked       the number of the last dead letter that the archiver has checked

A phone number can be worked out from its hash. So the first two expire, and they bypass the change
log, which would keep them in the archive. A mark is no field of the address's suppression, because
an earlier release would take the hash for one.
"""

from collections.abc import Collection, Iterable
from datetime import datetime
from typing import Final

from notify.core.times import instant
from notify.redis_client.connection import Command, Replication, Script, SharedRedis

_KEPT_SECONDS: Final = 90 * 86400

# KEYS: a mark for each address, then a set for each person. ARGV: the seconds, then the addresses.
_MARK: Final = Script("""
local t = redis.call('TIME')
for n, key in ipairs(KEYS) do
  if n < #ARGV then
    local at = math.max(t[1] * 1000000 + t[2], tonumber(redis.call('GET', key)) or 0)
    redis.call('SET', key, string.format('%.0f', at))
  else
    redis.call('SADD', key, unpack(ARGV, 2))
  end
  redis.call('EXPIRE', key, ARGV[1])
end
""")


def mark_key(prefix: str, key: str) -> str:
    """The Redis key of the mark for the address with this hash."""
    return f"{prefix}:erased:{key}"


def read_mark(micros: str | None) -> datetime | None:
    """Reads the value of a mark."""
    return instant(micros) if micros else None


class ErasedAddresses:
    """Addresses are given as hashes. Thread-safe. Methods raise ``LedgerUnavailable``."""

    def __init__(self, redis: SharedRedis, *, prefix: str, replicas: int | None = None) -> None:
        self._redis = redis
        self._replication = Replication(redis, replicas)
        self._prefix = prefix
        self._own = f"{prefix}:erasure:"

    def mark(self, keys: Collection[str], *, people: Iterable[str] = ()) -> None:
        """Records that the addresses are erased now, together with the people of these hashes."""
        if not keys:
            return
        marks = [mark_key(self._prefix, key) for key in keys]
        sets = [f"{self._own}of:{each}" for each in people]
        marked: Command[None] = _MARK.command(marks + sets, (_KEPT_SECONDS, *keys))
        self._replication.confirm(self._prefix, marked)

    def times(self, keys: Iterable[str]) -> dict[str, datetime]:
        """Returns the time of the latest erasure of each address that has had one."""
        commands = {
            key: Command("GET", mark_key(self._prefix, key), parse=read_mark, read_only=True)
            for key in keys
        }
        if commands:
            self._redis.execute(*commands.values())
        return {key: command.reply for key, command in commands.items() if command.reply}

    def former(self, person: str) -> dict[str, datetime]:
        """Returns the ``times`` of the addresses that were erased with this person."""
        keys: Command[Iterable[str]] = Command(
            "SMEMBERS", f"{self._own}of:{person}", read_only=True
        )
        self._redis.execute(keys)
        return self.times(keys.reply)

    def checked(self) -> int:
        """Returns the number that ``note_checked`` has stored, or 0."""
        read: Command[str | None] = Command("GET", f"{self._own}checked", read_only=True)
        self._redis.execute(read)
        return int(read.reply or 0)

    def note_checked(self, seq: int) -> None:
        self._redis.execute(Command[bool]("SET", f"{self._own}checked", seq))
