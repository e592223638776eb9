"""The format of tombstones, and the Lua functions that read them.

Redis keeps a record of each finished notification, so that a duplicate is recognized. To save
memory, the module ``compaction`` can replace the record with a *tombstone*, which takes a fifth of
the space. It has only what is needed to recognize duplicates, and nothing about the recipient, the
provider or the labels.

A Redis key costs more memory than a finished record's content. So dozens of tombstones share a
small hash, a *bucket*, which Redis stores as one packed list. The hash ``PREFIX:compacted`` has the
number of buckets. That number grows by linear hashing, one bucket at a time, and a lookup reads one
field.

    key     PREFIX:compacted:NUMBER
    field   the first 12 bytes of the id's SHA-1. Bytes 1 to 4 choose the bucket, and the last byte
            chooses the partition (a share of all records) on a cluster.
    value   expiry in seconds (4 bytes), time in milliseconds (6), generation (2), attempt (2),
            state (1), the content's hash (16), and the request hash (8) if there is one

Numbers are big-endian. The generation is the number of the send under this id, which increases when
a failed notification is sent again. The request hash is a hash of the request before its template
was rendered.
"""

from typing import Final

COMPACTED: Final = "compacted"
"""The key, without the prefix, of the hash that has the number of buckets."""

TOMBSTONE_FUNCTIONS: Final = f"""
local HEAD, HEAD_SIZE, ENDINGS = '>I4I6I2I2B', 15, {{'', '=skipped', '=routed'}}
local function to_bytes(hex)
  return (string.gsub(hex, '........', function(word)
    return struct.pack('>I4', tonumber(word, 16))
  end))
end
local function to_hex(bytes)
  return (string.gsub(bytes, '....', function(word)
    return string.format('%08x', (struct.unpack('>I4', word)))
  end))
end
local function field_of(id) return to_bytes(string.sub(redis.sha1hex(id), 1, 24)) end
local function bucket_of(field, buckets)
  local span = 1
  while span < buckets do span = span * 2 end
  local number = struct.unpack('>I4', field) % span
  return number < buckets and number or number - span / 2
end
-- A script reads the number of buckets once. All its records have the same prefix.
local directory, buckets
-- The marker of a partition is a string while the ledger is elsewhere, see ``moving``.
local function refuse_if_closed(marker)
  if redis.call('TYPE', marker)['ok'] == 'string' then
    error('ledger-is-' .. string.match(redis.call('GET', marker), '^%a*'))
  end
end
-- So no script concludes from a closed partition that an id is unknown.
local function open_directory(prefix, even_if_closed)
  if not even_if_closed then refuse_if_closed(prefix .. ':marker') end
  directory = prefix .. ':{COMPACTED}'
  buckets = tonumber(redis.call('HGET', directory, 'buckets')) or 0
end
-- Returns the string of a sent record, as far as the record's tombstone has it, or false.
local function read_tombstone(record)
  if not directory then open_directory(string.match(record, '^(.-):n:')) end
  if buckets == 0 then return false end
  local field = field_of(string.match(record, ':n:(.*)'))
  local value = redis.call('HGET', directory .. ':' .. bucket_of(field, buckets), field)
  if not value then return false end
  local expiry, time, generation, attempt, ending = struct.unpack(HEAD, value)
  if expiry <= tonumber(redis.call('TIME')[1]) then return false end
  local hashes = to_hex(string.sub(value, HEAD_SIZE + 1))
  local request_hash = string.sub(hashes, 33)
  return string.format('v1|%d|%d|%s|%.0f|%s||%s', generation, attempt, string.sub(hashes, 1, 32),
    time, ENDINGS[ending], request_hash ~= '' and request_hash .. ',' or '')
end
"""
"""Lua functions for every script that reads a record.

``read_tombstone`` takes a record's key, and returns the tombstone in the form of a finished
record's string: ``v1|generation|attempt|content hash|time|ending||request hash,``. The state byte
chooses the ending from ``ENDINGS``: empty if the notification was sent, "=skipped", or "=routed" if
it has created other notifications instead, as a workflow does.

The ledger (all these records) is divided into partitions, each with a *marker* key that is normally
a hash. While the ledger is on another server or being moved, the marker is a string, and the
partition is *closed*. ``refuse_if_closed`` then fails the script, which would otherwise take a
missing record for an unknown id. ``open_directory`` makes that check, and reads the number of
buckets.
"""
