"""The Lua scripts with which ``digests.DigestStore`` changes digests atomically.

A digest collects several notifications for one person, its *items*, and is later sent as one
message. Items that may share a digest form a *group*. A digest is open while it takes new items,
and is closed before it is sent. It shows only its newest items, up to a limit.

These are the keys below the prefix. All of them expire, and those with the same ID do so together:

    digest:ID            a hash that describes the digest
    digest-items:ID      the newest items' ids and variables, sorted by their creation time
    digest-spare:ID      the same for the next older ones, which replace withdrawn items
    digest-members:ID    every item's labels and times, needed to cancel it, by the item's id
    digest-withdrawn:ID  the ids of the items that were cancelled
    digest-read:ID       the ids of the items that the person has read in the inbox
    digest-open:GROUP    the id of the digest that takes a group's new items
    digest-of:ITEM       the id of the digest that an item has joined, and when
    digests-for:PERSON   the ids of a person's digests, sorted by their expiry

PERSON is the hash of the person's id. A digest is sent by a queued message of its own, its *run*,
which waits in RabbitMQ until the digest is due. The hash ``digest:ID`` has these fields:

    group, person        the GROUP and the PERSON of its keys
    workflow, priority   the template and the priority of the item that opened it
    opened, due, closed  when it was opened, is to be sent, and was closed
    expiry               when its keys expire
    count                the number of its items, including those that it does not show
    published, queued    1 once RabbitMQ has confirmed its run, and the time of that
    resumed              when a recovery last published its lost run again
    route                the recipient and other fields to rebuild a lost run from, while it is open
    splits               how many digests have been split off from it
"""

from typing import Final

from notify.stores.redis.connection import Script

# The functions that all scripts share. In every script, ARGV[1] is the prefix of the keys, and the
# comments below list the further arguments. Times are epoch microseconds, by the Redis server's
# clock, but expiry times and retentions are milliseconds.
_PRELUDE: Final = """
local function key(kind, name) return ARGV[1] .. ':' .. kind .. ':' .. name end
local function exact(number) return string.format('%.0f', number) end
local CONTENTS = {'digest-items', 'digest-spare', 'digest-members', 'digest-withdrawn',
  'digest-read'}
local time = redis.call('TIME')
local now = time[1] * 1000000 + time[2]

-- Returns the reply that ``_read_digest`` parses, or false if there is no such digest.
local function describe(id)
  local fields = redis.call('HGETALL', key('digest', id))
  return #fields > 0 and {id, exact(now), unpack(fields)}
end
-- Returns when an item joined its digest, that digest, and 1 if it was withdrawn; or false.
local function membership(item)
  local id, at = string.match(redis.call('GET', key('digest-of', item)) or '', '^(.+) (%d+)$')
  local digest = id and describe(id)
  return digest and {at, digest, redis.call('SISMEMBER', key('digest-withdrawn', id), item)}
    or false
end
-- Keeps a digest, and its entry in the person's index, until a time in milliseconds.
local function keep(id, person, expiry)
  local index = key('digests-for', person)
  redis.call('HSET', key('digest', id), 'expiry', expiry)
  redis.call('PEXPIREAT', key('digest', id), expiry)
  for _, kind in ipairs(CONTENTS) do redis.call('PEXPIREAT', key(kind, id), expiry) end
  redis.call('ZREMRANGEBYSCORE', index, '-inf', exact(now / 1000))
  redis.call('ZADD', index, expiry, id)
  local last = redis.call('ZRANGE', index, -1, -1, 'WITHSCORES')[2]
  redis.call('PEXPIREAT', index, exact(last))
end
-- Removes an item from a sorted set of items. Returns its entry and its score, or nothing.
local function take(items, item)
  local entries = redis.call('ZRANGE', items, 0, -1, 'WITHSCORES')
  for i = 1, #entries, 2 do
    if string.sub(entries[i], 1, #item + 1) == item .. ' ' then
      redis.call('ZREM', items, entries[i])
      return entries[i], entries[i + 1]
    end
  end
end
local function stop_taking_items(id, group)
  if redis.call('GET', key('digest-open', group)) == id then
    redis.call('DEL', key('digest-open', group))
  end
end
"""

# Returns a digest's fields. ARGV: its id
GET: Final = Script(_PRELUDE + "return describe(ARGV[2])")
# Returns when an item joined its digest, that digest, and whether the item was withdrawn.
# ARGV: the item's id
MEMBERSHIP: Final = Script(_PRELUDE + "return membership(ARGV[2])")
# Returns the digest that takes a group's new items. ARGV: the group
OPEN_DIGEST: Final = Script(
    _PRELUDE
    + """
local id = redis.call('GET', key('digest-open', ARGV[2]))
return id and describe(id)
"""
)

# Adds an item to its group's open digest, or opens a new digest, and replies like MEMBERSHIP. An
# item joins only once. Returns nothing if the person was erased after the item was created.
# KEYS: the hash that stores the person.
# ARGV: as named in the first line below. ``new_id`` is the id for a new digest, and ``member`` is
# the item's entry in digest-members. ``avoid`` is "", or the id of an open digest that must not be
# joined, for example because it was cancelled. ``retention`` is for how long the keys are kept
# after the digest is due.
JOIN: Final = Script(
    _PRELUDE
    + """
local item, created, variables, group, person, workflow, priority, new_id, due, max_items,
  retention, avoid, member, route = unpack(ARGV, 2)
local MAX_SPARE = 100
local joined = membership(item)
if joined then return joined end
-- The person may have been erased since the caller read them.
if tonumber(created) <= tonumber(redis.call('HGET', KEYS[1], 'erased') or '-inf') then
  return false
end

local id = redis.call('GET', key('digest-open', group))
local expiry = id and id ~= avoid and redis.call('HGET', key('digest', id), 'expiry')
if not expiry then
  id, expiry = new_id, exact(math.max(now, tonumber(due)) / 1000 + retention)
  redis.call('HSET', key('digest', id), 'group', group, 'person', person, 'workflow', workflow,
    'priority', priority, 'opened', exact(now), 'due', due, 'route', route)
  redis.call('SET', key('digest-open', group), id, 'PXAT', expiry)
end
-- An item that joins late still gets the whole retention.
expiry = exact(math.max(tonumber(expiry), now / 1000 + retention))
redis.call('HINCRBY', key('digest', id), 'count', 1)
redis.call('ZADD', key('digest-items', id), created, item .. ' ' .. variables)
for _ = max_items + 1, redis.call('ZCARD', key('digest-items', id)) do
  local oldest = redis.call('ZPOPMIN', key('digest-items', id))
  redis.call('ZADD', key('digest-spare', id), oldest[2], oldest[1])
end
redis.call('ZREMRANGEBYRANK', key('digest-spare', id), 0, -MAX_SPARE - 1)
redis.call('HSET', key('digest-members', id), item, member)
redis.call('SET', key('digest-of', item), id .. ' ' .. exact(now), 'PXAT', expiry)
keep(id, person, expiry)
return membership(item)
"""
)

# Records that RabbitMQ has confirmed the message that will send the digest.
# ARGV: the digest's id, and the value for its field ``resumed``, or "" to leave that field alone
MARK_PUBLISHED: Final = Script(
    _PRELUDE
    + """
local digest = key('digest', ARGV[2])
if redis.call('EXISTS', digest) == 1 then
  redis.call('HSET', digest, 'published', 1, 'queued', exact(now))
  if ARGV[3] ~= '' then redis.call('HSET', digest, 'resumed', ARGV[3]) end
end
"""
)

# Records that the person has read these items in the inbox.
# ARGV: the ids of notifications. An id that is in no digest is ignored.
MARK_READ: Final = Script(
    _PRELUDE
    + """
for i = 2, #ARGV do
  local id = string.match(redis.call('GET', key('digest-of', ARGV[i])) or '', '^(.+) %d+$')
  local expiry = id and redis.call('HGET', key('digest', id), 'expiry')
  if expiry then
    redis.call('SADD', key('digest-read', id), ARGV[i])
    redis.call('PEXPIREAT', key('digest-read', id), expiry)
  end
end
"""
)

# Closes a digest, so that no more items join it, and returns it. ARGV: its id, and the retention
CLOSE: Final = Script(
    _PRELUDE
    + """
local id, retention = ARGV[2], ARGV[3]
local group, person, expiry = unpack(redis.call('HMGET', key('digest', id),
  'group', 'person', 'expiry'))
if group and redis.call('HSETNX', key('digest', id), 'closed', exact(now)) == 1 then
  redis.call('HDEL', key('digest', id), 'route')
  stop_taking_items(id, group)
  keep(id, person, exact(math.max(tonumber(expiry), now / 1000 + retention)))
end
return describe(id)
"""
)

# Takes an item out of a digest, and shows the newest spare item in its place. Returns 1 if the item
# is out.
# ARGV: the digest's id, the item's id, and 1 to do this even if the digest is closed
WITHDRAW: Final = Script(
    _PRELUDE
    + """
local id, item, even_if_closed = unpack(ARGV, 2)
if redis.call('SISMEMBER', key('digest-withdrawn', id), item) == 1 then return 1 end
local group, person, expiry, closed = unpack(redis.call('HMGET', key('digest', id),
  'group', 'person', 'expiry', 'closed'))
if not group or closed and even_if_closed == '0' then return 0 end

local items, spare = key('digest-items', id), key('digest-spare', id)
if take(items, item) then
  local newest = redis.call('ZPOPMAX', spare)
  if #newest > 0 then redis.call('ZADD', items, newest[2], newest[1]) end
else
  take(spare, item)
end
redis.call('SADD', key('digest-withdrawn', id), item)
if redis.call('HINCRBY', key('digest', id), 'count', -1) == 0 then stop_taking_items(id, group) end
keep(id, person, expiry)
return 1
"""
)

# Forgets that an item has joined a digest, so that it can join another.
# ARGV: the digest's id and the item's id
RELEASE: Final = Script(
    _PRELUDE
    + """
local id, item = unpack(ARGV, 2)
local joined = membership(item)
if joined and joined[2][1] == id then redis.call('DEL', key('digest-of', item)) end
"""
)

# Moves items to a new, closed digest with the id "ID-NUMBER", and returns the original digest. This
# is needed if no single version of the template fits all items. Nothing changes unless NUMBER is
# one more than the field ``splits``, so the script is safe to repeat.
# ARGV: ID, NUMBER, and the ids of the items
SPLIT: Final = Script(
    _PRELUDE
    + """
local id, number = ARGV[2], tonumber(ARGV[3])
local digest, part = key('digest', id), id .. '-' .. number
local person, expiry, splits = unpack(redis.call('HMGET', digest, 'person', 'expiry', 'splits'))
if not person or (tonumber(splits) or 0) ~= number - 1 then return describe(id) end

local moved = 0
for i = 4, #ARGV do
  local item = ARGV[i]
  local entry, created = take(key('digest-items', id), item)
  if entry then
    moved = moved + 1
    redis.call('ZADD', key('digest-items', part), created, entry)
    local member = redis.call('HGET', key('digest-members', id), item)
    if member then redis.call('HSET', key('digest-members', part), item, member) end
    redis.call('HDEL', key('digest-members', id), item)
    redis.call('SMOVE', key('digest-read', id), key('digest-read', part), item)
    local at = string.match(redis.call('GET', key('digest-of', item)) or '', ' %d+$')
    if at then redis.call('SET', key('digest-of', item), part .. at, 'KEEPTTL') end
  end
end
redis.call('HSET', key('digest', part), unpack(redis.call('HGETALL', digest)))
redis.call('HSET', key('digest', part), 'count', moved, 'closed', exact(now))
redis.call('HDEL', key('digest', part), 'published', 'queued', 'splits')
redis.call('HSET', digest, 'splits', number, 'closed', exact(now))
redis.call('HINCRBY', digest, 'count', -moved)
keep(part, person, expiry)
return describe(id)
"""
)

# Deletes a person's digests, and returns their number.
# ARGV: the hash of the person's id, and the id of the only digest to delete, or "" for all
ERASE: Final = Script(
    _PRELUDE
    + """
local index, erased = key('digests-for', ARGV[2]), 0
for _, id in ipairs(ARGV[3] ~= '' and {ARGV[3]} or redis.call('ZRANGE', index, 0, -1)) do
  local group = redis.call('HGET', key('digest', id), 'group')
  if group then stop_taking_items(id, group) end
  erased = erased + redis.call('DEL', key('digest', id))
  for _, kind in ipairs(CONTENTS) do redis.call('DEL', key(kind, id)) end
  redis.call('ZREM', index, id)
end
return erased
"""
)
