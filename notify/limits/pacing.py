"""Rate, concurrency, daily cap and slow-down of an account, as Lua scripts.

An account's hash ``pace``, times in microseconds of the Redis server's clock:

    tat   when the next slot is (as in the generic cell rate algorithm, ITU-T I.371)
    seen  when the last slot was given out
    turn  when the next caller that was denied a slot is told to ask again
    day   the end of the day that dn and du count for
    dn du units of cost taken on that day by normal and urgent notifications
    first until when bulk gives way to one that was denied and asks again
    hold  until when nothing may be sent, since the provider said that it gets too much
    usual the rate (1/s) before that                        top   the one at the last refusal
    back  how long until it is at top again                 last  when it was refused last
    vain  how many refusals in a row came although nothing had been taken in between

Two sorted sets, ``normal`` and ``urgent``, hold the tokens in flight by the end of their lease.
What is bulk counts as normal.
"""

from typing import Final

from notify.ledger.connection import Script

CLOCK: Final = """
local function clock()
  if ARGV[1] ~= '' then return tonumber(ARGV[1]) end
  local t = redis.call('TIME')
  return t[1] * 1000000 + t[2]
end
local now = clock()
local function exact(number) return string.format('%.17g', number) end
-- Later than now by more than clocks differ: the server's clock has been put back since.
local function ahead(time) return time > now + 5e6 end
local function keep(key, micros)
  local ms = math.ceil(micros / 1000)
  if redis.call('PTTL', key) < ms then redis.call('PEXPIRE', key, string.format('%.0f', ms)) end
end
"""

SLOWNESS: Final = """
-- The rate (1/s) that a slow-down leaves; nil without one, and when it is over. It is half of
-- ``top`` while held, and grows as TCP's window does after a loss (RFC 9438, section 4.2): fast
-- at first, slowly where it was refused, and then ever faster.
local function slowed_rate(top, back, hold)
  if not top or ahead(hold - 300e6) then return nil end
  local t = math.max(0, now - hold) / back
  if t >= 4 then return nil end
  return top * (1 + (t - 1) ^ 3 / 2)
end
"""

# KEYS: pace, normal, urgent, and perhaps one which, while it is there, forbids it
# ARGV: now, token, priority, cost, lease, rate, burst, most in flight, most normal,
#       most a day, most normal a day (empty: not limited), starts of days
RESERVE: Final = Script(
    CLOCK
    + SLOWNESS
    + """
if KEYS[4] and redis.call('EXISTS', KEYS[4]) == 1 then return {'barred', 0} end
local pace, urgent, cost = KEYS[1], ARGV[3] == 'urgent', tonumber(ARGV[4])
local rate, in_flight, a_day = tonumber(ARGV[6]), tonumber(ARGV[8]), tonumber(ARGV[10])
local r = redis.call('HMGET', pace,
  'tat', 'turn', 'day', 'dn', 'du', 'top', 'hold', 'back', 'seen', 'first')
for i = 1, 10 do r[i] = tonumber(r[i]) end
local tat, turn, day, top, hold = r[1], r[2] or 0, r[3], r[6], r[7]
local taken = {[false] = r[4] or 0, [true] = r[5] or 0}

-- Whoever is denied asks again within a second, and then goes before what is bulk.
local bulk, first = ARGV[3] == 'bulk', r[10] or 0
local gives_way = bulk and now < first and not ahead(first)
local function denied(why, wait)
  if not bulk then
    redis.call('HSET', pace, 'first', exact(now + math.min(wait, 1e6) + 0.1e6))
    keep(pace, 3600e6)
  end
  return {why, wait}
end
local slowed = slowed_rate(top, r[8], hold)
if top and not slowed then
  redis.call('HDEL', pace, 'hold', 'usual', 'top', 'back', 'last', 'vain')
elseif top and now < hold then
  return denied('slowed', hold - now)
end

if a_day then
  if not day or now >= day or ahead(day - 48 * 3600e6) then
    taken, day = {[false] = 0, [true] = 0}, now + 86400e6
    for i = #ARGV, 12, -1 do
      if tonumber(ARGV[i]) > now then day = tonumber(ARGV[i]) end
    end
  end
  local over = taken[false] + taken[true] + cost > a_day
  if over or (not urgent and taken[false] + cost > tonumber(ARGV[11])) then
    return {'daily', day - now}
  end
end

if in_flight then
  redis.call('ZREMRANGEBYSCORE', KEYS[2], '-inf', exact(now))
  redis.call('ZREMRANGEBYSCORE', KEYS[3], '-inf', exact(now))
  local normal = redis.call('ZCARD', KEYS[2]) + (gives_way and 1 or 0)
  local full = normal + redis.call('ZCARD', KEYS[3]) >= in_flight
  if full or (not urgent and normal >= tonumber(ARGV[9])) then
    return denied('concurrency', 0.25e6)
  end
end

local wait, before, after, kept = 0, '', '', 3600e6
-- What was measured is sends, whatever they cost.
local speed, units = rate, cost
if slowed and rate then speed = math.min(rate, slowed) end
if slowed and not rate then speed, units = slowed, 1 end
if speed then
  if gives_way then return {'turn', first - now} end
  local unit = 1e6 / speed
  -- No burst while slowed.
  local credit = slowed and 0 or tonumber(ARGV[7]) * unit
  if not tat or ahead(r[9] or 0) then tat = now - credit end
  local slot = math.max(tat, now - credit)
  local away = slot - now - (urgent and 5e6 or 0.25e6)
  if away > 0 then
    -- Those who are denied come back one after the other, within a second.
    turn = math.max(turn, now + away)
    redis.call('HSET', pace, 'turn', exact(turn + math.min(units * unit, 38200)))
    keep(pace, 3600e6)
    return denied(rate and 'rate' or 'slowed', away + (turn - now - away) % 1e6)
  end
  wait, before, after = math.max(0, slot - now), exact(slot), exact(slot + units * unit)
  redis.call('HSET', pace, 'tat', after, 'seen', exact(now))
  kept = math.max(kept, credit + wait + units * unit)
end
if a_day then
  taken[urgent] = taken[urgent] + cost
  redis.call('HSET', pace, 'day', exact(day), 'dn', exact(taken[false]), 'du', exact(taken[true]))
  kept = math.max(kept, day - now)
end
if speed or a_day then keep(pace, kept) end
if r[10] and not bulk then redis.call('HDEL', pace, 'first') end
if in_flight then
  local key, lease = KEYS[urgent and 3 or 2], tonumber(ARGV[5]) + wait
  redis.call('ZADD', key, exact(now + lease), ARGV[2])
  keep(key, lease)
end
return {'granted', wait, a_day and exact(day) or '', before, after}
"""
)

# KEYS: pace, and the set that the token is in
# ARGV: now, token, unused (1 or 0), cost, field of the day's count, day, before, after
RELEASE: Final = Script(
    """
redis.call('ZREM', KEYS[2], ARGV[2])
if ARGV[3] ~= '1' then return end
local r = redis.call('HMGET', KEYS[1], 'tat', 'day', ARGV[5])
if ARGV[8] ~= '' and r[1] == ARGV[8] then redis.call('HSET', KEYS[1], 'tat', ARGV[7]) end
if ARGV[6] ~= '' and r[2] == ARGV[6] then
  local left = math.max(0, tonumber(r[3]) - tonumber(ARGV[4]))
  redis.call('HSET', KEYS[1], ARGV[5], string.format('%.17g', left))
end
"""
)

RINGS: Final = """
-- A ring of buckets in a hash: field name..(index % size) is "index ok failed busy". What is
-- in a place under another index is old, or of another width, and counts as nothing.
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
  local second = math.floor(now / 1e6)
  local ok, failed, _, oldest = sums(hash, 'r', 11, second - 10, second - 1)
  if not oldest then return 0, 0 end
  return (ok + failed) / (second - oldest), ok / (second - oldest)
end
"""

# KEYS: pace, breaker        ARGV: now, hold (empty: not said), rate (empty: not limited)
SLOW_DOWN: Final = Script(
    CLOCK
    + SLOWNESS
    + RINGS
    + """
local r = redis.call('HMGET', KEYS[1], 'top', 'back', 'hold', 'last', 'vain', 'usual')
for i = 1, 6 do r[i] = tonumber(r[i]) end
local rate = slowed_rate(r[1], r[2], r[3])
local hold, last, vain, usual = r[3] or 0, r[4] or 0, r[5] or 0, r[6]
local breaker = fields(KEYS[2])
local function slow(top, back)
  -- Half of it is at least a twentieth of the usual rate, or 1/s where that is less.
  top = math.max(top, 2 * math.min(1, usual / 20))
  redis.call('HSET', KEYS[1], 'usual', exact(usual), 'top', exact(top), 'back', exact(back))
end
if not rate then
  local _, taken = measured(breaker)
  -- After a quiet spell little was measured, and says nothing.
  usual, hold, vain = tonumber(ARGV[3]) or math.max(20, taken), 0, 0
  slow(usual, 2e6)
elseif now >= hold and (tonumber(breaker.took) or 0) > last then
  vain = 0
  slow(math.min(rate, tonumber(ARGV[3]) or rate), math.min(60e6, 2 * r[2]))
elseif now >= hold then
  -- It takes nothing at all: that is no question of the rate.
  vain = vain + 1
end
-- Nothing is sent while held: what is answered then was sent before, and known of.
if now >= hold then redis.call('HSET', KEYS[1], 'last', exact(now), 'vain', vain) end
local wait = tonumber(ARGV[2]) or math.min(10e6, 1e6 * 2 ^ math.min(vain, 9))
redis.call('HSET', KEYS[1], 'hold', exact(math.max(hold, now + wait)))
keep(KEYS[1], 3600e6)
"""
)
