"""The Lua scripts with which ``people.PersonStore`` changes a stored person atomically.

A person is a recipient whose addresses, push devices and preferences Notify stores. Each is the
Redis hash ``PREFIX:person:HASH``, where HASH is a digest of the person's id. Times are epoch
microseconds. The fields are:

    id, name, language, zone       text
    x:NAME                         a custom property, as JSON
    CHANNEL                        the address on that channel, such as email or sms
    former_sms                     a removed ``sms`` number that is still the WhatsApp number
    quiet                          the quiet hours, as time spans joined by ";"
    erased                         the time of the latest erasure of the person's data
    p:CATEGORY:CHANNEL             a preference: "1" (on) or "0" (off), its time and its author
    t:TENANT:CATEGORY:CHANNEL      a preference for the messages of one tenant
    d:HASH                         a push device: when it was last registered, and its address

Each device also has the Redis hash ``PREFIX:device:HASH``, whose field ``owner`` is its person's
HASH. Changes to both kinds of key are appended to the *change log* (see the module ``changes``), a
stream that is copied to SQL so that the keys can be restored.

In every script, KEYS are the person's key and the change log. ARGV begins with the time (empty for
the server's clock), the prefix, the person's HASH and the change's author.
"""

from typing import Final

from notify.core.directory.changes import BY_RECIPIENT
from notify.core.directory.one_phone import WHATSAPP_IF_LEFT
from notify.core.directory.properties import MAX_PROPERTIES
from notify.stores.directory.addresses import INDEX_FUNCTIONS
from notify.stores.directory.changes import CHANGE_FUNCTIONS
from notify.stores.redis.connection import Script

# The start of every script. Of the included functions, ``change`` sets and deletes a hash's fields,
# and ``forget`` deletes all but the given ones, together with their history. Both log the write.
# ``index_address`` updates the index that finds a person by an address.
_PRELUDE: Final = (
    CHANGE_FUNCTIONS
    + INDEX_FUNCTIONS
    + """
local hash, log, prefix, person, by = KEYS[1], KEYS[2], ARGV[2], ARGV[3], ARGV[4]
local function exact(number) return string.format('%.0f', number) end
local now = tonumber(ARGV[1])
if not now then
  local t = redis.call('TIME')
  now = t[1] * 1000000 + t[2]
end
local stored = read_hash(hash)
local function is_device(name) return string.sub(name, 1, 2) == 'd:' end
local function device_hash(name) return prefix .. ':device:' .. string.sub(name, 3) end
local function owner_of(name) return redis.call('HGET', device_hash(name), 'owner') end
"""
)

# A Lua function for when the person's time zone has changed. It makes the active schedules that
# follow that zone due now, so that the scheduler (the beat) computes their next times again.
# ``schedules.storage.entry_store`` describes the keys.
_REPLAN_SCHEDULES: Final = """
local function replan_schedules()
  local beat = prefix .. ':beat:'
  local due, index, from = beat .. ':schedule', beat .. ':recipients', '(' .. person
  for _, member in ipairs(redis.call('ZRANGEBYLEX', index, from .. ':', from .. ';')) do
    local entry = beat .. string.sub(member, #person + 2)
    local definition = redis.pcall('HGET', entry, 'definition')
    local follows = type(definition) == 'string' and string.find(definition, 'person_zone', 1, true)
    if follows and (tonumber(redis.call('ZSCORE', due, entry)) or 0) > now / 1e6 then
      redis.call('ZADD', due, math.floor(now / 1e6), entry)
    end
  end
end
"""

# A Lua function that says whether an SMS number is also the person's WhatsApp number. Numbers in
# Mexico, Argentina and Brazil have two forms, which count as equal. ``core.directory.one_phone``
# has the same rule in Python, and ``number_forms`` the same forms.
_IS_WHATSAPP: Final = """
local function short_form(number)
  local digits = string.rep('%d', 7) .. ')$'
  for _, form in ipairs({'^(%+52)1(%d%d%d', '^(%+54)9(%d%d%d', '^(%+55%d%d)9([6-9]'}) do
    number = string.gsub(number, form .. digits, '%1%2')
  end
  return number
end
local function is_whatsapp(sms)
  return sms and stored.whatsapp and short_form(sms) == short_form(stored.whatsapp)
end
"""

# Applies one ``PersonUpdate``: its fields, properties, preferences and devices, in that order.
# Further ARGV: the action's name for the log, a device's lifetime, the most devices that a person
# may have, and the update as JSON. In that JSON, ``opt_outs`` is "keep" to leave stored opt-outs in
# place, or "count" for a dry run that only returns the flags. ``addresses`` has the hashes of the
# changed addresses, for the index.
# Returns three flags: whether the person has changed, whether the update asks to end a stored
# opt-out, and whether a new SMS number removes the WhatsApp number. The reply is empty if the
# person would have too many properties.
#
# Fields: a new SMS number removes a WhatsApp number that was the same phone. While Redis is being
# restored (``lost`` is set in ``PREFIX:consent``), the earlier numbers may be missing. The script
# then cannot tell whether to remove the WhatsApp number. It logs the marker ``WHATSAPP_IF_LEFT``
# among the deleted fields, and the restore decides when it replays the log.
#
# Preferences: each is a field's name and a choice ("1", "0", or "" to remove it). The channel "*"
# stands for the whole category. An author that begins with ``RECIPIENT`` marks a choice that the
# person has made themselves. ``prefer`` applies one choice. Before it writes, ``stays`` checks
# whether somebody other than the person would end a stored opt-out. If so, ``contradicts``, the
# second flag, is set, and the opt-out is kept if ``opt_outs`` is set. ``was_off`` has the opt-outs
# from before this update, ``had_opt_in`` the categories that had an opt-in, and ``chosen`` the
# update's choices that are not imported.
#
# Devices: registering a device takes it from its previous owner. Afterwards, the expired devices
# are removed, and so are the oldest ones beyond the maximum.
#
# Preferences and devices that are imported from an export also have their original time
# (``known_at``), and preferences their author (``known_by``). They never replace anything newer.
UPDATE: Final = Script(
    _PRELUDE
    + _REPLAN_SCHEDULES
    + _IS_WHATSAPP
    + f"local WHATSAPP_IF_LEFT = '{WHATSAPP_IF_LEFT}'\n"
    + f"local RECIPIENT, MAX_PROPERTIES = '{BY_RECIPIENT}', {MAX_PROPERTIES}"
    + """
local action, lifetime, max_devices = ARGV[5], tonumber(ARGV[6]), tonumber(ARGV[7])
local update, set, unset = cjson.decode(ARGV[8]), {}, {}

-- Sets a field, or deletes it if the value is empty.
local function write(name, value)
  if value == '' then
    stored[name], set[name], unset[#unset + 1] = nil, nil, name
  elseif stored[name] ~= value then
    stored[name], set[name] = value, value
  end
end
local old_zone, fields, whatsapp_removed = stored.zone, update.fields or {}, 0
local old_sms = stored.sms or stored.former_sms
local had_one_phone = is_whatsapp(old_sms)
if (fields.sms or '') ~= '' and not fields.whatsapp then
  if had_one_phone and not is_whatsapp(fields.sms) then
    fields.whatsapp, update.addresses.whatsapp, whatsapp_removed = '', '', 1
  elseif fields.sms ~= stored.sms and redis.call('HEXISTS', prefix .. ':consent', 'lost') == 1 then
    unset[#unset + 1] = WHATSAPP_IF_LEFT
  end
end
for name, value in pairs(fields) do write(name, value) end
if had_one_phone and not stored.sms and is_whatsapp(old_sms) then
  write('former_sms', old_sms)
elseif stored.former_sms then
  write('former_sms', '')
end

if update.properties or update.replace_properties then
  local given, count = update.properties or {}, 0
  for name, value in pairs(given) do write(name, value) end
  for name in pairs(stored) do
    if string.sub(name, 1, 2) == 'x:' then
      local is_kept = given[name] or not update.replace_properties
      if is_kept then count = count + 1 else write(name, '') end
    end
  end
  if count > MAX_PROPERTIES then return {} end
end

local function is_recipient(author) return string.sub(author, 1, #RECIPIENT) == RECIPIENT end
-- An opt-out that has outlasted an erasure has no author, and may be the person's own.
local function is_own_opt_out(name)
  local author = string.match(stored[name] or '', '^0 %d+ (.*)')
  return author == '' or author and is_recipient(author)
end
-- An opt-out that this change itself makes does not rule out the change's exceptions to it.
local was_off, had_opt_in = {}, {}
for name, value in pairs(update.preferences and stored or {}) do
  was_off[name] = string.match(value, '^0 %d+ ')
  local category = string.match(name, '^[pt]:.*:')
  if category and string.match(value, '^1 ') then had_opt_in[category] = true end
end
local function is_opt_out(name)
  return is_own_opt_out(name) or was_off[name] and string.match(stored[name] or '', '^0 ')
end
local contradicts = false
-- Whether the field holds an opt-out that must stay. `ends` says that the change would end it.
local function stays(name, ends, author)
  if is_recipient(author) or not is_opt_out(name) then return false end
  contradicts = contradicts or ends
  return update.opt_outs ~= nil
end
local chosen = {}
for _, each in ipairs(update.preferences or {}) do
  if not each[3] then chosen[each[1]] = each[2] end
end

local function prefer(name, choice, known_at, known_by)
  local old_choice, author = string.sub(stored[name] or '', 1, 1), known_by or by
  local category = string.match(name, '^.*:')
  local whole = category .. '*'
  local at = math.min(tonumber(known_at) or now, now)
  if known_at then
    -- Of the choices for a whole category and for one of its channels, the newer one applies.
    local function time_of(field) return tonumber(string.match(stored[field] or '', ' (%d+)')) end
    if (time_of(name) or -1) >= at or (time_of(whole) or -1) > at then return end
    if name == whole and choice == '1' and stays(name, true, author) then return end
    for other in pairs(name == whole and stored or {}) do
      if other ~= name and string.sub(other, 1, #category) == category and time_of(other) < at
        and not stays(other, choice == '1', author) then
        write(other, '')
      end
    end
  end
  -- A person who confirms somebody else's opt-out makes it their own. An opt-out that ends a
  -- channel's opt-in is a new one, too.
  local ends_opt_in = name == whole and had_opt_in[category] and not known_at
  local confirms = choice == '0' and is_recipient(author)
    and (ends_opt_in or not is_own_opt_out(name))
  if choice == old_choice and choice ~= '' and not confirms then return end
  -- A choice for the whole category comes with the removal of those for its channels.
  local for_whole = choice == '' and chosen[whole]
  if stays(name, for_whole ~= '0', author) then return end
  local allows = choice == '1' or for_whole and for_whole ~= '0'
  if allows and stays(whole, true, author) then return end
  write(name, choice == '' and '' or choice .. ' ' .. exact(at) .. ' ' .. author)
end
for _, each in ipairs(update.preferences or {}) do prefer(unpack(each)) end
if update.opt_outs == 'count' then return {0, contradicts and 1 or 0, whatsapp_removed} end
if stored.zone ~= old_zone then replan_schedules() end

local function renewed(value) return tonumber(string.match(value, '^%d+')) end
-- Apps register at every start, and the history is permanent. So only the first renewal in each
-- period of 30 days is logged, and a restored device may seem that much older.
local function period(time) return math.floor(time / (30 * 86400e6)) end
local function register(name, address, known_at)
  local at, owner = math.min(tonumber(known_at) or now, now), owner_of(name) or person
  local owners_hash = prefix .. ':person:' .. owner
  local old = redis.call('HGET', owners_hash, name)
  if at + lifetime <= now or known_at and old and renewed(old) >= at then return end
  if owner ~= person then
    change(log, owners_hash, 'device moved', by, {}, {name})
  elseif old and string.match(old, ' (.*)') == address and period(renewed(old)) == period(at) then
    stored[name] = exact(at) .. ' ' .. address
    redis.call('HSET', hash, name, stored[name])
    return
  end
  write(name, exact(at) .. ' ' .. address)
  change(log, device_hash(name), action, by, {owner = person})
end
local function unregister(name)
  write(name, '')
  if owner_of(name) == person then change(log, device_hash(name), action, by, {}, {'owner'}) end
end
for _, each in ipairs(update.register or {}) do register(unpack(each)) end
for _, name in ipairs(update.unregister or {}) do unregister(name) end

local devices = {}
for name, value in pairs(stored) do
  if is_device(name) then devices[#devices + 1] = {name = name, at = renewed(value)} end
end
table.sort(devices, function(a, b) return a.at > b.at or a.at == b.at and a.name < b.name end)
for n, device in ipairs(devices) do
  if n > max_devices or device.at + lifetime <= now then unregister(device.name) end
end

for channel, address in pairs(update.addresses or {}) do
  index_address(prefix, person, channel, address)
end
local changed = change(log, hash, action, by, set, unset)
return {changed and 1 or 0, contradicts and 1 or 0, whatsapp_removed}
"""
)

# The first step of an erasure: records its time, and deletes nothing.
MARK_ERASED: Final = Script(
    _PRELUDE
    + """
change(log, hash, 'erasing', by, {erased = exact(math.max(now, tonumber(stored.erased) or 0))})
"""
)

# Erases the history of the devices that the person no longer owns. A device that now has another
# owner keeps that owner.
# Further ARGV: the hashes of all devices that the person has ever had.
ERASE_FORMER_DEVICES: Final = Script(
    _PRELUDE
    + """
for n = 5, #ARGV do
  local name = 'd:' .. ARGV[n]
  local owner = owner_of(name)
  if owner ~= person then forget(log, device_hash(name), by, {owner = owner or nil}) end
end
"""
)

# Deletes the person's data, devices and index entries. Only the time of the erasure and the
# opt-outs stay. An opt-out loses its author, because that may identify the person.
# Further ARGV: the channels on which a person can have an address.
ERASE: Final = Script(
    _PRELUDE
    + """
local opt_outs = {}
for name, value in pairs(stored) do
  if string.match(name, '^[pt]:') then opt_outs[name] = string.match(value, '^0 %d+ ') end
  if is_device(name) and owner_of(name) == person then forget(log, device_hash(name), by) end
end
for n = 5, #ARGV do index_address(prefix, person, ARGV[n], '') end
forget(log, hash, by, opt_outs, {'erased'})
"""
)
