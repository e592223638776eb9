"""Tracks in Redis which archiver processes are running, and which archive each one uses.

An archiver moves data from Redis to the archive, which is an SQL database. One Redis must belong to
one archive: if hosts were configured with different databases, each would get only a part of the
records. So every archiver keeps renewing a *note* in the hash ``PREFIX:archivers``, and waits on
standby if it finds a *rival*, a working archiver with another database. Redis also stores which
archive is the active one.

An archive has an *identity*, a random number that its backups and copies share, and a *location*, a
hash that stands for its file or database. An archiver at the same location is never a rival,
whatever identity its note has. Otherwise, if an archiver was killed and its database then replaced,
the next archiver would wait for the old one's note to expire.
"""

import json
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from notify.core.storage.archive_meta import EARLIER_ARCHIVE, IDENTITY, WAITED_FOR
from notify.stores.directory.changes import state_key
from notify.stores.losses.archive_identity import has_history
from notify.stores.redis.connection import Command, Script, SharedRedis

# The seconds between two renewals of a note, and the seconds for which a note is valid.
RENEW_EVERY: Final = 2.0
LIVE_FOR: Final = 10.0

# Returns Redis's time, all notes, and the identity and location of the active archive.
# KEYS, in both scripts: the hash of notes, and the hash that names the active archive.
_READ: Final = Script("""
return {redis.call('TIME')[1], redis.call('HGETALL', KEYS[1]),
  redis.call('HMGET', KEYS[2], 'archive', 'location')}
""")
# Writes an archiver's note and returns 1. If the call is a claim to begin working, it returns 0
# instead when a rival has appeared that the caller has not seen. The note's location is stored as
# that of the active archive after a claim, and whenever a working archiver of that archive renews
# its note. Expired notes are kept for five minutes, for ``ArchiverRoll.has_silent``.
#
# ARGV: the process and its note; for a claim also the processes seen working, and ``LIVE_FOR``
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
    """Returns an archive's identity from the rows of its table ``meta``, or 0 if it is new."""
    # Archives of release 0.5 or earlier have data but no identity, and all get the same one.
    return meta.get(IDENTITY, EARLIER_ARCHIVE if has_history(meta) else 0)


@dataclass(frozen=True, kw_only=True, slots=True)
class ArchiverNote:
    """An archiver's sign of life. ``renewal`` changes each time that it is written."""

    process: str
    identity: int
    location: str
    address: str = ""
    """A hash like ``location``, which can be computed without connecting to the database. Processes
    that only know the archive's URL compare with it; see ``sharing.archive_address``.
    """
    waits: bool = False
    """Whether the archiver is on standby, and not working."""
    renewal: str = ""
    problem: str = ""
    """Why the archiver cannot use its archive, if it cannot."""
    is_restored: bool = False
    """Whether its archive was restored from a backup, and waits for ``notify recover``."""


@dataclass(frozen=True, kw_only=True, slots=True)
class ArchiverRoll:
    """The active archive's identity and last known location, and the unexpired notes."""

    identity: int | None
    location: str | None
    notes: Sequence[ArchiverNote]
    has_silent: bool = False
    """Whether an archiver at ``location`` has left an expired note. A clean stop removes the note,
    so that archiver has crashed or cannot reach Redis.
    """
    silent: Collection[str] = ()
    """The names of such archivers, at any location."""

    @property
    def is_archive_restored(self) -> bool:
        return any(each.is_restored for each in self.notes)

    def rivals(self, identity: int, location: str) -> list[ArchiverNote]:
        """Returns the working archivers at other locations that the given archive must yield to.

        If the given archive is the active one (``is_named``), it yields only to archivers that use
        a copy of it, with the same identity.
        """
        is_named = identity == self.identity
        return [
            each
            for each in self.notes
            if not each.waits
            and location not in (each.location, each.address)
            and not (is_named and each.identity != identity)
        ]

    def owners(self, identity: int, location: str) -> list[ArchiverNote]:
        """Returns the active archive's working archivers, if the given archive is another one."""
        rivals = self.rivals(identity, location)
        return [each for each in rivals if each.identity == self.identity != identity]

    def needs_recover(self, meta: Mapping[str, int], location: str) -> bool:
        """Whether this archive has yielded to a rival, and needs ``notify recover`` to be used.

        ``meta`` are the rows of the archive's table of that name.
        """
        # The row ``WAITED_FOR`` is written when an archiver finds a rival, and has the identity of
        # the rival's archive.
        if not (other := meta.get(WAITED_FOR)):
            return False
        is_named = identity_of(meta) == self.identity
        # No recovery is needed if Redis names this archive's identity as the active one. If the
        # rival was a copy with the same identity, Redis must name this location too.
        return not (is_named and (other != self.identity or location == self.location))


class ArchiverNotes:
    """Reads and writes the archivers' notes. Thread-safe. Methods raise ``LedgerUnavailable``."""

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
        """Writes the note of an archiver that wants to begin working, and returns whether it may.

        It may not if an archiver at another location has begun since ``seen`` was read.
        """
        working = {each.process: True for each in seen.notes if not each.waits}
        return self._write(note, json.dumps(working), LIVE_FOR)

    def forget(self, process: str) -> None:
        self._redis.execute(Command[Any]("HDEL", self._keys[0], process))

    def record_location(self, location: str) -> None:
        """Stores the location of the active archive."""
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
