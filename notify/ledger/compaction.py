"""Replaces finished records with tombstones, and deletes the tombstones that have expired.

Besides ``buckets``, the hash ``PREFIX:compacted`` has ``until``, the second in which the last
tombstone expires, and the archiver's ``cursor``. It outlasts all buckets.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final

from notify.ledger.commands import Command, Script
from notify.ledger.connection import SharedRedis
from notify.ledger.tombstones import COMPACTED, TOMBSTONE_FUNCTIONS

# A script blocks the server while it runs: a few milliseconds for so many.
_RECORDS_PER_SCRIPT: Final = 100
_BUCKETS_PER_SCRIPT: Final = 50

# ARGV: the prefix, then for each record its id, its generation, and until which second the archive
# keeps it. Returns how many were replaced.
_COMPACT: Final = Script(
    TOMBSTONE_FUNCTIONS
    + """
-- Redis packs a hash of up to 128 fields. Few buckets get much above this size.
local FULL = 64
-- A record's expiry and the time in the archive come from two readings of the clock.
local SLACK = 60
local prefix, now = ARGV[1], tonumber(redis.call('TIME')[1])
open_directory(prefix)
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

-- A run's record names its messages, which cancelling and their own checks need until they end.
-- An item of a digest can still be withdrawn.
local function run_is_over(id, suffixes)
  if suffixes == '' or redis.call('EXISTS', prefix .. ':digest-of:' .. id) == 1 then
    return false
  end
  for suffix in string.gmatch(suffixes, '[^,]+') do
    local message = prefix .. ':n:' .. id .. ':' .. suffix
    local form = redis.call('TYPE', message)['ok']
    if form == 'hash' or form == 'none' and not read_tombstone(message) then return false end
  end
  return true
end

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
  if provider == '=cancelled' or ending == 3 and not run_is_over(id, detail) then return false end
  local left = redis.call('TTL', record)
  if left <= 0 or now + left > archived_until + SLACK then return false end

  local expiry, field = now + left + 2, field_of(id)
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
  local hashes = to_bytes(content_hash .. string.sub(earlier, 1, 16))
  redis.call('HSET', bucket, field,
    struct.pack(HEAD, expiry, time, generation, attempt, ending) .. hashes)
  keep_until(bucket, expiry)
  redis.call('DEL', record)
  if redis.call('HLEN', bucket) > FULL then split() end
  return true
end

local count = 0
for i = 2, #ARGV, 3 do
  if compact(unpack(ARGV, i, i + 2)) then count = count + 1 end
end
return count
"""
)

# ARGV: the prefix, the first bucket and the number of buckets. Returns how many buckets there are.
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
    """A generation whose record the archive has, and keeps ``until`` then."""

    id: str
    generation: int
    until: datetime


class Compaction:
    """Thread-safe. Every method raises ``LedgerUnavailable``.

    No write waits for replicas: a failover that undoes one brings the full record back.
    """

    def __init__(self, redis: SharedRedis, *, prefix: str) -> None:
        self._redis = redis
        self._prefix = prefix
        self._key = f"{prefix}:{COMPACTED}"

    def compact(self, records: Sequence[Archived]) -> int:
        """Replaces those that nothing needs any more, and returns their number.

        A record stays if it would outlast the archive's, from which its status then comes.
        """
        count = 0
        for start in range(0, len(records), _RECORDS_PER_SCRIPT):
            page = records[start : start + _RECORDS_PER_SCRIPT]
            values = (v for e in page for v in (e.id, e.generation, int(e.until.timestamp())))
            count += self._redis.run(_COMPACT, (), (self._prefix, *values))
        return count

    def sweep(self) -> Iterator[None]:
        """Deletes the expired tombstones, and yields after each page of buckets."""
        first = 0
        while first < self._redis.run(_SWEEP, (), (self._prefix, first, _BUCKETS_PER_SCRIPT)):
            first += _BUCKETS_PER_SCRIPT
            yield

    def last_expiry(self) -> datetime | None:
        """Returns when the last tombstone expires, or None if there is none."""
        until = self._get("until")
        return datetime.fromtimestamp(int(until), UTC) if until else None

    def cursor(self) -> str | None:
        """Returns what ``note_cursor`` has stored."""
        return self._get("cursor")

    def note_cursor(self, cursor: str) -> None:
        """Notes how far the archive's changes have been dealt with."""
        self._redis.execute(Command("HSET", self._key, "cursor", cursor))

    def _get(self, field: str) -> str | None:
        read = Command[str | None]("HGET", self._key, field, read_only=True)
        self._redis.execute(read)
        return read.reply
