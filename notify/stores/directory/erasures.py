"""Records when each address was erased at a privacy request, so that nothing older is sent to it.

Messages that are already queued cannot be removed from RabbitMQ. Instead, an erasure leaves a
*mark* with its time, and a worker drops any older message to that address. HASH below is the hash
of an address, and PERSON the hash of a person's id.

    PREFIX:erased:HASH           the mark: the time of the latest erasure, in microseconds
    PREFIX:erasure-mark:HASH     a copy of that time in the field ``erased``, from which the SQL
                                 archive can restore the mark; see the module ``expiring_subjects``
    PREFIX:erasure:of:PERSON     the hashes of an erased person's addresses
    PREFIX:erasure:checked       the sequence number of the last dead letter (an archived, unsent
                                 message) that the archiver has checked against the erasures

A phone number can be worked out from its hash, so even a hash is personal data. The first three
keys therefore expire, and so does the archive's copy.
"""

from collections.abc import Collection, Iterable
from datetime import datetime
from typing import Final

from notify.core.directory.changes import ERASURE_MARKS
from notify.core.lifecycle.guard_retention import EXPIRING_SUBJECTS_KEPT
from notify.core.time.times import instant
from notify.stores.directory.changes import CHANGE_FUNCTIONS, log_key
from notify.stores.directory.expiring_subjects import EXPIRING_SUBJECT_FUNCTIONS
from notify.stores.redis.connection import Command, Replication, Script, SharedRedis

MARK_FUNCTIONS: Final = (
    f"local ERASURE_MARKS = '{ERASURE_MARKS}'"
    + """
local function marked_at(prefix, hash)
  return tonumber(redis.call('GET', prefix .. 'erased:' .. hash)) or 0
end
local function mark_fact(at)
  return {erased = string.format('%.0f', at), kept_until = math.floor(at / 1e6) + FACT_KEPT}
end
local function apply_mark(prefix, hash, fact)
  if tonumber(fact.erased) < marked_at(prefix, hash) then return end
  redis.call('SET', prefix .. 'erased:' .. hash, fact.erased, 'EXAT', fact.kept_until)
end
local function adopt_mark(prefix, hash, known)
  local at = marked_at(prefix, hash)
  if at > (tonumber(known.erased) or 0) then return mark_fact(at) end
end
"""
)
"""Lua functions for marks, which need ``EXPIRING_SUBJECT_FUNCTIONS``.

A ``fact`` is the fields of a mark's copy, and ``FACT_KEPT`` the seconds for which a mark is kept.
``apply_mark`` writes the mark from its copy, unless the mark is newer. ``adopt_mark`` returns new
fields for a copy that is older than its mark. ``prefix`` ends with a colon.
"""

# Marks addresses as erased now, and adds them to each erased person's set of addresses.
# KEYS: the change log, then the set of each person.
# ARGV: the prefix, the seconds to keep the marks, then the hashes of the addresses.
_MARK: Final = Script(
    CHANGE_FUNCTIONS
    + EXPIRING_SUBJECT_FUNCTIONS
    + MARK_FUNCTIONS
    + """
local prefix, t = ARGV[1], redis.call('TIME')
FACT_KEPT = tonumber(ARGV[2])
for _, hash in ipairs({unpack(ARGV, 3)}) do
  local fact = mark_fact(math.max(t[1] * 1000000 + t[2], marked_at(prefix, hash)))
  log_fact(KEYS[1], prefix .. ERASURE_MARKS .. hash, 'marked', 'notify', fact)
  apply_mark(prefix, hash, fact)
end
for n = 2, #KEYS do
  redis.call('SADD', KEYS[n], unpack(ARGV, 3))
  redis.call('EXPIRE', KEYS[n], FACT_KEPT)
end
"""
)


def mark_key(prefix: str, key: str) -> str:
    """The Redis key of the mark for the address with this hash."""
    return f"{prefix}:erased:{key}"


def read_mark(micros: str | None) -> datetime | None:
    """Parses a mark's value into the time of the erasure. Returns None if there is no mark."""
    return instant(micros) if micros else None


class ErasedAddresses:
    """Stores when each address was erased.

    Addresses are given as hashes. Thread-safe. Methods raise ``LedgerUnavailable``.
    """

    def __init__(
        self,
        redis: SharedRedis,
        *,
        prefix: str,
        replicas: int | None = None,
        kept: float = EXPIRING_SUBJECTS_KEPT,
    ) -> None:
        self._kept = int(kept)
        self._redis = redis
        self._replication = Replication(redis, replicas)
        self._prefix = prefix
        self._own = f"{prefix}:erasure:"

    def mark(self, keys: Collection[str], *, people: Iterable[str] = ()) -> None:
        """Records that the addresses with these hashes are erased now.

        ``people`` are the hashes of the people who are erased with these addresses. ``former``
        later finds the addresses by such a hash.
        """
        if not keys:
            return
        sets = [f"{self._own}of:{each}" for each in people]
        marked: Command[None] = _MARK.command(
            [log_key(self._prefix), *sets], (f"{self._prefix}:", self._kept, *keys)
        )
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
        """Returns the erasure time of each address that was erased together with this person."""
        keys: Command[Iterable[str]] = Command(
            "SMEMBERS", f"{self._own}of:{person}", read_only=True
        )
        self._redis.execute(keys)
        return self.times(keys.reply)

    def checked(self) -> int:
        """Returns the number of the last dead letter that was checked against erasures, or 0."""
        self._redis.execute(read := self.checked_command())
        return read.reply

    def checked_command(self) -> Command[int]:
        key = f"{self._own}checked"
        return Command("GET", key, parse=lambda reply: int(reply or 0), read_only=True)

    def mark_checked(self, seq: int) -> None:
        self._redis.execute(Command[bool]("SET", f"{self._own}checked", seq))
