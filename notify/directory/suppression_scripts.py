"""The Lua scripts that change the suppression list.

Times are microseconds. ARGV begins with the time (empty for the server's clock) and the recipient's
hash. KEYS begin with:

    entry    the suppression, a hash: recipient, reason, source, by, since, and perhaps unreported,
             scope ("optional") and locked (the time of the recipient's latest STOP or complaint)
    entries  the recipient keys of all suppressions of the channel, by the time they were added
    streak   the failures since the last success, a hash: recipient, first, last, failures
    streaks  the recipient keys of all streaks of the channel, by the time of their last failure
    log      the change log
    state    the hash that says whether Redis is being restored

Earlier releases ignore ``scope``, so their workers stop everything.
"""

from typing import Final

from notify.directory.changes import CHANGE_FUNCTIONS
from notify.redis_client.commands import GroupScript, Script

# Replies of the scripts that remove a suppression, besides 1 (changed) and 0 (unchanged).
RESTORING: Final = -1
CHANGED_MEANWHILE: Final = -2

_PRELUDE: Final = (
    CHANGE_FUNCTIONS
    + f"local RESTORING, CHANGED_MEANWHILE = {RESTORING}, {CHANGED_MEANWHILE}"
    + """
local entry, entries, streak, streaks, log, state = unpack(KEYS)
local function clock()
  if ARGV[1] ~= '' then return tonumber(ARGV[1]) end
  local t = redis.call('TIME')
  return t[1] * 1000000 + t[2]
end
local now, recipient_key = clock(), ARGV[2]
local function exact(number) return string.format('%.0f', number) end
local function get(name) return redis.call('HGET', entry, name) end
local function end_streak()
  redis.call('DEL', streak)
  redis.call('ZREM', streaks, recipient_key)
end
-- Returns the new entry, or nothing if there is one with at least this scope. `locked` is the time
-- of a STOP or a complaint, or 'now'; an existing entry notes it too.
local function suppress(recipient, reason, source, by, unreported, scope, locked)
  local author = source == 'api' and 'api:' .. by or source == 'operator' and by or source
  local at = locked == 'now' and now or tonumber(locked)
  if get('since') and (scope == 'optional' or not get('scope')) then
    local known = tonumber(get('locked'))
    if at and (not known or locked ~= 'now' and at > known) then
      change(log, entry, 'opted out', author, {locked = exact(at)})
    end
    return {}
  end
  local fields = {recipient = recipient, reason = reason, source = source, by = by,
    since = exact(now), scope = scope == 'optional' and scope or nil, locked = at and exact(at)}
  redis.call('DEL', entry)
  write_fields(entry, fields)
  log_change(log, entry, 'suppressed', author, 'suppress', fields)
  if unreported == '1' then redis.call('HSET', entry, 'unreported', '1') end
  redis.call('ZADD', entries, exact(now), recipient_key)
  end_streak()
  return redis.call('HGETALL', entry)
end
local function restoring()
  local lost, ended = unpack(redis.call('HMGET', state, 'lost', 'ended'))
  return lost and not ended
end
local function remove(by)
  end_streak()
  redis.call('ZREM', entries, recipient_key)
  if not get('since') then return restoring() and RESTORING or 0 end
  replace(log, entry, 'removed', by, {})
  return 1
end
"""
)

# Unlike the others: a member's keys are the entry and the mark of an erasure. Its reply is empty if
# neither exists, and otherwise has the time of the erasure, or "", and the entry's fields.
STANDING: Final = GroupScript("""
local unhindered = none_exists(1, 2)
return for_each_member(function(k)
  local entry, mark = KEYS[k + 1], KEYS[k + 2]
  if unhindered or redis.call('EXISTS', entry, mark) == 0 then return {} end
  return {redis.call('GET', mark) or '', unpack(redis.call('HGETALL', entry))}
end)
""")

ADD: Final = Script(_PRELUDE + "return suppress(unpack(ARGV, 3))")

# Adds nothing if the device was registered after the time ARGV[4]. ARGV[3] is the keys' prefix, and
# ``person_scripts`` describes the two hashes.
ADD_UNLESS_RENEWED: Final = Script(
    _PRELUDE
    + """
local owner = redis.call('HGET', ARGV[3] .. ':device:' .. recipient_key, 'owner')
local device = owner and redis.call('HGET', ARGV[3] .. ':person:' .. owner, 'd:' .. recipient_key)
if device and tonumber(string.match(device, '^%d+')) > tonumber(ARGV[4]) then return {} end
return suppress(unpack(ARGV, 5))
"""
)

# KEYS[7] remembers that it has run.
ADD_ONCE: Final = Script(
    _PRELUDE
    + """
if not redis.call('SET', KEYS[7], 1, 'NX', 'EX', ARGV[3]) then return {} end
return suppress(unpack(ARGV, 4))
"""
)

REMOVE: Final = Script(_PRELUDE + "return remove(ARGV[3])")

# Removes only the entry that the caller has read, whose ``since`` is ARGV[4].
REMOVE_SEEN: Final = Script(
    _PRELUDE
    + """
if (get('since') or '') ~= ARGV[4] or get('locked') then return CHANGED_MEANWHILE end
if restoring() then return RESTORING end
return remove(ARGV[3])
"""
)

# KEYS[7] remembers that the reply has been applied, and KEYS[8] holds the time of the latest START.
_REPLY: Final = """
local done, started, kept, at = KEYS[7], KEYS[8], ARGV[3], tonumber(ARGV[4])
if redis.call('EXISTS', done) == 1 then return 0 end
local last_start = tonumber(redis.call('GET', started)) or 0
"""

STOP: Final = Script(
    _PRELUDE
    + _REPLY
    + """
redis.call('SET', done, 1, 'EX', kept)
if last_start > at then return 0 end
local before = get('locked')
suppress(ARGV[5], ARGV[6], ARGV[7], ARGV[8], '0', 'all', ARGV[4])
return get('locked') ~= before and 1 or 0
"""
)

# ARGV[5] is the ``since`` of the entry that the caller has read, and ARGV[6] says whether that
# entry is itself an opt-out. Any other entry stays, and only loses its note of a STOP.
START: Final = Script(
    _PRELUDE
    + _REPLY
    + """
if restoring() then return RESTORING end
if (get('since') or '') ~= ARGV[5] then return CHANGED_MEANWHILE end
redis.call('SET', done, 1, 'EX', kept)
redis.call('SET', started, exact(math.max(at, last_start)), 'EX', kept)
local opted_out = tonumber(get('locked') or get('since'))
if not opted_out or opted_out >= at then return 0 end
local author = 'recipient (START)'
if ARGV[6] == '1' then return remove(author) end
return change(log, entry, 'opted in', author, {}, {'locked'}) and 1 or 0
"""
)

END_STREAK: Final = Script(
    """
local streak, streaks, recipient_key = KEYS[3], KEYS[4], ARGV[2]
redis.call('DEL', streak)
redis.call('ZREM', streaks, recipient_key)
"""
)

COUNT_FAILURE: Final = Script(
    _PRELUDE
    + """
if redis.call('EXISTS', entry) == 1 then return {} end
local recipient, give_up_after, minimum, reason, source, unreported = unpack(ARGV, 3)
give_up_after, minimum = tonumber(give_up_after), tonumber(minimum)
local first, failures = unpack(redis.call('HMGET', streak, 'first', 'failures'))
first, failures = tonumber(first), tonumber(failures) or 0
-- A first failure in the future means that the server's clock has been put back.
if not first or first > now + 5e6 then first, failures = now, 0 end
failures = failures + 1
if failures >= minimum and now - first >= give_up_after then
  return suppress(recipient, reason, source, '', unreported)
end
-- A streak without a failure for so long is forgotten.
local kept = 2 * give_up_after
redis.call('HSET', streak, 'recipient', recipient, 'first', exact(first), 'last', exact(now),
  'failures', exact(failures))
redis.call('PEXPIRE', streak, exact(math.ceil(kept / 1000)))
redis.call('ZREMRANGEBYSCORE', streaks, '-inf', exact(now - kept))
redis.call('ZADD', streaks, exact(now), recipient_key)
redis.call('PEXPIRE', streaks, exact(math.ceil(kept / 1000)))
return {}
"""
)

MARK_REPORTED: Final = Script(_PRELUDE + "return redis.call('HDEL', entry, 'unreported')")

# The change is logged even without an entry, because the archive may have a history.
ERASE: Final = Script(
    _PRELUDE
    + """
end_streak()
local locked = get('locked') or ARGV[5] ~= '' and ARGV[5] or nil
local set = {recipient = ARGV[3], by = '', locked = locked}
log_change(log, entry, 'erased', ARGV[4], 'forget', set,
  {'reason', 'source', 'since', 'scope', 'locked'})
if not get('since') then return 0 end
write_fields(entry, set)
return 1
"""
)
