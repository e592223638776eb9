"""The Redis keys and Lua scripts that store cancellations, for ``stores.ledger.cancellations``.

A cancellation tells workers not to send the queued notifications that match its *selector*, which
is a kind and a value, such as "template welcome". Each cancellation is stored twice:

    PREFIX:cancelled           what workers read before a send: a hash from each selector to its
                               cancellation as JSON
    PREFIX:cancellation:HASH   the *subject*: a copy that goes through the change log to the SQL
                               archive, so that it can be restored; HASH is the selector's hash

A selector's value may name a person, so it never leaves Redis. If the value is lost or erased, the
cancellation stays in force under its *hashed selector*, which has the hash in place of the value.
Workers therefore look for both forms. The module ``expiring_subjects`` explains how subjects
expire.

The subject's fields are:

    kept_until   when the cancellation expires, in epoch seconds
    entry        its JSON, with the hash in place of the selector's value
    lifted       instead of ``entry``: when it was withdrawn, in epoch milliseconds
    selector     the plain selector; this field is not copied to the change log

In the JSON, ``before`` is the *cutoff*: the cancellation covers what was accepted before that time.
"""

import json
import re
from datetime import datetime
from functools import lru_cache
from hashlib import blake2b
from typing import Final

from notify.core.directory.changes import CANCELLATIONS
from notify.core.lifecycle.guard_retention import CANCELLATIONS_KEPT
from notify.stores.directory.changes import CHANGE_FUNCTIONS
from notify.stores.directory.expiring_subjects import EXPIRING_SUBJECT_FUNCTIONS
from notify.stores.redis.connection import Script


def cancelled_key(prefix: str) -> str:
    return f"{prefix}:cancelled"


def cancellation_subject(selector: str) -> str:
    """Returns the key of a selector's subject, without the prefix. The selector may be hashed."""
    return CANCELLATIONS + (selector.partition("#")[2] if is_hashed(selector) else _hash(selector))


@lru_cache(maxsize=1024)  # Workers hash the same few selectors before every send.
def hashed_selector(selector: str) -> str:
    """Returns a selector's kind and hash, such as "label #9f86…"."""
    return f"{selector.partition(' ')[0]} #{_hash(selector)}"


def is_hashed(selector: str) -> bool:
    return re.fullmatch(r"\w+ #[0-9a-f]{32}", selector) is not None


def script_arguments(selector: str, stored: str) -> tuple[str, str, str, str, str, int]:
    """Returns the first arguments of the scripts below. ``stored`` is the cancellation's JSON.

    They are the subject, the selector, the hashed selector, the JSON, the JSON with a hashed value
    (``entry``), and ``kept_until`` in epoch seconds.
    """
    values, hashed = json.loads(stored), hashed_selector(selector)
    before = int(datetime.fromisoformat(values["before"]).timestamp())
    # Release 0.2 did not store ``kept_until``.
    until = int(values.get("kept_until") or before + CANCELLATIONS_KEPT)
    entry = json.dumps(values | {"value": hashed.partition(" ")[2]}, sort_keys=True)
    return cancellation_subject(selector), selector, hashed, stored, entry, until


def _hash(selector: str) -> str:
    return blake2b(selector.encode(errors="replace"), digest_size=16).hexdigest()


# Lua functions. ``put_in_force`` writes a cancellation into the hash that workers read, and makes
# the hash last at least as long as that cancellation.
#
# ``apply_cancellation`` makes that hash agree with a restored subject, whose fields are ``fact``.
# It first removes the cancellation that the subject had before the restore. The exception is a
# cancellation with another cutoff, which a process of release 0.4 or earlier has stored without
# updating the subject. It then puts the restored cancellation in force, unless it was lifted or has
# expired. It uses the plain selector if that is still known, and otherwise the hashed one.
CANCELLATION_FUNCTIONS: Final = f"""
local CANCELLATIONS = '{CANCELLATIONS}'
local function put_in_force(cancelled, selector, json, kept_until)
  local now = tonumber(redis.call('TIME')[1])
  local last = math.max(tonumber(kept_until), now + redis.call('TTL', cancelled))
  redis.call('HSET', cancelled, selector, json)
  redis.call('EXPIREAT', cancelled, last)
end
-- `former` has the fields that the subject had before it was restored.
local function apply_cancellation(prefix, hash, fact, former)
  local key, cancelled = prefix .. CANCELLATIONS .. hash, prefix .. 'cancelled'
  local entry, kept_until = fact.entry, fact.kept_until
  local selector = former.selector
  if former.entry then
    local old = cjson.decode(former.entry)
    local field = selector or old.kind .. ' ' .. old.value
    local stored = redis.call('HGET', cancelled, field)
    if stored and cjson.decode(stored).before ~= old.before then
      selector = nil -- 0.4 or earlier has replaced it without logging that.
    else
      redis.call('HDEL', cancelled, field)
    end
  end
  if entry and tonumber(kept_until) > tonumber(redis.call('TIME')[1]) then
    local values = cjson.decode(entry)
    if selector then
      values.value = string.sub(selector, #values.kind + 2)
      redis.call('HSET', key, 'selector', selector)
    end
    put_in_force(cancelled, values.kind .. ' ' .. values.value, cjson.encode(values), kept_until)
  end
end
"""

# The start of the scripts below. Its function ``store`` writes a cancellation to both keys.
# ``log_fact`` replaces a subject's fields, and appends that change to the change log.
# KEYS: the hash that workers read, and the change log.
# ARGV: the result of ``script_arguments``, and the change's author.
PRELUDE: Final = (
    CHANGE_FUNCTIONS
    + EXPIRING_SUBJECT_FUNCTIONS
    + CANCELLATION_FUNCTIONS
    + """
local cancelled, log = KEYS[1], KEYS[2]
local subject, selector, hashed, json, entry, kept_until, by = unpack(ARGV)
local key = string.sub(cancelled, 1, -#'cancelled' - 1) .. subject
local time = redis.call('TIME')
local now = tonumber(time[1])
local function store()
  log_fact(log, key, 'cancelled', by, {entry = entry, kept_until = kept_until})
  redis.call('HSET', key, 'selector', selector)
  put_in_force(cancelled, selector, json, kept_until)
  redis.call('HDEL', cancelled, hashed)
end
"""
)

# Stores a cancellation, unless another process has changed it since the caller read it.
# Further ARGV: the JSON that the caller expects under the selector, and under the hashed selector.
# If either differs, it stores nothing, and returns Redis's time in microseconds and the two actual
# values, so that the caller can try again.
CANCEL: Final = Script(
    PRELUDE
    + """
local own, restored = unpack(redis.call('HMGET', cancelled, selector, hashed))
if (own or '') ~= ARGV[8] or (restored or '') ~= ARGV[9] then
  return {string.format('%.0f', now * 1000000 + time[2]), own or '', restored or ''}
end
store()
-- Applications may cancel thousands, so only a random sample is checked for expiry.
local stored = redis.call('HRANDFIELD', cancelled, 20, 'WITHVALUES')
for i = 1, #stored, 2 do
  local expired = (cjson.decode(stored[i + 1]).kept_until or now) < now
  if expired and stored[i] ~= selector then redis.call('HDEL', cancelled, stored[i]) end
end
"""
)

# Withdraws a cancellation.
# Further ARGV: 1 to withdraw only a part of it. The JSON in ARGV is then the part that remains.
LIFT: Final = Script(
    PRELUDE
    + """
local lifted = string.format('%.0f', now * 1000 + math.floor(time[2] / 1000))
log_fact(log, key, 'lifted', by, {lifted = lifted, kept_until = kept_until})
redis.call('HDEL', cancelled, selector, hashed)
if ARGV[8] == '1' then store() end
return 1
"""
)

# Removes a selector's value from Redis, for an erasure of personal data. The cancellation moves to
# its hashed selector, as in a restore. If the hashed selector already has a cancellation with a
# later cutoff, that one stays. Returns 0 if the cancellation has changed since the caller read it,
# or else 1.
CONCEAL: Final = Script(
    PRELUDE
    + """
if redis.call('HGET', cancelled, selector) ~= json then return 0 end
-- If 0.4 or earlier has stored it, it may lack its subject, or a later one may be restored.
local restored = redis.call('HGET', cancelled, hashed)
if not restored or cjson.decode(restored).before <= cjson.decode(json).before then
  local logged = redis.call('HGET', key, 'entry')
  if not logged or cjson.decode(logged).before ~= cjson.decode(json).before then
    log_fact(log, key, 'cancelled', by, {entry = entry, kept_until = kept_until})
  end
  redis.call('HSET', cancelled, hashed, entry)
end
redis.call('HDEL', cancelled, selector)
redis.call('HDEL', key, 'selector')
return 1
"""
)
