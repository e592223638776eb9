"""How cancellations are stored in Redis, as one of the ``expiring_subjects``.

    cancelled          what claims read: the JSON of each cancellation, by its selector
    cancellation:HASH  the subject of the change log; HASH is that of the selector

A subject has ``kept_until``, and either ``entry`` or the time at which it was ``lifted``, in
milliseconds. ``entry`` is the JSON with the hash in place of the value, which may name a person.
The field ``selector`` stays in Redis. Once that is lost or erased, a cancellation is kept under its
hashed selector, so readers ask for both forms.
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
    return CANCELLATIONS + (selector.partition("#")[2] if is_hashed(selector) else _hash(selector))


@lru_cache(maxsize=1024)  # Each claim needs those of its application, template and labels.
def hashed_selector(selector: str) -> str:
    """Returns a selector's kind and hash, such as "label #9f86…"."""
    return f"{selector.partition(' ')[0]} #{_hash(selector)}"


def is_hashed(selector: str) -> bool:
    return re.fullmatch(r"\w+ #[0-9a-f]{32}", selector) is not None


def script_arguments(selector: str, stored: str) -> tuple[str, str, str, str, str, int]:
    """The first arguments of the scripts below, for a cancellation's JSON."""
    values, hashed = json.loads(stored), hashed_selector(selector)
    before = int(datetime.fromisoformat(values["before"]).timestamp())
    until = int(values.get("kept_until") or before + CANCELLATIONS_KEPT)  # 0.2 had none
    entry = json.dumps(values | {"value": hashed.partition(" ")[2]}, sort_keys=True)
    return cancellation_subject(selector), selector, hashed, stored, entry, until


def _hash(selector: str) -> str:
    return blake2b(selector.encode(errors="replace"), digest_size=16).hexdigest()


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

# KEYS: the cancellations and the change log. ARGV: ``script_arguments``, and the author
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

# Further arguments: the entries that the caller expects under the selector and under its hash. If
# Redis has others, nothing is stored, and it returns its time in microseconds and those two.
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

# A further argument: 1 if the JSON is a part that stays in force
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

# Moves a cancellation to its hashed selector, as a restore does. Returns 0 if it has changed since
# it was read.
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
