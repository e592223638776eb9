"""Lua functions that let a provider's mode be restored after Redis has lost data.

A *mode* is an operator's setting for a provider (a sending service), such as "disabled". It may end
at a set time. Each mode is stored twice:

    PREFIX:a:CHANNEL:PROVIDER:mode          what workers read through ``stores.limits``: a hash
                                            with ``mode``, ``by`` (who set it) and perhaps ``until``
    PREFIX:provider-mode:CHANNEL:PROVIDER   a copy that goes through the change log to SQL; it also
                                            exists for a provider that was enabled again

The change log is the list of changes in Redis that is copied to SQL, and from which lost data is
restored. A restore does not bring back a key's expiry, so the copy has the expiry as a field. The
module ``expiring_subjects`` has the Lua helpers for such copies.
"""

from typing import Final

from notify.core.directory.changes import PROVIDER_MODES

MODE_FUNCTIONS: Final = (
    f"local PROVIDER_MODES = '{PROVIDER_MODES}'"
    + """
local function mode_key(prefix, account) return prefix .. 'a:' .. account .. ':mode' end
-- A mode without an end is kept until the year 9999.
local function mode_fact(key)
  local fields, left = read_hash(key), redis.call('TTL', key)
  fields.kept_until = left == -1 and '253370764800' or seconds_from_now(left + FACT_KEPT)
  return fields
end
local function apply_mode(prefix, account, fact)
  local key, ends = mode_key(prefix, account), fact['until']
  if fact.mode and fact.mode ~= redis.call('HGET', key, 'mode') then
    -- Workers read the modes once a second, and must have done so before the restore's wait ends.
    redis.call('SET', prefix .. 'consent:settling', 1, 'EX', 2)
  end
  redis.call('DEL', key)
  write_fields(key, {mode = fact.mode, by = fact.by, ['until'] = ends})
  if ends then redis.call('PEXPIREAT', key, string.format('%.0f', ends / 1000)) end
end
local function adopt_mode(prefix, account, known)
  local fact = mode_fact(mode_key(prefix, account))
  if fact.mode ~= known.mode or fact['until'] ~= known['until'] then return fact end
end
"""
)
"""Lua functions, which need ``EXPIRING_SUBJECT_FUNCTIONS``.

``mode_fact`` builds the copy's fields (a ``fact``) from the key that workers read, and
``apply_mode`` writes that key from a restored copy. ``adopt_mode`` is for a mode that release 0.4
or earlier has set, since those releases wrote no copy. It compares the key with the copy's fields
(``known``), and returns new fields for the copy if they differ. ``prefix`` ends with a colon, and
``account`` is "CHANNEL:PROVIDER".

The copy's field ``kept_until`` is its expiry in epoch seconds. It outlasts the mode by
``FACT_KEPT`` seconds, so that a restore from an older backup does not bring back a mode that was
replaced since.

After a loss of data, notifications wait until the restore is complete. If ``apply_mode`` changes a
mode, it sets the key ``consent:settling`` for two seconds. The restore does not complete while that
key exists. Workers read the modes once a second, so they learn of a disabled provider before they
send again.
"""
