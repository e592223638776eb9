"""The Lua scripts that change a stored person.

Times are epoch microseconds. The hash ``PREFIX:person:DIGEST`` has these fields:

    id, email, sms, webhook, language, zone    text
    quiet                                      spans, joined by ";"
    erased                                     the time of the latest erasure
    p:CATEGORY:CHANNEL                         a preference: "1" or "0", its time and its author
    d:DIGEST                                   a device: when it was renewed, and its address

``PREFIX:device:DIGEST`` holds the digest of the device's owner, and expires with the device.

Each script takes the hash as its key. ARGV begins with the time (empty for the server's clock), the
prefix, the person's digest, the author and a device's lifetime.
"""

from typing import Final

from notify.ledger.connection import Script

_PRELUDE: Final = """
local hash, prefix, person, by, lifetime = KEYS[1], ARGV[2], ARGV[3], ARGV[4], tonumber(ARGV[5])
local function exact(number) return string.format('%.0f', number) end
local now = tonumber(ARGV[1])
if not now then
  local t = redis.call('TIME')
  now = t[1] * 1000000 + t[2]
end

local stored, set, deleted = {}, {}, {}
local flat = redis.call('HGETALL', hash)
for n = 1, #flat, 2 do stored[flat[n]] = flat[n + 1] end

-- Sets a field, or deletes it if the value is nil.
local function write(name, value)
  if stored[name] == value then return end
  if value then redis.call('HSET', hash, name, value) else redis.call('HDEL', hash, name) end
  stored[name], set[name], deleted[name] = value, value, not value or nil
end

local function is_device(name) return string.sub(name, 1, 2) == 'd:' end
local function renewed(value) return tonumber(string.match(value, '^%d+')) end
local function owner_key(name) return prefix .. ':device:' .. string.sub(name, 3) end
local function drop_device(name)
  write(name, nil)
  if redis.call('GET', owner_key(name)) == person then redis.call('DEL', owner_key(name)) end
end

-- Returns 1 if anything was written.
local function changed(action, subject, set, deleted)
  if not next(set) and not next(deleted) then return 0 end
  return 1
end
"""

# Further arguments: the most devices that a person may have, and the change as JSON.
UPDATE: Final = Script(
    _PRELUDE
    + """
local max_devices, update = tonumber(ARGV[6]), cjson.decode(ARGV[7])

for name, value in pairs(update.fields or {}) do write(name, value ~= '' and value or nil) end

local function prefer(category, channel, choice, at, author)
  local start = 'p:' .. category .. ':'
  local old_choice, old_at = string.match(stored[start .. channel] or '', '^(%d) (%d+)')
  if at and old_at and tonumber(old_at) >= tonumber(at) then return end
  if channel == '*' and not at then
    for name in pairs(stored) do
      if name ~= start .. '*' and string.sub(name, 1, #start) == start then write(name, nil) end
    end
  end
  if choice == '' then
    write(start .. channel, nil)
  elseif choice ~= old_choice then
    write(start .. channel, choice .. ' ' .. (at or exact(now)) .. ' ' .. (author or by))
  end
end
for _, each in ipairs(update.preferences or {}) do prefer(unpack(each)) end

local function register(device, address, known_at)
  local name, at = 'd:' .. device, math.min(tonumber(known_at) or now, now)
  if at + lifetime <= now then return end
  local owner = redis.call('GET', owner_key(name)) or person
  local owners_hash = prefix .. ':person:' .. owner
  local old = redis.call('HGET', owners_hash, name)
  if known_at and old and renewed(old) >= at then return end
  if owner ~= person and old then
    redis.call('HDEL', owners_hash, name)
    changed('update', owner, {}, {[name] = true})
  end
  write(name, exact(at) .. ' ' .. address)
  redis.call('SET', owner_key(name), person, 'PX', exact(math.ceil((at + lifetime - now) / 1000)))
end
for _, each in ipairs(update.register or {}) do register(unpack(each)) end
for _, device in ipairs(update.unregister or {}) do drop_device('d:' .. device) end

local devices = {}
for name, value in pairs(stored) do
  if is_device(name) then devices[#devices + 1] = {name = name, at = renewed(value)} end
end
table.sort(devices, function(a, b) return a.at > b.at or a.at == b.at and a.name < b.name end)
for n, device in ipairs(devices) do
  if n > max_devices or device.at + lifetime <= now then drop_device(device.name) end
end

return changed('update', person, set, deleted)
"""
)

MARK_ERASED: Final = Script(
    _PRELUDE
    + """
write('erased', exact(math.max(now, tonumber(stored.erased) or 0)))
return changed('update', person, set, deleted)
"""
)

# An opt-out loses its author, who may be the person.
ERASE: Final = Script(
    _PRELUDE
    + """
for name, value in pairs(stored) do
  local opt_out = string.sub(name, 1, 2) == 'p:' and string.match(value, '^0 %d+ ')
  if is_device(name) then
    drop_device(name)
  elseif name ~= 'erased' then
    write(name, opt_out or nil)
  end
end
return changed('erase', person, set, deleted)
"""
)
