"""Which archivers are running, and with which archive: the hash ``PREFIX:archivers``.

An archive has an *identity*, which its copies share, and a *location*: a hash that stands for its
file or database. An archiver at the same location is never a rival, whatever identity it noted,
so nothing waits for one that was killed before its archive was replaced.
"""

import json
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from notify.core.storage.archive_meta import EARLIER_ARCHIVE, IDENTITY, WAITED_FOR
from notify.stores.directory.changes import state_key
from notify.stores.losses.archive_identity import has_history
from notify.stores.redis.connection import Command, Script, SharedRedis

RENEW_EVERY: Final = 2.0
LIVE_FOR: Final = 10.0

_READ: Final = Script("""
return {redis.call('TIME')[1], redis.call('HGETALL', KEYS[1]),
  redis.call('HMGET', KEYS[2], 'archive', 'location')}
""")
# An expired note is kept, for ``has_silent``.
# ARGV: the process, its note, and for a claim the processes that the caller has seen working
_WRITE: Final = Script("""
local time, own, KEPT = redis.call('TIME'), cjson.decode(ARGV[2]), 300
local seen, live_for = ARGV[3] and cjson.decode(ARGV[3]), tonumber(ARGV[4])
-- A full Redis lets a script go on if its first write is a deletion.
redis.call('HDEL', KEYS[1], ARGV[1])
local notes = redis.call('HGETALL', KEYS[1])
for n = 1, #notes, 2 do
  local other = cjson.decode(notes[n + 1])
  local age = math.abs(time[1] - other.at)
  if age > KEPT then redis.call('HDEL', KEYS[1], notes[n]) end
  local is_new = seen and not seen[notes[n]] and age < live_for and not other.waits
  if is_new and other.location ~= own.location then return 0 end
end
own.at, own.renewal = time[1], time[1] .. ':' .. time[2]
redis.call('HSET', KEYS[1], ARGV[1], cjson.encode(own))
redis.call('EXPIRE', KEYS[1], KEPT)
if seen or not own.waits and redis.call('HGET', KEYS[2], 'archive') == own.identity then
  redis.call('HSET', KEYS[2], 'location', own.location)
end
return 1
""")


def identity_of(meta: Mapping[str, int]) -> int:
    """The identity of the archive with these rows, or 0 for a new one that has none yet."""
    return meta.get(IDENTITY, EARLIER_ARCHIVE if has_history(meta) else 0)


@dataclass(frozen=True, kw_only=True, slots=True)
class ArchiverNote:
    """An archiver's sign of life. ``renewal`` changes each time that it is written."""

    process: str
    identity: int
    location: str
    address: str = ""
    """Stands for the location in processes that do not connect; see ``sharing.archive_address``."""
    waits: bool = False
    renewal: str = ""
    problem: str = ""
    """Why the archiver cannot use its archive, if it cannot."""
    is_restored: bool = False
    """Whether its archive is behind Redis, and waits for ``notify recover``."""


@dataclass(frozen=True, kw_only=True, slots=True)
class ArchiverRoll:
    """The archive that Redis names, its last known location, and the notes that are valid."""

    identity: int | None
    location: str | None
    notes: Sequence[ArchiverNote]
    has_silent: bool = False
    """Whether an archiver at that location has neither renewed its note nor stopped cleanly."""
    silent: Collection[str] = ()
    """The names of such archivers, at any location."""

    @property
    def is_archive_restored(self) -> bool:
        return any(each.is_restored for each in self.notes)

    def rivals(self, identity: int, location: str) -> list[ArchiverNote]:
        """The working archivers that take precedence over this archive, or use a copy of it."""
        is_named = identity == self.identity
        return [
            each
            for each in self.notes
            if not each.waits
            and location not in (each.location, each.address)
            and not (is_named and each.identity != identity)
        ]

    def owners(self, identity: int, location: str) -> list[ArchiverNote]:
        """The rivals whose archive Redis names, if that has another identity than this one."""
        rivals = self.rivals(identity, location)
        return [each for each in rivals if each.identity == self.identity != identity]

    def needs_recover(self, meta: Mapping[str, int], location: str) -> bool:
        """Whether this archive's archiver has waited, and Redis has not been given to it since."""
        if not (other := meta.get(WAITED_FOR)):
            return False
        is_named = identity_of(meta) == self.identity
        return not (is_named and (other != self.identity or location == self.location))


class ArchiverNotes:
    """Thread-safe. Methods raise ``LedgerUnavailable``."""

    def __init__(self, redis: SharedRedis, *, prefix: str) -> None:
        self._redis = redis
        self._keys = f"{prefix}:archivers", state_key(prefix)

    def read(self) -> ArchiverRoll:
        now, flat, (named, location) = self._redis.run(_READ, self._keys)
        stored = dict(zip(flat[::2], map(json.loads, flat[1::2]), strict=True))
        notes = [
            ArchiverNote(
                process=process,
                identity=int(each["identity"]),
                problem=each.get("problem", ""),
                is_restored=each.get("restored", False),
                **{name: each[name] for name in ("location", "address", "waits", "renewal")},
            )
            for process, each in stored.items()
            if abs(int(now) - int(each["at"])) < LIVE_FOR
        ]
        silent = stored.keys() - {each.process for each in notes}
        return ArchiverRoll(
            identity=int(named) if named else None,
            location=location,
            notes=notes,
            has_silent=any(stored[each]["location"] == location for each in silent),
            silent=silent,
        )

    def renew(self, note: ArchiverNote) -> None:
        self._write(note)

    def claim(self, note: ArchiverNote, seen: ArchiverRoll) -> bool:
        """Writes the note, unless an archiver at another location has begun since ``seen``."""
        working = {each.process: True for each in seen.notes if not each.waits}
        return self._write(note, json.dumps(working), LIVE_FOR)

    def forget(self, process: str) -> None:
        self._redis.execute(Command[Any]("HDEL", self._keys[0], process))

    def record_location(self, location: str) -> None:
        self._redis.execute(Command[Any]("HSET", self._keys[1], "location", location))

    def _write(self, note: ArchiverNote, *claim: object) -> bool:
        fields = {
            "identity": str(note.identity),  # Lua's JSON would round the number.
            "location": note.location,
            "address": note.address,
            "waits": note.waits,
            "problem": note.problem,
            "restored": note.is_restored,
        }
        return bool(self._redis.run(_WRITE, self._keys, (note.process, json.dumps(fields), *claim)))
