"""The Lua functions that count a provider's rolling quotas, for the module ``scripts``.

A quota allows an amount in any period of a given length, such as 1,000 messages in any 24 hours.
Sends are counted in *buckets*, each named after the time at which its sends stop counting. Those
times are rounded up to a 3,600th of the period, so a quota's memory does not grow with its amount.

A quota has two keys. A hash has the amount in each bucket, and their sum as ``used``. A sorted set
has the buckets' names in the order of time.

The provider may count a message at any moment of its send. A send therefore counts from the moment
at which a worker reserves room for it, until one period after the send has ended. If the worker
dies, the send is taken to end when that reservation expires.
"""

from typing import Final

# Needs ``scripts._PRELUDE``, which defines ``now``, the units of time, ``exact`` (formats a number
# without rounding), and ``keep`` (makes a key live for at least a given time). Times are
# microseconds. ``quota_bucket`` names the bucket for a send that ends at a given time, and
# ``change_quota`` adds to a bucket or subtracts. ``quota_wait`` removes the expired buckets, and
# then checks for room. A full quota has to wait at least until its oldest bucket expires.
QUOTA_FUNCTIONS: Final = """
-- ``text`` has "PERIOD:ALLOWED" for each quota, and their keys begin at KEYS[k].
local function read_quotas(text, k)
  local quotas = {}
  for period, allowed in string.gmatch(text, '(%d+):(%d+)') do
    quotas[#quotas + 1] = {
      amounts = KEYS[k], buckets = KEYS[k + 1], period = period * SECOND, allowed = allowed + 0}
    k = k + 2
  end
  return quotas
end
local function quota_bucket(quota, send_end)
  local width = math.ceil(quota.period / 3600)
  return exact(math.ceil((send_end + quota.period) / width) * width)
end
local function quota_amount(quota, field)
  return tonumber(redis.call('HGET', quota.amounts, field)) or 0
end
local function change_quota(quota, bucket, amount)
  quota.used = tonumber(redis.call('HINCRBYFLOAT', quota.amounts, 'used', exact(amount)))
  if tonumber(redis.call('HINCRBYFLOAT', quota.amounts, bucket, exact(amount))) > 0 then
    redis.call('ZADD', quota.buckets, bucket, bucket)
  else
    redis.call('HDEL', quota.amounts, bucket)
    redis.call('ZREM', quota.buckets, bucket)
  end
  -- The sum must not outlive the buckets, or it would never fall.
  keep(quota.amounts, math.max(0, bucket - now) + SECOND)
  keep(quota.buckets, math.max(0, bucket - now) + HOUR)
end
local function expired_buckets(quota)
  local found = redis.call('ZRANGEBYSCORE', quota.buckets, '-inf', exact(now))
  -- These were written before the server's clock was put back.
  local too_late = exact(now + quota.period + 24 * HOUR)
  for _, bucket in ipairs(redis.call('ZRANGEBYSCORE', quota.buckets, too_late, '+inf')) do
    found[#found + 1] = bucket
  end
  return found
end
-- Returns nil if all quotas have room for the cost, and otherwise the least time to wait.
local function quota_wait(quotas, cost)
  local wait
  for _, quota in ipairs(quotas) do
    if not quota.used then
      quota.used = quota_amount(quota, 'used')
      for _, bucket in ipairs(expired_buckets(quota)) do
        change_quota(quota, bucket, -quota_amount(quota, bucket))
      end
    end
    if quota.used + cost > quota.allowed then
      local oldest = redis.call('ZRANGE', quota.buckets, 0, 0)[1] or math.huge
      wait = math.max(wait or 0, math.min(oldest - now, quota.period))
    end
  end
  return wait
end
"""
