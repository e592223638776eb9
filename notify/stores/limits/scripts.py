"""The Lua scripts with which ``Limits`` checks and updates the workers' shared limits atomically.

There are five sections, and a comment describes the stored keys of each:

- pacing: a provider's rate, concurrency, daily cap and quotas
- a provider's circuit breaker, its statistics, and the operator's mode for it
- receivers: pauses for recipients' own URLs, as for webhooks
- throttles: limits on the messages to one recipient
- caps: limits on the messages to a country or a prefix of phone numbers

A send's *cost* is what it takes from a limit, in messages, SMS segments or bytes. A *quota* allows
an amount in any period of a given length. An *account* in the Lua comments is a provider. Times are
microseconds. Except for SETTLE_THROTTLE, every script's first argument is the present time, or
empty for the Redis server's clock. The methods of ``Limits`` explain the other arguments.

The key ``suppression`` is the recipient's entry in the list of addresses that must get no messages.
If the recipient is suppressed, the script takes and counts nothing. RESERVE, ENTER_RECEIVER and
THROTTLE may be called without that key.
"""

from typing import Final

from notify.stores.directory.changes import CHANGE_FUNCTIONS
from notify.stores.directory.expiring_subjects import EXPIRING_SUBJECT_FUNCTIONS
from notify.stores.directory.provider_modes import MODE_FUNCTIONS
from notify.stores.limits.quota_functions import QUOTA_FUNCTIONS
from notify.stores.limits.streak_functions import STREAK_FUNCTIONS
from notify.stores.limits.values import StateReply
from notify.stores.redis.commands import GroupScript, Script

# The start of most scripts. ``keep`` raises a key's time to live, and ``exact`` formats a number
# without rounding it.
#
# ``is_suppressed`` reads a suppression's hash, which has a field for each cause, such as a bounce.
# The name of a cause that applies to only one tenant (a customer organization) contains "%40", an
# encoded "@". Such causes are ignored here, and checked when the worker claims the notification.
_PRELUDE: Final = """
local SECOND, HOUR = 1e6, 3600e6
local function clock()
  if ARGV[1] ~= '' then return tonumber(ARGV[1]) end
  local t = redis.call('TIME')
  return t[1] * SECOND + t[2]
end
local now = clock()
local function exact(number) return string.format('%.17g', number) end
-- The twin of SuppressionCause.concerns. It leaves a cause that names a tenant to the claim.
local function is_suppressed(key)
  local fields, has_tenants = redis.call('HKEYS', key), false
  for _, name in ipairs(fields) do
    local purpose = string.match(name, '^cause:[^|]*|[^|]*|[^|]*|([^|]*)|')
    if purpose and not string.find(purpose, '%40', 1, true) then return true end
    has_tenants = has_tenants or purpose ~= nil
  end
  return #fields > 0 and not has_tenants
end
-- A stored time that lies in the future means that the server's clock has been put back.
local function in_future(time) return time > now + 5 * SECOND end
-- Returns the items of a list as numbers: nil for an item that is empty or missing.
local function numbers(list, first, last)
  local found = {}
  first, last = first or 1, last or #list
  for i = first, last do found[i] = tonumber(list[i]) end
  return unpack(found, first, last)
end
local function keep(key, micros)
  local ms = math.ceil(micros / 1000)
  if redis.call('PTTL', key) < ms then redis.call('PEXPIRE', key, string.format('%.0f', ms)) end
end
"""


# Computes a provider's lowered rate after it has refused sends; see ``Limits.slow_down``.
# Its arguments are the fields ``top``, ``back`` and ``hold`` of the hash ``pace``, described below.
# After the pause, the rate is back at ``top`` when the time ``back`` has passed, and the slow-down
# ends after four times as long.
_SLOWED_RATE: Final = """
-- The rate (1/s) that a slow-down leaves; nil without one, and when it is over. It is half of
-- ``top`` while paused, and grows as TCP's window does after a loss (RFC 9438, section 4.2): fast
-- at first, slowly where it was refused, and then ever faster.
local function slowed_rate(top, back, pause)
  if not top or in_future(pause - 300 * SECOND) then return nil end
  local t = math.max(0, now - pause) / back
  if t >= 4 then return nil end
  return top * (1 + (t - 1) ^ 3 / 2)
end
"""


# Reads the counts of recent sends from the ring buffers in the hash ``breaker``, described below.
# ``busy`` is the sum of the sends' durations.
_RINGS: Final = """
-- A ring of buckets in a hash: field name..(index % size) is "index ok failed busy". A bucket
-- with another index is old, or of another width, and counts as empty.
local function bucket(text, index)
  local at, ok, failed, busy = string.match(text or '', '^(%S+) (%S+) (%S+) (%S+)$')
  if tonumber(at) ~= index then return 0, 0, 0 end
  return tonumber(ok), tonumber(failed), tonumber(busy)
end
local function sums(hash, name, size, first, last)
  local ok, failed, busy, oldest = 0, 0, 0, nil
  for index = first, last do
    local a, b, c = bucket(hash[name .. index % size], index)
    ok, failed, busy = ok + a, failed + b, busy + c
    if a + b > 0 then oldest = oldest or index end
  end
  return ok, failed, busy, oldest
end
local function fields(key)
  local flat, hash = redis.call('HGETALL', key), {}
  for i = 1, #flat, 2 do hash[flat[i]] = flat[i + 1] end
  return hash
end
-- Sends per second in the last ten full seconds, or since the first of them that had any; and
-- how many of these succeeded.
local function measured(hash)
  local second = math.floor(now / SECOND)
  local ok, failed, _, oldest = sums(hash, 'r', 11, second - 10, second - 1)
  if not oldest then return 0, 0 end
  return (ok + failed) / (second - oldest), ok / (second - oldest)
end
"""


# Pacing: the rate, concurrency, daily cap and slow-down of a provider. The rate is divided into
# slots, the times at which sends may start. A *refusal* in this section is a response that tells us
# to slow down. The provider's hash ``pace`` has:
#
#   tat     the time of the next slot (as in the generic cell rate algorithm, ITU-T I.371)
#   seen    when the last slot was given out
#   turn    when the next caller that is denied a slot should ask again
#   first   until when bulk sends are refused, to let in a more urgent caller that was denied
#   qu, qn  until when lower priorities leave the quotas to a waiting urgent or normal caller
#   full    until when a quota has no room, as far as the last caller knows
#   dn, du  the cost that normal and urgent notifications have used today
#   day     when that day ends
#   hold    the end of the pause, which begins when the provider responds with a rate limit
#   usual   the rate (1/s) before the first refusal
#   top     the rate at the last refusal
#   back    how long the rate takes to return to top
#   last    when the last refusal came
#   vain    how many refusals in a row came without a success between them
#
# The sorted sets ``normal`` and ``urgent`` hold a token for each send in flight, by the end of its
# lease. Bulk counts as normal.


# Reserves a send in all of a provider's limits, for each call in a group of merged calls. A reply
# is the reason for a denial and the time to wait, or "granted" and the values of a ``Granted``.
#
# Shared keys: pace, normal, urgent, and the quotas' keys. Each call's own key: suppression. The
# calls change local variables, which are written to Redis once, at the end.
#
# Shared arguments: now, the priority, the lease (how long a send counts as in flight), the rate and
# its burst, the concurrency and the daily cap (each in total and for non-urgent sends), the quotas,
# and the starts of three days. Each call's own arguments: its token and its cost. ``GroupScript``
# defines ``for_each_member`` (runs a function for each call), ``none_exists`` (whether no call's
# given key exists), and the counts ``own_keys`` and ``shared_args``.
#
# The function ``reserve`` checks, in this order: the suppression, a pause, the daily cap, the
# quotas, the concurrency and the rate. Only if all have room does it count the send in each.
# Callers that are denied a slot get turns at most 38,200 microseconds apart.
RESERVE: Final = GroupScript(
    _PRELUDE
    + QUOTA_FUNCTIONS
    + _SLOWED_RATE
    + """
-- How far ahead slots are given out.
local URGENT_AHEAD, NORMAL_AHEAD = 5 * SECOND, 0.25 * SECOND
local pace, normal_tokens, urgent_tokens = unpack(KEYS, 1, 3)
local urgent, bulk = ARGV[2] == 'urgent', ARGV[2] == 'bulk'
-- A limit that is not set is nil. The quotas follow, and then the starts of the next days.
local lease, rate, burst, concurrency, normal_concurrency, daily, normal_daily = numbers(ARGV, 3, 9)
local tat, turn, day, normal_today, urgent_today, top, pause, back, seen, first, full = numbers(
  redis.call('HMGET', pace,
    'tat', 'turn', 'day', 'dn', 'du', 'top', 'hold', 'back', 'seen', 'first', 'full'))
normal_today, urgent_today = normal_today or 0, urgent_today or 0
local none_suppressed = own_keys == 0 or none_exists(1)
-- The fields of ``pace`` to write, or to delete if false; how long to keep it; the new tokens.
local changes, kept, tokens, longest_lease = {}, 0, {}, 0

-- A caller that is denied asks again within a second. Until then bulk gives way to it.
local gives_way = bulk and first and now < first and not in_future(first)
local function denied(reason, wait)
  if not bulk then
    first = now + math.min(wait, SECOND) + 0.1 * SECOND
    changes.first, kept = first, math.max(kept, HOUR)
  end
  return {reason, wait}
end
local slowed = slowed_rate(top, back, pause)
if top and not slowed then
  redis.call('HDEL', pace, 'hold', 'usual', 'top', 'back', 'last', 'vain')
end
if daily and (not day or now >= day or in_future(day - 48 * HOUR)) then
  normal_today, urgent_today, day = 0, 0, now + 24 * HOUR
  for i = shared_args, 11, -1 do
    if tonumber(ARGV[i]) > now then day = tonumber(ARGV[i]) end
  end
end
local day_text = daily and exact(day) or ''

local quotas = read_quotas(ARGV[10], 4)
local function wait_for_quotas(cost)
  local wait = quota_wait(quotas, cost)
  if wait then changes.full, kept = now + wait, math.max(kept, HOUR, wait) end
  if wait and not bulk then
    changes[urgent and 'qu' or 'qn'] = now + math.min(wait, SECOND) + 0.25 * SECOND
    kept = math.max(kept, HOUR)
  end
  if wait or urgent then return wait end
  local for_urgent, for_normal = numbers(redis.call('HMGET', pace, 'qu', 'qn'))
  local yields = math.max(for_urgent or 0, bulk and for_normal or 0)
  if now < yields and not in_future(yields) then return yields - now end
end

local normal_sends, urgent_sends, purged
local function count_sends()
  normal_sends = redis.call('ZCARD', normal_tokens) + (gives_way and 1 or 0)
  urgent_sends = redis.call('ZCARD', urgent_tokens)
end
local function is_full()
  local granted = #tokens / 2
  if normal_sends + urgent_sends + granted < concurrency
    and (urgent or normal_sends + granted < normal_concurrency) then return false end
  if purged then return true end
  -- The tokens of workers that died matter only when they are in the way.
  redis.call('ZREMRANGEBYSCORE', normal_tokens, '-inf', exact(now))
  redis.call('ZREMRANGEBYSCORE', urgent_tokens, '-inf', exact(now))
  purged = true
  count_sends()
  return is_full()
end
if concurrency then count_sends() end

-- Formatting a number is slow, and a slot begins where the one before it ends.
local texts = {}
local function text_of(number)
  texts[number] = texts[number] or exact(number)
  return texts[number]
end

local function reserve(k, token, cost)
  cost = tonumber(cost)
  if not none_suppressed and is_suppressed(KEYS[k + 1]) then
    return {'suppressed', 0}
  end
  if slowed and now < pause then return denied('slowed', pause - now) end
  if daily then
    local over = normal_today + urgent_today + cost > daily
    if over or (not urgent and normal_today + cost > normal_daily) then
      return {'daily', day - now}
    end
  end
  local until_room = quotas[1] and wait_for_quotas(cost)
  if until_room then return {'quota', until_room} end
  if full or changes.full then changes.full = false end
  if concurrency and is_full() then return denied('concurrency', 0.25 * SECOND) end

  local wait, before, after = 0, '', ''
  -- Without a configured rate a slow-down counts sends, as they were measured, not units of cost.
  local speed, units = rate, cost
  if slowed and rate then speed = math.min(rate, slowed) end
  if slowed and not rate then speed, units = slowed, 1 end
  if speed then
    if gives_way then return {'priority', first - now} end
    local unit = SECOND / speed
    -- No burst while slowed.
    local credit = slowed and 0 or burst * unit
    if not tat or in_future(seen or 0) then tat = now - credit end
    local slot = math.max(tat, now - credit)
    local too_early = slot - now - (urgent and URGENT_AHEAD or NORMAL_AHEAD)
    if too_early > 0 then
      -- Callers that are denied ask again one after the other, within a second.
      local own_turn = math.max(turn or 0, now + too_early)
      turn = own_turn + math.min(units * unit, 38200)
      changes.turn, kept = turn, math.max(kept, HOUR)
      return denied(rate and 'rate' or 'slowed', too_early + (own_turn - now - too_early) % SECOND)
    end
    wait, tat, seen = math.max(0, slot - now), slot + units * unit, now
    before, after = text_of(slot), text_of(tat)
    changes.tat, changes.seen, kept = tat, now, math.max(kept, HOUR, credit + wait + units * unit)
  end
  if daily then
    if urgent then urgent_today = urgent_today + cost else normal_today = normal_today + cost end
    changes.day, changes.dn, changes.du = day, normal_today, urgent_today
    kept = math.max(kept, HOUR, day - now)
  end
  if first and not bulk then changes.first = false end
  if concurrency then
    longest_lease = math.max(longest_lease, lease + wait)
    tokens[#tokens + 1], tokens[#tokens + 2] = text_of(now + lease + wait), token
  end
  local lease_end = now + lease + wait
  for _, quota in ipairs(quotas) do change_quota(quota, quota_bucket(quota, lease_end), cost) end
  return {'granted', wait, day_text, before, after, quotas[1] and text_of(lease_end) or ''}
end

local replies, fields = for_each_member(reserve), {}
for name, value in pairs(changes) do
  if value then
    fields[#fields + 1], fields[#fields + 2] = name, text_of(value)
  else
    redis.call('HDEL', pace, name)
  end
end
if fields[1] then
  redis.call('HSET', pace, unpack(fields))
  keep(pace, kept)
end
if tokens[1] then
  local key = urgent and urgent_tokens or normal_tokens
  redis.call('ZADD', key, unpack(tokens))
  keep(key, longest_lease)
end
return replies
"""
)


# Gives back a reservation under which nothing was sent.
# The rate's slot is given back only if no later one has been given out.
# KEYS: pace, and the set that has the send's token.
# ARGV: now, the token, the cost, "dn" or "du", and the day and the two values of ``tat`` that
# RESERVE has returned
RELEASE: Final = Script(
    """
local pace, tokens = unpack(KEYS)
local token, cost, daily_field, day, before, after = unpack(ARGV, 2)
redis.call('ZREM', tokens, token)
local tat, today, used = unpack(redis.call('HMGET', pace, 'tat', 'day', daily_field))
if after ~= '' and tat == after then redis.call('HSET', pace, 'tat', before) end
if day ~= '' and today == day then
  local left = math.max(0, tonumber(used) - tonumber(cost))
  redis.call('HSET', pace, daily_field, string.format('%.17g', left))
end
"""
)


# Corrects the quotas when a send has ended. RESERVE has assumed that the send lasts until the end
# of its lease; this counts it as ending now, or removes it if the reservation was unused.
# ARGV: now, the quotas, the end of the lease, the cost, and 1 if the reservation was unused
SETTLE_QUOTAS: Final = Script(
    _PRELUDE
    + QUOTA_FUNCTIONS
    + """
local lease_end, cost, unused = numbers(ARGV, 3, 5)
for _, quota in ipairs(read_quotas(ARGV[2], 1)) do
  local reserved = quota_bucket(quota, lease_end)
  local amount = math.min(cost, quota_amount(quota, reserved))
  if amount > 0 then
    -- A full Redis runs a script only if its first write frees memory.
    redis.call('ZREM', quota.buckets, reserved)
    change_quota(quota, reserved, -amount)
    if unused == 0 then change_quota(quota, quota_bucket(quota, now), amount) end
  end
end
"""
)


# Returns the amount that is used of each quota.
QUOTAS_USED: Final = Script(
    _PRELUDE
    + QUOTA_FUNCTIONS
    + """
local used = {}
for i, quota in ipairs(read_quotas(ARGV[2], 1)) do
  used[i] = quota_amount(quota, 'used')
  for _, bucket in ipairs(expired_buckets(quota)) do
    used[i] = used[i] - quota_amount(quota, bucket)
  end
end
return used
"""
)


# Returns for each quota how long it takes until its oldest send stops counting.
QUOTAS_FREED_IN: Final = Script(
    _PRELUDE
    + QUOTA_FUNCTIONS
    + """
local waits = {}
for i, quota in ipairs(read_quotas(ARGV[2], 1)) do
  local oldest = redis.call('ZRANGEBYSCORE', quota.buckets, exact(now), '+inf', 'LIMIT', 0, 1)[1]
  waits[i] = math.min((oldest or now) - now, quota.period)
end
return waits
"""
)


# Pauses a provider and lowers its rate, after a refusal. The first refusal starts from the usual
# rate. A later one lowers the rate again and lengthens the time to recover, but only if a send has
# succeeded in between. Otherwise it lengthens the pause, unless the provider has named one.
# KEYS: pace, breaker.
# ARGV: now, the pause that the provider has asked for, and the configured rate. Either may be
# empty.
SLOW_DOWN: Final = Script(
    _PRELUDE
    + _SLOWED_RATE
    + _RINGS
    + """
local pace, breaker = KEYS[1], fields(KEYS[2])
local retry_after, configured_rate = numbers(ARGV, 2, 3)
local old_top, old_back, pause, last, vain, usual = numbers(
  redis.call('HMGET', pace, 'top', 'back', 'hold', 'last', 'vain', 'usual'))
local rate = slowed_rate(old_top, old_back, pause)
pause, last, vain = pause or 0, last or 0, vain or 0
local function slow(top, back)
  -- Half of it is at least a twentieth of the usual rate, or 1/s where that is less.
  top = math.max(top, 2 * math.min(1, usual / 20))
  redis.call('HSET', pace, 'usual', exact(usual), 'top', exact(top), 'back', exact(back))
end
if not rate then
  local _, taken = measured(breaker)
  -- After a quiet spell the measured rate is too low to mean anything.
  usual, pause, vain = configured_rate or math.max(20, taken), 0, 0
  slow(usual, 2 * SECOND)
elseif now >= pause and (tonumber(breaker.took) or 0) > last then
  vain = 0
  slow(math.min(rate, configured_rate or rate), math.min(60 * SECOND, 2 * old_back))
elseif now >= pause then
  -- The provider accepts nothing at all, so a lower rate would not help.
  vain = vain + 1
end
-- A refusal that arrives during a pause answers a send from before it, and does not count again.
if now >= pause then redis.call('HSET', pace, 'last', exact(now), 'vain', vain) end
local wait = retry_after or math.min(10 * SECOND, SECOND * 2 ^ math.min(vain, 9))
redis.call('HSET', pace, 'hold', exact(math.max(pause, now + wait)))
keep(pace, HOUR)
"""
)


# Circuit breakers, statistics and the operator's mode. A *refusal* in this section is a failed send
# that was not an outage: the provider has rejected the message or our vendor account. A *trial* is
# the one send that tests a half-open breaker. A provider's hash ``breaker`` has:
#
#   w0…w9         counts of recent sends for display: a ring of buckets, each a tenth of the window
#   j0…j9         the same for the breaker's decisions: only the sends since its state last changed,
#                 and with the number of refusals in place of the time spent sending
#   width         the width of such a bucket
#   r0…r10        a ring of one-second buckets, for measuring the rate
#   took          when a success was last reported
#   open          "1" unless the breaker is closed; when its time is over, it counts as half open
#   since         when it left the closed state
#   at, for       when it was last opened, and for how long
#   closed        when it was last closed
#   owner, lease  which worker has the permit for a trial, and until when
#   turn          the epoch: how often the breaker has changed
#   refusing      the last epoch in which it opened because of refusals, which the messages may have
#                 caused. If this is not the current epoch, an open breaker means an outage
#   refused       when a send was last refused while it was open
#
# The hash ``mode`` is the operator's choice: mode, by, until. STATES and REPORT take six keys for
# each provider: breaker, pace, normal, urgent, mode, and streaks (see the module
# ``streak_functions``).


_TIME_LEFT_OPEN: Final = """
-- How long an open breaker stays so.
local function time_left_open(at, lasts)
  if in_future(at) then return 0 end
  return math.max(0, at + lasts - now)
end
"""

_STATE: Final = (
    _PRELUDE
    + _SLOWED_RATE
    + _RINGS
    + _TIME_LEFT_OPEN
    + STREAK_FUNCTIONS
    + """
local function is_refusing(breaker)
  return breaker.open and breaker.refusing and breaker.refusing == breaker.turn
end
-- Returns the ``StateReply`` of the account whose six keys begin at KEYS[k].
local function state(k, breaker)
  local choice, pace = fields(KEYS[k + 4]), fields(KEYS[k + 1])
  if choice['until'] and tonumber(choice['until']) <= now then choice = {} end
  local mode = choice.mode or 'enabled'
  local mode_by, mode_until = choice.by or '', choice['until'] or '0'

  local left = breaker.open and time_left_open(breaker.at + 0, breaker['for']) or 0
  local phase = breaker.open and (left > 0 and 'open' or 'half_open') or 'closed'
  local opened_at = breaker.open and breaker.since or '0'
  local open_for = breaker.open and breaker['for'] or '0'
  local retry_in = exact(left)
  local trial_running = breaker.open and now < (tonumber(breaker.lease) or 0) and '1' or '0'
  local epoch = breaker.turn or '0'
  local refusing = is_refusing(breaker) and '1' or '0'
  local bypass_in = breaker.refused and exact(time_left_open(breaker.refused + 0, SECOND)) or '0'

  local index = math.floor(now / (tonumber(breaker.width) or SECOND))
  local ok, failed, busy = sums(breaker, 'w', 10, index - 9, index)
  ok, failed, busy = exact(ok), exact(failed), exact(busy)
  local rate = exact((measured(breaker)))

  local pause = tonumber(pace.hold) or 0
  local slowed = slowed_rate(tonumber(pace.top), tonumber(pace.back), pause)
  -- It is slowed until it may have bursts again, or any rate.
  local factor = exact(slowed and math.min(0.99, slowed / pace.usual) or 1)
  local pause_left = exact(slowed and math.max(0, pause - now) or 0)

  local day = tonumber(pace.day) or 0
  local is_today = now < day and not in_future(day - 48 * HOUR)
  local daily_used = exact(is_today and pace.dn + pace.du or 0)
  local daily_normal = is_today and pace.dn or '0'
  local live = '(' .. exact(now)
  local in_flight = exact(redis.call('ZCOUNT', KEYS[k + 2], live, '+inf')
    + redis.call('ZCOUNT', KEYS[k + 3], live, '+inf'))
  local rate_reached = now < (tonumber(pace.turn) or 0) + SECOND and '1' or '0'
  local quota_reached = now + 5 * SECOND < (tonumber(pace.full) or 0) and '1' or '0'

  local streaks = read_results(KEYS[k + 5])
"""
    + f"  return {{{', '.join(StateReply._fields)}}}\nend\n"
)

# Returns a ``StateReply`` for each provider, and changes nothing.
STATES: Final = Script(
    _STATE
    + """
local states = {}
for k = 1, #KEYS, 6 do states[#states + 1] = state(k, fields(KEYS[k])) end
return states
"""
)

_CHANGE_BREAKER: Final = """
local key, breaker
local function put(name, value)
  breaker[name] = value
  if value then redis.call('HSET', key, name, value) else redis.call('HDEL', key, name) end
end
-- Opens the breaker for ``lasts``, or closes it if that is nil.
local function change(lasts, refusing)
  for i = 0, 9 do if breaker['j' .. i] then put('j' .. i, nil) end end
  if lasts and not breaker.open then put('since', exact(now)) end
  put('open', lasts and '1' or nil)
  put('closed', not lasts and exact(now) or nil)
  if lasts then
    put('at', exact(now))
    put('for', exact(lasts))
  end
  put('owner', nil)
  put('lease', nil)
  put('turn', exact((tonumber(breaker.turn) or 0) + 1))
  put('refusing', refusing and breaker.turn or nil)
end
"""

# Adds a process's ``Sample`` (the results of its latest sends) to each provider's statistics and
# streaks of consecutive failures, and opens or closes the breaker accordingly. Returns a
# ``StateReply`` for each provider.
#
# A send is "late" if it began before the breaker last changed, or is a retry whose message may be
# at fault; it counts only in the statistics. ``trial`` is the result of the one send that tests a
# half-open breaker, and ``bypass`` that of an urgent send that has passed an open one. A result is
# "ok", "failed" (an outage), "error" (the message may have caused it) or "refused" (the vendor
# account was refused). The last two count as refusals.
#
# ARGV: now, then sixteen values for each provider; see ``Limits.report_channels``
REPORT: Final = Script(
    _STATE
    + _CHANGE_BREAKER
    + """
local function add(name, size, index, ok, failed, busy)
  local field = name .. index % size
  local a, f, c = bucket(breaker[field], index)
  put(field, string.format('%.0f %.0f %.0f %.0f', index, a + ok, f + failed, c + busy))
end
local function count(ok, failed, late_ok, late_failed, busy, window)
  put('width', exact(window / 10))
  if ok + late_ok > 0 then put('took', exact(now)) end
  add('w', 10, math.floor(now / (window / 10)), ok + late_ok, failed + late_failed, busy)
  add('r', 11, math.floor(now / SECOND), ok + late_ok, failed + late_failed, busy)
end
local function judge_open(trial, bypass, longest)
  local lasts = tonumber(breaker['for'])
  if time_left_open(breaker.at + 0, lasts) > 0 then trial = '' end
  if not is_refusing(breaker) then bypass = '' end
  local is_refused = {refused = true, error = true}
  if is_refused[trial] or is_refused[bypass] then put('refused', exact(now)) end
  if trial == 'ok' or bypass == 'ok' then
    change(nil)
  elseif trial == 'failed' or trial == 'error' then
    change(math.min(longest, lasts * 2), trial == 'error')
  elseif trial == 'refused' or bypass == 'failed' then
    change(math.min(longest, lasts), trial == 'refused')
  end
end
local function judge_closed(ok, failed, refused, window, minimum, error_rate, open_for, longest)
  if breaker.closed and now - breaker.closed >= window then
    put('closed', nil)
    put('for', nil)
  end
  if ok + failed == 0 then return end
  local index = math.floor(now / (window / 10))
  add('j', 10, index, ok, failed, refused)
  local good, bad, refusals = sums(breaker, 'j', 10, index - 9, index)
  local enough = error_rate * (good + bad) - 1e-9
  if good + bad >= minimum and bad >= enough then
    local lasts = math.min(longest, breaker.closed and tonumber(breaker['for']) or open_for)
    -- It is an outage only if the breaker would open without the refusals.
    change(lasts, bad - refusals < enough)
  end
end
local states = {}
for k = 1, #KEYS, 6 do
  -- Sixteen arguments for each account.
  local at = 1 + (k - 1) / 6 * 16
  local ok, failed, late_ok, late_failed, busy = numbers(ARGV, at + 1, at + 5)
  local trial, enabled = ARGV[at + 6], ARGV[at + 7] == '1'
  local window, minimum, error_rate, open_for, longest = numbers(ARGV, at + 8, at + 12)
  local refused, bypass = tonumber(ARGV[at + 13]), ARGV[at + 14]
  key, breaker = KEYS[k], fields(KEYS[k])
  if ok + failed + late_ok + late_failed > 0 then
    count(ok, failed, late_ok, late_failed, busy, window)
  end
  if enabled and breaker.open then
    judge_open(trial, bypass, longest)
  elseif enabled then
    judge_closed(ok, failed, refused, window, minimum, error_rate, open_for, longest)
  elseif breaker.open then
    change(nil)
  end
  if next(breaker) then keep(key, math.max(HOUR, 2 * window, 2 * longest)) end
  add_results(KEYS[k + 5], ARGV[at + 15], ARGV[at + 16])
  states[#states + 1] = state(k, breaker)
end
return states
"""
)


# Adds results to a provider's streaks. KEYS: streaks. ARGV: now, the failures, the successes
ADD_RESULTS: Final = Script(_PRELUDE + STREAK_FUNCTIONS + "add_results(KEYS[1], ARGV[2], ARGV[3])")


# Closes the breaker, and ends the streaks of failed attempts.
# KEYS: breaker, streaks.
# ARGV: now, and 1 to end the streaks of undelivered messages too
FORGIVE: Final = Script(
    _STATE
    + _CHANGE_BREAKER
    + """
key, breaker = KEYS[1], fields(KEYS[1])
if breaker.open then
  change(nil)
  put('for', nil)
end
clear_streaks(KEYS[2], ARGV[2] == '1')
"""
)


# Returns 1 at most once in an interval, to allow a test send through a failing provider.
# KEYS: the time of the last such probe.
# ARGV: now, the interval
TAKE_PROBE: Final = Script(
    _PRELUDE
    + """
local last, every = tonumber(redis.call('GET', KEYS[1])), tonumber(ARGV[2])
if last and now < last + every and not in_future(last) then return 0 end
redis.call('SET', KEYS[1], exact(now))
keep(KEYS[1], every)
return 1
"""
)


# Returns 1 if the breaker is half open and the caller gets the only permit for a trial send.
# KEYS: breaker.
# ARGV: now, the caller's token, and how long the permit lasts
TAKE_TRIAL_PERMIT: Final = Script(
    _PRELUDE
    + _TIME_LEFT_OPEN
    + """
local breaker, owner, lease = KEYS[1], ARGV[2], tonumber(ARGV[3])
local open, at, lasts, holder, held_until = unpack(
  redis.call('HMGET', breaker, 'open', 'at', 'for', 'owner', 'lease'))
if not open or time_left_open(at + 0, lasts) > 0 then return 0 end
held_until = tonumber(held_until)
if holder and holder ~= owner and now < held_until and not in_future(held_until - lease) then
  return 0
end
redis.call('HSET', breaker, 'owner', owner, 'lease', exact(now + lease))
return 1
"""
)


# Removes the permit for a trial if the caller holds it.
# KEYS: breaker.
# ARGV: now, the caller's token
RETURN_TRIAL_PERMIT: Final = Script("""
local breaker, owner = KEYS[1], ARGV[2]
if redis.call('HGET', breaker, 'owner') == owner then
  redis.call('HDEL', breaker, 'owner', 'lease')
end
""")


# Stores the operator's mode, and adds the change to the log from which it can be restored after a
# loss of Redis.
# KEYS: the mode, the key that represents the mode in that log, and the log
# ARGV: now, the mode ("enabled", "draining" or "disabled"), its author, and its duration or empty
SET_MODE: Final = Script(
    _PRELUDE
    + CHANGE_FUNCTIONS
    + EXPIRING_SUBJECT_FUNCTIONS
    + MODE_FUNCTIONS
    + """
local key, mode, by, lasts = KEYS[1], ARGV[2], ARGV[3], tonumber(ARGV[4])
redis.call('DEL', key)
if mode ~= 'enabled' then
  write_fields(key, {mode = mode, by = by, ['until'] = lasts and exact(now + lasts)})
  if lasts then keep(key, lasts) end
end
log_fact(KEYS[3], KEYS[2], mode, by, mode_fact(key))
"""
)


# Receivers: recipients that are URLs, such as webhooks. There is one hash for the server (scheme,
# host and port) and one for the URL. They exist only while the receiver has trouble:
#
#   silent  how often in a row it gave no answer
#   until   nothing is sent before that; afterwards one notification at a time is, as a trial
#   lease   until when a trial is running
#
# A "busy" response pauses only the URL, because platforms such as DingTalk or Zapier limit each URL
# separately. Silence, the lack of any response, also counts against the URL first, so that a URL
# that hangs does not delay a platform's other URLs. Several silent URLs without a response between
# them count against the server.
#
# A URL that was silent before says nothing new about its server. Such URLs therefore have their own
# trials and pauses, in the server's fields retry_silent, retry_until and retry_lease. They can
# neither take the trial from the server's other URLs nor prolong those URLs' pause.
_RECEIVER_PRELUDE: Final = (
    _PRELUDE
    + """
-- The prefix of the server's fields that apply to a URL.
local function group_of(url)
  return redis.call('HEXISTS', url, 'silent') == 1 and 'retry_' or ''
end
local function paused_until(key, group)
  local all, own = numbers(redis.call('HMGET', key, 'until', group .. 'until'))
  return all and math.max(all, own or 0)
end
"""
)

# Asks whether a URL may be sent to now, and takes the trial if one is due. Returns "suppressed",
# "held" or "free", the wait, and the flags of a ``ReceiverPermit``.
# KEYS: server, URL, suppression
# ARGV: now, how long a trial may last, the wait while another trial runs, the longest pause, and 1
# if the URL answered its last send, so that its server's pause does not apply
#
# The flags say whether the receiver has been silent, whether Redis has an entry for the URL or its
# server, and whether this send is the trial.
ENTER_RECEIVER: Final = Script(
    _RECEIVER_PRELUDE
    + """
if KEYS[3] and is_suppressed(KEYS[3]) then return {'suppressed', 0, 0, 0, 0} end
local trial_lease, trial_wait, longest = numbers(ARGV, 2, 4)
local wait, silent, known, trying = 0, 0, 0, {}
local groups = {group_of(KEYS[2]), ''}
local passes_server = ARGV[5] == '1' and groups[1] == ''
for k = 1, 2 do
  local silences, lease = numbers(redis.call('HMGET', KEYS[k], 'silent', groups[k] .. 'lease'))
  local over = paused_until(KEYS[k], groups[k])
  if silences or over then known = 1 end
  -- One silent URL says nothing yet about the others of its server.
  if silences and (k == 2 or over) then silent = 1 end
  -- A pause beyond the longest one means that the server's clock has been put back.
  if over and not in_future(over - longest) and not (k == 1 and passes_server) then
    trying[#trying + 1] = k
    wait = math.max(wait, over - now)
    if (lease or 0) > now then wait = math.max(wait, trial_wait) end
  end
end
if wait > 0 then return {'held', math.ceil(wait), silent, known, 0} end
for _, k in ipairs(trying) do
  redis.call('HSET', KEYS[k], groups[k] .. 'lease', exact(now + trial_lease))
end
return {'free', 0, silent, known, #trying > 0 and 1 or 0}
"""
)


# Records the result of a send to a URL. Returns the lengths of the pauses that it begins for the
# URL and for its server, or 0 for none.
# KEYS: server, URL
# ARGV: now, the result, the pause for "busy", the first and the longest pause for silence, how many
# silences pause a URL and how many a server, and 1 if the server answers other sends
REPORT_RECEIVER: Final = Script(
    _RECEIVER_PRELUDE
    + """
local result = ARGV[2]  -- 'answered', 'busy' or 'silent'
local retry_after, first, longest, url_silences, server_silences = numbers(ARGV, 3, 7)
local server_responds = ARGV[8] == '1'
local function pause(key, group, time)
  redis.call('HSET', key, group .. 'until', exact(now + time))
  redis.call('HDEL', key, group .. 'lease')
  keep(key, time + longest)
  return math.ceil(time)
end
-- A send that ends during a pause began before it, and says nothing about the time after it.
local function paused(key, group)
  local over = paused_until(key, group or '') or 0
  return over > now and not in_future(over - longest)
end
local function silence(key, group, enough)
  redis.call('HDEL', key, group .. 'lease')
  if paused(key, group) then return 0 end
  local times = redis.call('HINCRBY', key, group .. 'silent', 1)
  keep(key, 2 * longest)
  if times < enough then return 0 end
  return pause(key, group, math.min(longest, first * 2 ^ math.min(times - enough, 30)))
end
local server, url = KEYS[1], KEYS[2]
if result == 'silent' then
  local group = group_of(url)
  local url_pause = silence(url, '', url_silences)
  if server_responds then return {url_pause, 0} end
  if group == '' then return {url_pause, silence(server, group, server_silences)} end
  return {url_pause, paused_until(server, '') and silence(server, group, 0) or 0}
end
redis.call('DEL', server)
if result == 'busy' then
  local over = tonumber(redis.call('HGET', url, 'until') or 0)
  redis.call('HDEL', url, 'silent')
  return {pause(url, '', math.max(retry_after, paused(url) and over - now or 0)), 0}
end
if not paused(url) then redis.call('DEL', url) end
return {0, 0}
"""
)


# Returns the remaining pause of each key. KEYS: any number of pairs of a server and a URL
RECEIVER_PAUSES: Final = Script(
    _RECEIVER_PRELUDE
    + """
local waits = {}
for k, key in ipairs(KEYS) do
  local group = k % 2 == 1 and group_of(KEYS[k + 1]) or ''
  waits[k] = math.max(0, (paused_until(key, group) or 0) - now)
end
return waits
"""
)


# Gives back a trial that was not used. KEYS: server, URL
LEAVE_RECEIVER: Final = Script(
    _RECEIVER_PRELUDE
    + """
redis.call('HDEL', KEYS[1], group_of(KEYS[2]) .. 'lease')
redis.call('HDEL', KEYS[2], 'lease')
"""
)


# Throttles. Each recipient has a sorted set of notification ids, by the time when they were
# counted, and another such set for each content that it was sent. A *window* is a limit on the ids
# within a length of time. Each set is paired with a set of its provisional ids, those whose
# notifications have yet to be attempted. They are removed again if no attempt follows.

# Counts an id and returns 0 if all windows have room. Otherwise returns the time to wait, or -1 if
# only provisional ids take up the room.
#
# KEYS: one or two pairs of sets, suppression.
# ARGV: now, id, whether it is provisional, then for each pair the number of its windows, and each
# window's limit and length
THROTTLE: Final = Script(
    _PRELUDE
    + """
local id, is_provisional, at = ARGV[2], ARGV[3] == '1', 4
local wait, undecided, longest = 0, false, {}
-- No worker holds a message for longer, so an older provisional id counts as attempted.
local SETTLED_WITHIN = HOUR / 2
for k = 1, #KEYS, 2 do
  local key, provisional = KEYS[k], KEYS[k + 1]
  if not ARGV[at] then
    if is_suppressed(key) then return 0 end
    break
  end
  local windows, span = tonumber(ARGV[at]), 0
  for w = 1, windows do span = math.max(span, tonumber(ARGV[at + 2 * w])) end
  redis.call('ZREMRANGEBYSCORE', key, '-inf', exact(now - span))
  redis.call('ZREMRANGEBYSCORE', provisional, '-inf', exact(now - math.min(span, SETTLED_WITHIN)))
  if not redis.call('ZSCORE', key, id) then
    longest[k] = span
    for w = 1, windows do
      local most, per = tonumber(ARGV[at + 2 * w - 1]), tonumber(ARGV[at + 2 * w])
      local since = '(' .. exact(now - per)
      local excess = redis.call('ZCOUNT', key, since, '+inf') - most
      if excess >= 0 and excess < redis.call('ZCOUNT', provisional, since, '+inf') then
        undecided = true
      elseif excess >= 0 then
        -- There is room when the youngest of those that are too many has left the window.
        local last = redis.call('ZRANGEBYSCORE', key, since, '+inf', 'WITHSCORES',
          'LIMIT', excess, 1)
        wait = math.max(wait, tonumber(last[2]) + per - now)
      end
    end
  end
  at = at + 1 + 2 * windows
end
if wait > 0 then return math.ceil(wait) end
if undecided then return -1 end
for k, span in pairs(longest) do
  for set = k, is_provisional and k + 1 or k do
    redis.call('ZADD', KEYS[set], exact(now), id)
    redis.call('PEXPIRE', KEYS[set], string.format('%.0f', math.ceil(span / 1000)))
  end
end
return 0
"""
)

# Makes a provisional count final, or takes it back. KEYS: one or two pairs of sets
SETTLE_THROTTLE: Final = Script("""
local id, attempted = ARGV[1], ARGV[2] == '1'
for k = 1, #KEYS, 2 do
  if redis.call('ZREM', KEYS[k + 1], id) == 1 and not attempted then
    redis.call('ZREM', KEYS[k], id)
  end
end
""")

# Caps. Counts an id in every window, unless one is full. Returns the number of the first full
# window, or 0 followed by the numbers of the windows that did not have the id yet.
#
# KEYS: a sorted set of ids for each window, then suppression.
# ARGV: now, the id, then each window's cap and length
COUNT_IN_WINDOWS: Final = Script(
    _PRELUDE
    + """
local id, reply = ARGV[2], {0}
if is_suppressed(KEYS[#KEYS]) then return reply end
for w = 1, #KEYS - 1 do
  local most, per = tonumber(ARGV[2 * w + 1]), tonumber(ARGV[2 * w + 2])
  redis.call('ZREMRANGEBYSCORE', KEYS[w], '-inf', exact(now - per))
  if not redis.call('ZSCORE', KEYS[w], id) then
    if redis.call('ZCARD', KEYS[w]) >= most then return {w} end
    reply[#reply + 1] = w
  end
end
for i = 2, #reply do
  local w = reply[i]
  redis.call('ZADD', KEYS[w], exact(now), id)
  keep(KEYS[w], tonumber(ARGV[2 * w + 2]))
end
return reply
"""
)
