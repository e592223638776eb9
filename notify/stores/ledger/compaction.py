"""Saves memory in Redis by replacing the records of finished notifications with tombstones.

The ledger must remember a finished notification, so that it recognizes duplicates. Once the SQL
archive has the details, a *tombstone* is enough: a few packed bytes, stored with others in a shared
hash, its *bucket*. The archiver process calls this module to compact records if
``redis.compact_after`` is set, and to delete expired tombstones. The module ``tombstones``
describes the format.

The ledger is divided by id into partitions. Each has a hash ``PREFIX:compacted``, which outlasts
all its buckets:

    buckets   the number of buckets
    until     the second in which the last tombstone expires
    cursor    only on the main Redis: how far the archiver has read the archive's changes
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final

from notify.stores.ledger.partitions import Partition, Partitions
from notify.stores.ledger.records import SummaryReads
from notify.stores.ledger.tombstones import COMPACTED, TOMBSTONE_FUNCTIONS
from notify.stores.redis.commands import Command, Script
from notify.stores.redis.connection import SharedRedis

# The page sizes. A script blocks the server while it runs, and a page takes a few milliseconds.
_RECORDS_PER_SCRIPT: Final = 100
_BUCKETS_PER_SCRIPT: Final = 50

# ``TOMBSTONE_FUNCTIONS`` defines ``open_directory``, which sets the Lua variables ``directory``
# (the key ``PREFIX:compacted``) and ``buckets`` (their number). It also defines ``field_of``, which
# hashes an id, and ``bucket_of``, which chooses the bucket for that hash. A tombstone begins with
# its expiry in seconds, as four bytes.
#
# ``store_tombstone`` writes one tombstone, and extends the expiry of its bucket and of the
# directory. If the bucket then has more than ``FULL`` fields, ``split`` adds one bucket by linear
# hashing, which divides the next bucket in turn and not necessarily the full one. ``SLACK`` is the
# tolerance, in seconds, between two expiry times.
STORE_FUNCTIONS: Final = """
-- Redis packs a hash of up to 128 fields. Few buckets get much above this size.
local FULL = 64
-- A record's expiry and the time in the archive come from two readings of the clock.
local SLACK = 60
local now = tonumber(redis.call('TIME')[1])
local last = tonumber(redis.call('HGET', directory, 'until')) or 0

local function keep_until(name, second)
  if now + redis.call('TTL', name) < second + 2 then redis.call('EXPIREAT', name, second + 2) end
end
-- Adds a bucket, and moves into it the tombstones that now belong there.
local function split()
  local span = 1
  while span * 2 <= buckets do span = span * 2 end
  local old, new = directory .. ':' .. buckets - span, directory .. ':' .. buckets
  local stored, names, moved = redis.call('HGETALL', old), {}, {}
  for i = 1, #stored, 2 do
    if bucket_of(stored[i], buckets + 1) == buckets then
      names[#names + 1] = stored[i]
      moved[#moved + 1], moved[#moved + 2] = stored[i], stored[i + 1]
    end
  end
  if names[1] then
    redis.call('HSET', new, unpack(moved))
    keep_until(new, last)
    redis.call('HDEL', old, unpack(names))
  end
  buckets = buckets + 1
  redis.call('HSET', directory, 'buckets', buckets)
end

local function store_tombstone(field, value)
  local expiry = struct.unpack('>I4', value)
  if buckets == 0 then
    buckets = 1
    redis.call('HSET', directory, 'buckets', buckets)
  end
  if expiry > last then
    last = expiry
    redis.call('HSET', directory, 'until', last)
    redis.call('EXPIREAT', directory, last + SLACK)
  end
  local bucket = directory .. ':' .. bucket_of(field, buckets)
  redis.call('HSET', bucket, field, value)
  keep_until(bucket, expiry)
  if redis.call('HLEN', bucket) > FULL then split() end
end
"""
"""Lua functions for a script that writes tombstones, after it has called ``open_directory``."""

# Replaces finished records with tombstones. It skips a record that a tombstone cannot represent, or
# that would outlast the archive's copy. The record of a run (a workflow for one person) is replaced
# only if the caller has checked that the run is over.
#
# A finished record is one string:
#   v1|generation|attempt|content's hash|time|provider|detail|earlier hashes|tags
# If no provider was called, "=skipped", "=routed" (it has created other notifications) or
# "=cancelled" stands in for the provider. A routed run's detail lists the suffixes of its messages'
# ids. ``ending`` is 1 for a sent record, 2 for a skipped one, and 3 for a routed one.
#
# The earlier hashes also identify a duplicate, and each is followed by a comma. A tombstone has
# room for one: the hash of the original request, which has 16 digits, and so 17 characters with its
# comma. ``HEAD`` is the binary format of the tombstone's fields before the hashes.
#
# KEYS: the partition's ``marker``, a key that every partition has; see the module ``partitions``.
# ARGV: the prefix, 1 if the runs are known to be over, then for each record its id, its generation,
# and until which second the archive keeps it.
# Returns the number of replaced records, and then, for each run that needs the check, its id and
# the suffixes of its messages' ids.
_COMPACT: Final = Script(
    TOMBSTONE_FUNCTIONS
    + "open_directory(ARGV[1])"
    + STORE_FUNCTIONS
    + """
local prefix, runs_are_over, reply = ARGV[1], ARGV[2] == '1', {0}

local function compact(id, archived_generation, archived_until)
  local record = prefix .. ':n:' .. id
  local text = redis.pcall('GET', record)
  if type(text) ~= 'string' then return false end
  local generation, attempt, content_hash, time, provider, detail, earlier = string.match(text,
    '^v1|(%d+)|(%d+)|(%x+)|(%d+)|([^|]*)|([^|]*)|?([^|]*)')
  if generation ~= archived_generation or math.max(generation, attempt) > 65535 then
    return false
  end
  -- After a replay that edited the content, there are more hashes than a tombstone holds.
  if #content_hash ~= 32 or #earlier ~= 0 and #earlier ~= 17 then return false end
  local ending = provider == '=skipped' and 2 or provider == '=routed' and 3 or 1
  if provider == '=cancelled' or ending == 3 and detail == '' then return false end
  local left = redis.call('TTL', record)
  if left <= 0 or now + left > archived_until + SLACK then return false end
  if ending == 3 and not runs_are_over then
    reply[#reply + 1] = {id, detail}
    return false
  end

  local head = struct.pack(HEAD, now + left + 2, time, generation, attempt, ending)
  store_tombstone(field_of(id), head .. to_bytes(content_hash .. string.sub(earlier, 1, 16)))
  redis.call('DEL', record)
  return true
end

for i = 3, #ARGV, 3 do
  if compact(unpack(ARGV, i, i + 2)) then reply[1] = reply[1] + 1 end
end
return reply
"""
)

# Deletes the expired tombstones in a range of buckets, and returns the total number of buckets.
# KEYS: the partition's ``marker``, a key that every partition has; see the module ``partitions``.
# ARGV: the prefix, the first bucket and the size of the range.
_SWEEP: Final = Script(
    TOMBSTONE_FUNCTIONS
    + """
open_directory(ARGV[1])
local now = tonumber(redis.call('TIME')[1])
for number = tonumber(ARGV[2]), math.min(ARGV[2] + ARGV[3], buckets) - 1 do
  local bucket, expired = directory .. ':' .. number, {}
  local stored = redis.call('HGETALL', bucket)
  for i = 1, #stored, 2 do
    if struct.unpack('>I4', stored[i + 1]) <= now then expired[#expired + 1] = stored[i] end
  end
  if expired[1] then redis.call('HDEL', bucket, unpack(expired)) end
end
return buckets
"""
)


@dataclass(frozen=True, kw_only=True, slots=True)
class Archived:
    """A notification whose record is in the archive, which keeps it until ``until``.

    ``generation`` is the number of the archived send under this id. A replay starts a new
    generation.
    """

    id: str
    generation: int
    until: datetime


class Compaction:
    """Replaces finished records with tombstones, and deletes expired tombstones.

    Thread-safe. Every method raises ``LedgerUnavailable``. No write waits for replicas, because a
    failover that undoes a compaction only brings the full record back.
    """

    def __init__(self, redis: SharedRedis, *, prefix: str) -> None:
        self._partitions = Partitions(redis, prefix=prefix)
        self._prefix = prefix

    def compact(self, records: Sequence[Archived]) -> int:
        """Replaces the records that are no longer needed with tombstones, and returns how many.

        The status of a compacted notification comes from the archive. So a record stays if it would
        outlast the archive's copy.
        """
        count, runs = self._compact(records, runs_are_over=False)
        over = self._runs_that_are_over(runs) if runs else set()
        return count + self._compact([e for e in records if e.id in over], runs_are_over=True)[0]

    def sweep(self) -> Iterator[None]:
        """Deletes the expired tombstones, and yields after each page of buckets."""
        for each in self._partitions.all:
            first = 0
            while first < self._run(each, _SWEEP, first, _BUCKETS_PER_SCRIPT):
                first += _BUCKETS_PER_SCRIPT
                yield

    def last_expiry(self) -> datetime | None:
        """Returns when the last tombstone expires, or None if there is none."""
        until = max(map(int, self._get("until", self._partitions.all)), default=0)
        return datetime.fromtimestamp(until, UTC) if until else None

    def cursor(self) -> str | None:
        """Returns the position in the archive's changes that compaction has reached, or None."""
        return next(iter(self._get("cursor", [self._partitions.home])), None)

    def record_cursor(self, cursor: str) -> None:
        """Stores the position in the archive's changes that compaction has reached."""
        self._partitions.execute(Command("HSET", f"{self._prefix}:{COMPACTED}", "cursor", cursor))

    def _compact(
        self, records: Iterable[Archived], *, runs_are_over: bool
    ) -> tuple[int, dict[str, list[str]]]:
        """Runs the compaction script on the records, a page at a time.

        Returns the number of replaced records, and the message ids of each run that was skipped
        because it is not known to be over.
        """
        count = 0
        runs: dict[str, list[str]] = {}
        for partition, own in self._partitions.group(records, lambda each: each.id).items():
            for start in range(0, len(own), _RECORDS_PER_SCRIPT):
                page = own[start : start + _RECORDS_PER_SCRIPT]
                values = (v for e in page for v in (e.id, e.generation, int(e.until.timestamp())))
                replaced, *left = self._run(partition, _COMPACT, int(runs_are_over), *values)
                count += replaced
                runs |= {id: [f"{id}:{e}" for e in suffixes.split(",")] for id, suffixes in left}
        return count, runs

    def _runs_that_are_over(self, runs: Mapping[str, Sequence[str]]) -> set[str]:
        """Returns the ids of the runs whose records are no longer needed.

        ``runs`` has each run's message ids. A run's record lists these messages, and cancelling and
        the messages' own checks need that list until all of them have ended. A run that has joined
        a digest (a combined message) needs its record too, because it can still be withdrawn from
        the digest. A run that is over stays over, so the result cannot become wrong before the
        caller uses it.
        """
        messages = SummaryReads(self._partitions, (id for ids in runs.values() for id in ids))
        # The key "digest-of:ID" exists for a run that has joined a digest.
        items = {id: Command[int]("EXISTS", f"{self._prefix}:digest-of:{id}") for id in runs}
        self._partitions.execute(*messages.commands, *items.values())
        # The reply is "sent" for every finished record, even if its message was skipped.
        ended = {id for id, reply in messages.replies() if reply[0] == "sent"}
        return {id for id, ids in runs.items() if ended.issuperset(ids) and not items[id].reply}

    def _run(self, partition: Partition, script: Script, *arguments: Any) -> Any:
        arguments = partition.prefix, *arguments
        return self._partitions.run(partition, script, [partition.marker], arguments)

    def _get(self, field: str, partitions: Sequence[Partition]) -> list[str]:
        reads = [
            each.own(Command[str]("HGET", f"{each.prefix}:{COMPACTED}", field, read_only=True))
            for each in partitions
        ]
        self._partitions.execute(*reads)
        return [read.reply for read in reads if read.reply]
