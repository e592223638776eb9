"""The subjects of the change log that stop a send and later expire.

They are cancellations, erasure marks, providers' modes, schedules' stops and plans of sequences.
The Lua functions call such a subject a ``fact``.

The keys that workers read cannot enter the change log, because every subject is restored as a hash
without expiry. So each of them is also a subject of its own, whose field
``kept_until`` has its expiry in epoch seconds. A restored subject has no expiry until ``sync`` has
applied it to the key that workers read.

0.4 and earlier stored only that key. The archiver *adopts* such a mark or mode: it writes the
subject, which its copier then logs. The package ``upgrade`` logs such a cancellation.
"""

from typing import Final

from notify.core.lifecycle.guard_retention import EXPIRING_SUBJECTS_KEPT

KEPT_SECONDS: Final = EXPIRING_SUBJECTS_KEPT
"""A backup of up to this age can be reconciled with the other store."""

EXPIRING_SUBJECT_FUNCTIONS: Final = (
    f"local FACT_KEPT = {KEPT_SECONDS}"
    + """
local function seconds_from_now(seconds)
  return string.format('%.0f', redis.call('TIME')[1] + seconds)
end
local function is_unapplied(key) return redis.call('TTL', key) == -1 end
-- An expired fact stays for a day, so that the archiver can catch up.
local function write_fact(key, fields)
  redis.call('DEL', key)
  write_fields(key, fields)
  redis.call('EXPIREAT', key, math.max(fields.kept_until, seconds_from_now(86400)))
end
local function log_fact(log, key, action, by, fields)
  write_fact(key, fields)
  log_change(log, key, action, by, 'replace', fields)
end
"""
)
"""Lua functions, which need ``CHANGE_FUNCTIONS``."""
