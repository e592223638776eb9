"""The Lua functions that store a provider's recent successes and failures in Redis.

A *streak* is a series of failures that no success has followed, and marks a provider as failing.
Many processes report results, so these functions merge the reports atomically, and delete the
failures that a later success has ended. The module ``streaks`` derives the streaks from what is
left.

Each result is one line of text, as the module ``streak_lines`` describes. A result's *key* says
whether it comes from an attempt or from a receipt (the provider's report on delivery), and which
sender and destination it concerns. A provider's hash ``streaks`` has these fields:

    failures    the failures that no success with the same key has followed
    successes   the latest success for each key
    latest      when the latest failure was seen
    cleared     when an operator last ended the streaks of receipts

The hash is deleted thirty days after the last result was added.
"""

from typing import Final

from notify.stores.limits.streak_lines import (
    LONGEST_LAG,
    MOST_FAILURES,
    MOST_FAILURES_PER_KEY,
    MOST_SUCCESSES,
)

LAPSE: Final = 86_400_000_000
"""The microseconds (one day) after its last failure at which a streak ends by itself."""

# Needs ``scripts._PRELUDE``. The scripts call ``add_results`` to merge a process's report,
# ``read_results`` to read the lines, and ``clear_streaks`` to delete failures. Times are
# microseconds. A result's ``source`` is the first letter of its key: "a" for an attempt, or "r" for
# a receipt. The second letter is its scope: "r" for a route (a sender and a destination), "s" for a
# sender, or "*" for the whole provider. So "a*" is the key of the provider's latest successful
# attempt, on any route.
#
# A result's ``at`` is when its message was sent, and ``seen`` when Notify learned of the result.
# ``follows`` says whether a failure still counts despite a success: it was both sent and seen after
# the success, or was sent more than ``LONGEST_LAG`` after it. The ``MOST_`` constants limit the
# stored lines. ``delete_lapsed`` deletes failures after a day even if no new result comes, because
# they name recipients' domains. The prelude supplies ``now``, ``HOUR``, ``in_future``, and
# ``keep``, which sets a key's expiry.
STREAK_FUNCTIONS: Final = (
    f"""
local LAPSE, LONGEST_LAG, MOST_SUCCESSES = {LAPSE}, {LONGEST_LAG}, {MOST_SUCCESSES}
local MOST_FAILURES, MOST_PER_KEY = {MOST_FAILURES}, {MOST_FAILURES_PER_KEY}
"""
    + r"""
local function whole(number) return string.format('%.0f', number) end
local function follows(failure, success)
  if not success or failure.at > success.at + LONGEST_LAG then return true end
  return failure.at > success.at and failure.seen > success.seen
end
-- Adds lines to a table, with the later times of a repeated one. Stored times in the future mean
-- that the clock was put back, and new ones that a process's clock is ahead.
local function merge(into, text, pattern, is_stored)
  for key, id, at, seen, rest in string.gmatch(text or '', pattern) do
    at, seen = tonumber(at), tonumber(seen)
    if not (is_stored and in_future(seen)) then
      if in_future(seen) then at, seen = math.min(at, now), now end
      local old = into[key .. id] or {at = 0, seen = 0}
      into[key .. id] = {key = key, id = id, rest = rest,
        at = math.max(at, old.at), seen = math.max(seen, old.seen)}
    end
  end
  return into
end
local FAILURE = '([^\t\n]+)(\t%x+)\t(%d+)\t(%d+)([^\n]*)'
local SUCCESS = '([^\t\n]+)(%x-)\t(%d+)\t(%d+)([^\n]*)'
local function line_of(each)
  return each.key .. each.id .. '\t' .. whole(each.at) .. '\t' .. whole(each.seen) .. each.rest
end
local function latest_first(results)
  local list = {}
  for _, each in pairs(results) do list[#list + 1] = each end
  table.sort(list, function(a, b)
    if a.seen ~= b.seen then return a.seen > b.seen end
    return a.key .. a.id < b.key .. b.id
  end)
  return list
end

-- A success ends the failures with its key. If it ends any, their cause has gone, so it also ends
-- those of other routes since the provider's previous success, which probably had the same cause.
local function end_failures(failures, successes, previous, cleared)
  local recovered = {}
  for name, each in pairs(failures) do
    local source = string.sub(each.key, 1, 1)
    if not follows(each, successes[each.key]) then
      failures[name] = nil
      local is_route = string.sub(each.key, 2, 2) == 'r'
      if is_route and follows(each, previous[source]) then recovered[source] = true end
    elseif source == 'r' and each.at <= cleared then
      failures[name] = nil
    end
  end
  for name, each in pairs(failures) do
    local source = string.sub(each.key, 1, 1)
    if recovered[source] and follows(each, previous[source])
      and not follows(each, successes[source .. '*']) then failures[name] = nil end
  end
end
-- Returns the lines to keep, and the time of the latest.
local function kept_failures(failures)
  local list, lines, counts, last, first = latest_first(failures), {}, {}, {}, {}
  for _, each in ipairs(list) do
    last[each.key] = last[each.key] or each.seen
    if each.at < (first[each.key] or {at = math.huge}).at then first[each.key] = each end
  end
  for _, each in ipairs(list) do
    local source = string.sub(each.key, 1, 1)
    local of_key, of_source = counts[each.key] or 0, counts[source] or 0
    local has_room = of_key < MOST_PER_KEY and of_source < MOST_FAILURES
    -- A key's first failure tells how long its streak has lasted.
    local is_kept = has_room or (of_key > 0 and each == first[each.key])
    if is_kept and now - last[each.key] < LAPSE then
      counts[each.key], counts[source] = of_key + 1, of_source + 1
      lines[#lines + 1] = line_of(each)
    end
  end
  return table.concat(lines, '\n'), lines[1] and list[1].seen or 0
end
local function kept_successes(successes)
  local lines, counts = {}, {}
  for _, each in ipairs(latest_first(successes)) do
    local scope = string.sub(each.key, 1, 2)
    counts[scope] = (counts[scope] or 0) + 1
    if counts[scope] <= MOST_SUCCESSES then lines[#lines + 1] = line_of(each) end
  end
  return table.concat(lines, '\n')
end

-- A failure names its recipient's domain, which must not wait for the provider's next result.
local function delete_lapsed(key)
  local latest = tonumber(redis.call('HGET', key, 'latest')) or 0
  if latest > 0 and now - latest >= LAPSE then redis.call('HDEL', key, 'failures', 'latest') end
end

local function add_results(key, new_failures, new_successes)
  if new_failures == '' and new_successes == '' then return delete_lapsed(key) end
  local stored = redis.call('HMGET', key, 'failures', 'successes', 'cleared')
  local failures = merge(merge({}, stored[1], FAILURE, true), new_failures, FAILURE)
  local successes = merge({}, stored[2], SUCCESS, true)
  local previous = {a = successes['a*'], r = successes['r*']}
  merge(successes, new_successes, SUCCESS)
  local cleared = tonumber(stored[3]) or 0
  end_failures(failures, successes, previous, in_future(cleared) and 0 or cleared)
  local lines, latest = kept_failures(failures)
  redis.call('HSET', key,
    'failures', lines, 'latest', whole(latest), 'successes', kept_successes(successes))
  keep(key, 30 * 24 * HOUR)
end
-- Returns the present time and the lines of both kinds, or nothing if there is no failure.
local function read_results(key)
  if now - (tonumber(redis.call('HGET', key, 'latest')) or 0) >= LAPSE then return {} end
  return {whole(now), unpack(redis.call('HMGET', key, 'failures', 'successes'))}
end
local function clear_streaks(key, of_receipts)
  local failures = merge({}, redis.call('HGET', key, 'failures'), FAILURE, true)
  for name, each in pairs(failures) do
    if of_receipts or string.sub(each.key, 1, 1) == 'a' then failures[name] = nil end
  end
  if redis.call('EXISTS', key) == 0 then return end
  local lines, latest = kept_failures(failures)
  redis.call('HSET', key, 'failures', lines, 'latest', whole(latest))
  if of_receipts then redis.call('HSET', key, 'cleared', whole(now)) end
end
"""
)
