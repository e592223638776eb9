"""The Lua scripts that read and change the suppression list: the recipients not to send to.

A suppression has one or more causes, such as a bounce or a STOP reply. The module
``suppression_edits`` changes them with ``READ`` and ``WRITE``. A *streak* counts a recipient's
failures since its last success, so that a webhook URL that keeps failing can be suppressed.

Times are microseconds. Unless a script's comment says otherwise, ARGV begins with the time (empty
for the server's clock) and the hash of the recipient's address, and KEYS begin with:

    entry    the suppression, a hash that ``core.directory.suppression_causes`` describes; its
             field ``unreported`` is set while the new suppression has yet to be reported
    entries  a sorted set of the channel's suppressed recipients, by the time of suppression
    streak   the recipient's streak, a hash with recipient, first, last and failures
    streaks  a sorted set of the channel's recipients with streaks, by their last failure's time
    log      the change log, which is copied to SQL so that the list can be restored
    state    the hash that says whether Redis is being restored

Any further keys are *marks*, which remember for a week that an event, such as a reply, was handled.
"""

from typing import Final

from notify.stores.directory.changes import CHANGE_FUNCTIONS
from notify.stores.redis.commands import GroupScript, Script

# Replies of ``WRITE`` if it has written nothing.
RENEWED: Final = -1
CHANGED_MEANWHILE: Final = -2
# How long a mark is kept. This is longer than providers go on repeating a delivery receipt.
_MARK_SECONDS: Final = 7 * 86400

_PRELUDE: Final = """
local entry, entries, streak, streaks, log, state = unpack(KEYS)
local recipient_key = ARGV[2]
local function clock()
  if ARGV[1] ~= '' then return tonumber(ARGV[1]) end
  local t = redis.call('TIME')
  return t[1] * 1000000 + t[2]
end
local function exact(number) return string.format('%.0f', number) end
local function end_streak()
  redis.call('DEL', streak)
  redis.call('ZREM', streaks, recipient_key)
end
"""

# Redis counts as being restored if the state hash has ``lost`` (a loss of data was noticed), but
# not ``ended`` (an operator has let sending resume).
_SEE: Final = """
-- Returns a fingerprint of all that an edit depends on, and then its parts.
local function see()
  local flat, marks, parts = redis.call('HGETALL', entry), {}, {}
  for n = 1, #flat, 2 do parts[#parts + 1] = flat[n] .. '=' .. flat[n + 1] end
  table.sort(parts)
  for n = 7, #KEYS do marks[n - 6] = redis.call('GET', KEYS[n]) end
  local lost, ended = unpack(redis.call('HMGET', state, 'lost', 'ended'))
  local restoring = lost and not ended and 1 or 0
  return redis.sha1hex(cjson.encode({parts, marks, restoring})), restoring, flat, marks
end
"""

# Reads whether a recipient is suppressed or erased. Concurrent calls are merged into one run of the
# script. Each call has only two keys: the entry, and the key with the time at which the address was
# erased. ``unhindered`` is a shortcut for the usual case that no call's keys exist. A call's reply
# is empty if neither of its keys exists. Otherwise the reply has the time of the erasure, or "",
# and the entry's fields.
STANDING: Final = GroupScript("""
local unhindered = none_exists(1, 2)
return for_each_member(function(k)
  local entry, mark = KEYS[k + 1], KEYS[k + 2]
  if unhindered or redis.call('EXISTS', entry, mark) == 0 then return {} end
  return {redis.call('GET', mark) or '', unpack(redis.call('HGETALL', entry))}
end)
""")

# Like ``STANDING`` for one recipient, with a third key: the recipient's entry on another channel.
# Returns the time of the erasure, or "", and the fields of each entry.
STANDING_ON_TWO: Final = Script("""
local function fields(key) return redis.call('HGETALL', key) end
return {redis.call('GET', KEYS[2]) or '', fields(KEYS[1]), fields(KEYS[3])}
""")

# Begins an edit. Returns a fingerprint of what it has read, the time, 1 during a restore or else 0,
# the entry's fields, and the values of the marks.
READ: Final = Script(
    _PRELUDE
    + _SEE
    + """
local fingerprint, restoring, flat, marks = see()
return {fingerprint, exact(clock()), restoring, flat, marks}
"""
)

# Writes and logs an edit, and ends the recipient's streak. Returns 1 if the entry has changed, and
# otherwise 0.
#
# ARGV[3] is the fingerprint from ``READ``. If the data has changed since, the reply is
# ``CHANGED_MEANWHILE``.
#
# ARGV[4] is the edit as a JSON array: the changes to log, all fields of the new entry, and each
# mark's new value, or "" to leave it alone. An entry without the field ``since`` (the time of the
# suppression) suppresses nothing, so the recipient is removed from ``entries``.
#
# ARGV[5] is a time or "". If the recipient is a push device that was registered after that time,
# its token is valid again, and the reply is ``RENEWED``. The script finds the device's owner, whose
# hash has the time of registration in the field ``d:HASH``. It takes the keys' prefix from
# ``state``, whose key is ``PREFIX:consent``.
WRITE: Final = Script(
    CHANGE_FUNCTIONS
    + _PRELUDE
    + _SEE
    + f"local RENEWED, CHANGED_MEANWHILE, KEPT = {RENEWED}, {CHANGED_MEANWHILE}, {_MARK_SECONDS}"
    + """
if see() ~= ARGV[3] then return CHANGED_MEANWHILE end
if ARGV[5] ~= '' then
  local prefix = string.sub(state, 1, -#'consent' - 1)
  local owner = redis.call('HGET', prefix .. 'device:' .. recipient_key, 'owner')
  local device = owner and redis.call('HGET', prefix .. 'person:' .. owner, 'd:' .. recipient_key)
  if device and tonumber(string.match(device, '^%d+')) > tonumber(ARGV[5]) then return RENEWED end
end
local changes, fields, marks = unpack(cjson.decode(ARGV[4]))
for n, value in ipairs(marks) do
  if value ~= '' then redis.call('SET', KEYS[6 + n], value, 'EX', KEPT) end
end
end_streak()
if not fields.since then redis.call('ZREM', entries, recipient_key) end
if #changes == 0 then return 0 end
redis.call('DEL', entry)
write_fields(entry, fields)
if fields.since then redis.call('ZADD', entries, fields.since, recipient_key) end
for _, each in ipairs(changes) do log_change(log, entry, unpack(each)) end
return 1
"""
)

END_STREAK: Final = Script(_PRELUDE + "end_streak()")

# Adds a failure to the recipient's streak. Returns 1 if the recipient is to be suppressed, or else
# 0.
# Further ARGV: the recipient, and the duration and the number of failures that a streak must reach.
COUNT_FAILURE: Final = Script(
    _PRELUDE
    + """
if redis.call('EXISTS', entry) == 1 then return 0 end
local now, recipient, give_up_after, minimum = clock(), unpack(ARGV, 3)
give_up_after, minimum = tonumber(give_up_after), tonumber(minimum)
local first, failures = unpack(redis.call('HMGET', streak, 'first', 'failures'))
first, failures = tonumber(first), tonumber(failures) or 0
-- A first failure in the future means that the server's clock has been put back.
if not first or first > now + 5e6 then first, failures = now, 0 end
failures = failures + 1
if failures >= minimum and now - first >= give_up_after then return 1 end
-- A streak without a failure for so long is forgotten.
local kept = 2 * give_up_after
redis.call('HSET', streak, 'recipient', recipient, 'first', exact(first), 'last', exact(now),
  'failures', exact(failures))
redis.call('PEXPIRE', streak, exact(math.ceil(kept / 1000)))
redis.call('ZREMRANGEBYSCORE', streaks, '-inf', exact(now - kept))
redis.call('ZADD', streaks, exact(now), recipient_key)
redis.call('PEXPIRE', streaks, exact(math.ceil(kept / 1000)))
return 0
"""
)

# Clears ``unreported`` in the entry KEYS[1]. Returns 1 if that field was set.
MARK_REPORTED: Final = Script("return redis.call('HDEL', KEYS[1], 'unreported')")
