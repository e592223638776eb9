"""Recipients that are servers of their own, and their trouble, as Lua scripts.

Two hashes for each notification, one for its URL and one for the server (scheme, host and port)
that the URL is at; times in microseconds of the Redis server's clock:

    silent  how often in a row it gave no answer
    until   nothing is sent before that; once it has passed, one at a time is, on trial
    lease   until when somebody is trying

There is nothing in Redis about a receiver that is well. An answer is the URL's: platforms such as
DingTalk or Zapier limit each URL by itself. Silence is the URL's first, too, so that one that hangs
does not hold up the others of a platform; several of them without an answer in between are the
server's.
"""

from typing import Final

from notify.ledger.connection import Script
from notify.limits.pacing import CLOCK

# KEYS: server, URL, and perhaps one which, while it is there, forbids it
# ARGV: now, how long a trial may take, how long somebody else's is waited for, the longest hold
# Answers: "barred", "held" or "free"; how long to wait; then 1 or 0: whether it was silent last,
#          whether anything is known of it or its server, whether this is a trial
ENTER: Final = Script(
    CLOCK
    + """
if KEYS[3] and redis.call('EXISTS', KEYS[3]) == 1 then return {'barred', 0, 0, 0, 0} end
local wait, silent, known, trying = 0, 0, 0, {}
for k = 1, 2 do
  local r = redis.call('HMGET', KEYS[k], 'silent', 'until', 'lease')
  local over = tonumber(r[2])
  if r[1] or over then known = 1 end
  -- One silent URL says nothing yet about the others of its server.
  if r[1] and (k == 2 or over) then silent = 1 end
  -- Later than any hold: the server's clock has been put back since.
  if over and not ahead(over - ARGV[4]) then
    trying[#trying + 1] = KEYS[k]
    wait = math.max(wait, over - now)
    if (tonumber(r[3]) or 0) > now then wait = math.max(wait, tonumber(ARGV[3])) end
  end
end
if wait > 0 then return {'held', math.ceil(wait), silent, known, 0} end
for _, key in ipairs(trying) do redis.call('HSET', key, 'lease', exact(now + ARGV[2])) end
return {'free', 0, silent, known, #trying > 0 and 1 or 0}
"""
)

# KEYS: server, URL
# ARGV: now, what came of a send ("answered", "busy" or "silent"), for how long nothing more is
#       wanted (busy), the first hold after silence, the longest, after how many silences of a URL,
#       and of how many URLs
# Answers: for how long the URL, and its server, are held from now on
REPORT: Final = Script(
    CLOCK
    + """
local first, longest = tonumber(ARGV[4]), tonumber(ARGV[5])
local function hold(key, time)
  redis.call('HSET', key, 'until', exact(now + time))
  redis.call('HDEL', key, 'lease')
  keep(key, time + longest)
  return math.ceil(time)
end
-- What was sent before a hold began says nothing about how it is after it.
local function held(key)
  local over = tonumber(redis.call('HGET', key, 'until') or 0)
  return over > now and not ahead(over - longest)
end
local function silence(key, enough)
  if held(key) then return 0 end
  local times = redis.call('HINCRBY', key, 'silent', 1)
  redis.call('HDEL', key, 'lease')
  keep(key, 2 * longest)
  if times < enough then return 0 end
  return hold(key, math.min(longest, first * 2 ^ math.min(times - enough, 30)))
end
local server, url = KEYS[1], KEYS[2]
if ARGV[2] == 'silent' then
  -- Of the server each URL counts once; but for a trial.
  local counts = redis.call('HEXISTS', url, 'silent') == 0
    or redis.call('HEXISTS', server, 'until') == 1
  local held = silence(url, tonumber(ARGV[6]))
  return {held, counts and silence(server, tonumber(ARGV[7])) or 0}
end
if not held(server) then redis.call('DEL', server) end
if ARGV[2] == 'busy' then
  local over = tonumber(redis.call('HGET', url, 'until') or 0)
  redis.call('HDEL', url, 'silent')
  return {hold(url, math.max(tonumber(ARGV[3]), held(url) and over - now or 0)), 0}
end
if not held(url) then redis.call('DEL', url) end
return {0, 0}
"""
)

# KEYS: server and URL, of any number. For how long each is held, changing nothing.
HELD: Final = Script(
    CLOCK
    + """
local waits = {}
for k, key in ipairs(KEYS) do
  waits[k] = math.max(0, (tonumber(redis.call('HGET', key, 'until')) or 0) - now)
end
return waits
"""
)

# KEYS: server, URL. A trial that was not needed: somebody else may have it.
LEAVE: Final = Script(
    """
for _, key in ipairs(KEYS) do redis.call('HDEL', key, 'lease') end
"""
)
