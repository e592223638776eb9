"""Shared Lua functions for data that stops sends, expires, and must survive a loss of Redis.

This covers cancellations, the times of erasures, operators' settings for providers (modes), stopped
schedules, and the planned times of sequences (series of reminders).

Notify protects data in Redis with a change log, which the archiver process copies to SQL. Each
logged item, called a *subject*, is restored as a hash without expiry, so the expiring keys that
workers read cannot be logged themselves. Instead, each has a companion subject, whose field
``kept_until`` has its expiry in epoch seconds. The Lua functions call that subject a ``fact``.
After a restore, the subject has no expiry until ``stores.losses.sync`` has rebuilt the workers' key
from it.

Release 0.4 and earlier stored only the workers' key. For an erasure or a mode, the archiver
*adopts* such a key: it writes the missing subject, and then logs it. For a cancellation, the
package ``upgrade`` does so.
"""

from typing import Final

from notify.core.lifecycle.guard_retention import EXPIRING_SUBJECTS_KEPT

KEPT_SECONDS: Final = EXPIRING_SUBJECTS_KEPT
"""How long expiring subjects are kept, in seconds.

A backup of Redis or of SQL that is up to this old can be reconciled with the other store.
"""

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
"""Lua functions, which need ``CHANGE_FUNCTIONS``.

``write_fact`` replaces a subject and sets its expiry, and ``log_fact`` also logs that write.
``is_unapplied`` says whether a subject was restored, and has no expiry yet.
"""
