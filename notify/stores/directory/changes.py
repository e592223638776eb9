"""The change log: a Redis stream of all writes to people, tenants, suppressions and similar data.

The archiver process copies the log to the archive (the SQL database), which keeps the history and
can restore Redis after a loss. A *subject* is one logged Redis hash, such as one person. The Lua
script that writes a subject also appends the change to the stream, so neither happens without the
other, and a write does not depend on the archive. The stream has no length limit: an entry stays
until the archiver has committed it (see ``stores.losses.sync``).

An entry's fields are ``s`` (subject), ``a`` (action), ``b`` (author), ``m`` (mode), ``v`` (the
fields written, as JSON) and ``n`` (the names of the fields deleted or kept, as JSON).
The mode is "change", "replace" or "forget" for the Lua functions of those names below; the module
``core.directory.changes`` defines all modes. "consent" in the keys is only a stored name: the log
covers all of this data.
"""

import json
from collections.abc import Iterator, Mapping
from typing import Any, Final

from notify.core.directory.changes import Change, ChangeMode
from notify.core.time.times import instant_from_ms
from notify.stores.redis.connection import SharedRedis, translated

_PAGE: Final = 1000


def log_key(prefix: str) -> str:
    """Returns the key of the change log's stream."""
    return f"{prefix}:consent:log"


def state_key(prefix: str) -> str:
    """Returns the key of the hash that tracks losses of data in Redis, and their restores.

    Its field ``lost`` is set from when a loss is noticed until the restore; see the module
    ``loss_watch``.
    """
    return f"{prefix}:consent"


CHANGE_FUNCTIONS: Final = """
local function log_change(log, key, action, by, mode, set, names)
  local subject = string.sub(key, #log - #'consent:log' + 1)
  local texts = {}
  for name, value in pairs(set or {}) do texts[name] = tostring(value) end
  redis.call('XADD', log, '*', 's', subject, 'a', action, 'b', by, 'm', mode,
    'v', cjson.encode(texts), 'n', cjson.encode(names or {}))
end
local function read_hash(key)
  local flat, fields = redis.call('HGETALL', key), {}
  for n = 1, #flat, 2 do fields[flat[n]] = flat[n + 1] end
  return fields
end
local function write_fields(key, set)
  for name, value in pairs(set) do redis.call('HSET', key, name, tostring(value)) end
end
-- Deletes the fields in `unset`, and writes those in `set`. Returns whether the hash has changed.
local function change(log, key, action, by, set, unset)
  set, unset = set or {}, unset or {}
  local changed = false
  for _, name in ipairs(unset) do
    if set[name] == nil and redis.call('HDEL', key, name) == 1 then changed = true end
  end
  for name, value in pairs(set) do
    if redis.call('HGET', key, name) ~= tostring(value) then
      redis.call('HSET', key, name, tostring(value))
      changed = true
    end
  end
  -- During a restore, a field that is to be deleted may exist only in the archive.
  local state = string.sub(log, 1, -#':log' - 1)
  if changed or #unset > 0 and redis.call('HEXISTS', state, 'lost') == 1 then
    log_change(log, key, action, by, 'change', set, unset)
  end
  return changed
end
-- Makes `set` the whole hash.
local function replace(log, key, action, by, set)
  redis.call('DEL', key)
  write_fields(key, set or {})
  log_change(log, key, action, by, 'replace', set)
end
local function keep_only(key, keep)
  for _, name in ipairs(redis.call('HKEYS', key)) do
    local kept = false
    for _, start in ipairs(keep) do kept = kept or string.sub(name, 1, #start) == start end
    if not kept then redis.call('HDEL', key, name) end
  end
end
-- Keeps only the fields that start with a text in `keep`, and writes those in `set`. The archive
-- deletes the subject's earlier changes.
local function forget(log, key, by, set, keep)
  keep_only(key, keep or {})
  write_fields(key, set or {})
  log_change(log, key, 'erased', by, 'forget', set, keep)
end
"""
"""Lua functions for every script that writes a subject.

``change``, ``replace`` and ``forget`` each write the hash ``key`` and log that write. ``log`` is
the key from ``log_key``, ``action`` names the change in the history, and ``by`` is its author.
"""


class ChangeLog:
    """Reads the changes that the archiver has not yet removed from the log. Thread-safe.

    Methods raise ``LedgerUnavailable``.
    """

    def __init__(self, redis: SharedRedis, *, prefix: str) -> None:
        self._client: Any = redis.client
        self._key = log_key(prefix)

    def __len__(self) -> int:
        with translated(self._client):
            return int(self._client.xlen(self._key))

    def __iter__(self) -> Iterator[Change]:
        """Yields the changes that are in the stream, oldest first."""
        after = "0"
        while True:
            with translated(self._client):
                entries = self._client.xrange(self._key, f"({after}", count=_PAGE)
            yield from (read_change(id, fields) for id, fields in entries)
            if len(entries) < _PAGE:
                return
            after = entries[-1][0]


def read_change(entry: str, fields: Mapping[str, str]) -> Change:
    """Parses the stream entry that has the id ``entry`` and these fields."""
    mode, names = ChangeMode(fields["m"]), tuple(json.loads(fields["n"]))
    return Change(
        subject=fields["s"],
        entry=entry,
        at=instant_from_ms(entry.partition("-")[0]),
        action=fields["a"],
        by=fields["b"],
        mode=mode,
        set=dict(json.loads(fields["v"])),
        unset=names if mode is ChangeMode.CHANGE else (),
        keep=names if mode is ChangeMode.FORGET else (),
    )
