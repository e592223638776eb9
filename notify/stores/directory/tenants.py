"""Stores tenants in Redis. A tenant is a customer on whose behalf an application sends.

    PREFIX:tenant:ID   a hash with ``settings`` (JSON) while the tenant exists, ``deleted`` (the
                       time of its latest deletion, in microseconds), and a field for each of the
                       tenant's own accounts at providers, see the module ``accounts``
    PREFIX:tenants     a sorted set of the ids of the existing tenants, for paged lists

The hash is written through the change log (the module ``changes``), which is copied to SQL so that
tenants can be restored after Redis has lost data. The sorted set is derived from the hashes.
"""

import json
from collections.abc import Callable, Iterable, Mapping
from functools import lru_cache, partial
from typing import Any, Final

from notify.core.directory.accounts import MOST_OPEN, StoredAccount
from notify.core.directory.changes import ENDPOINTS, TENANTS, WORDING
from notify.core.directory.tenant import TENANT_FIELDS, Tenant
from notify.core.storage.pages import Page
from notify.core.storage.stored_values import from_known_fields
from notify.stores.directory.changes import CHANGE_FUNCTIONS, log_key
from notify.stores.directory.erasures import read_mark
from notify.stores.redis.commands import Command, Script
from notify.stores.redis.connection import Replication, SharedRedis

ACCOUNT_FIELD: Final = "account:"

# Lua functions that maintain two indexes: the list of tenants, and the index from a sender's number
# to the account that has it. The latter is the hash ``PREFIX:account-numbers``, from
# "CHANNEL:NUMBER" to "TENANT PROVIDER".
TENANT_INDEX_FUNCTIONS: Final = f"""
-- Calls `act` with the index's field and value for each number of a tenant's accounts.
local function each_number(prefix, id, act)
  local key = prefix .. '{TENANTS}' .. id
  for _, name in ipairs(redis.call('HKEYS', key)) do
    local provider = string.match(name, '^{ACCOUNT_FIELD}(.+)$')
    local account = provider and cjson.decode(redis.call('HGET', key, name)) or {{}}
    for _, number in ipairs(account.numbers or {{}}) do
      act(prefix .. 'account-numbers', account.channel .. ':' .. number, id .. ' ' .. provider)
    end
  end
end
local function unindex_numbers(prefix, id)
  each_number(prefix, id, function(index, field, owner)
    if redis.call('HGET', index, field) == owner then redis.call('HDEL', index, field) end
  end)
end
-- Lists a tenant and its numbers if it exists, and else takes it off the list. `prefix` ends with
-- a colon.
local function index_tenant(prefix, id)
  each_number(prefix, id, function(...) redis.call('HSET', ...) end)
  if redis.call('HEXISTS', prefix .. '{TENANTS}' .. id, 'settings') == 1 then
    redis.call('ZADD', prefix .. 'tenants', 0, id)
  else
    redis.call('ZREM', prefix .. 'tenants', id)
  end
end
"""

# Stores or deletes a tenant. Returns 1 if the tenant existed, and 0 if it did not, or if its
# settings were not the expected ones.
# KEYS: the change log, the tenant, its webhook endpoints, its accounts' health and its own texts.
# ARGV: the prefix, the id, the change's author, the new settings ("" to delete the tenant), and
# optionally the settings that the tenant must still have for anything to be written.
# ``change`` writes fields of a hash and logs that. ``forget`` replaces a hash with the given
# fields, if any, and has its history deleted from the archive (the SQL copy). The hash ``state``
# has the field "lost" while Redis waits to be restored from the archive.
_WRITE: Final = Script(
    CHANGE_FUNCTIONS
    + TENANT_INDEX_FUNCTIONS
    + """
local log, key, prefix, id, by, settings, expected = KEYS[1], KEYS[2], unpack(ARGV)
if expected and redis.call('HGET', key, 'settings') ~= expected then return 0 end
local existed = redis.call('HEXISTS', key, 'settings')
local state = string.sub(log, 1, -#':log' - 1)
if settings ~= '' then
  change(log, key, 'set', by, {settings = settings})
-- During a restore, the tenant may exist only in the archive.
elseif existed == 1 or redis.call('HEXISTS', state, 'lost') == 1 then
  local t = redis.call('TIME')
  unindex_numbers(prefix .. ':', id)
  redis.call('DEL', KEYS[4])
  forget(log, key, by, {deleted = string.format('%.0f', t[1] * 1000000 + t[2])})
  forget(log, KEYS[3], by)
  forget(log, KEYS[5], by)
end
index_tenant(prefix .. ':', id)
return existed
"""
)


class TenantStore:
    """Stores tenants in Redis.

    Thread-safe. Methods raise ``LedgerUnavailable``. ``by`` is the author of a change.
    """

    def __init__(self, redis: SharedRedis, *, prefix: str, replicas: int | None = None) -> None:
        self._redis = redis
        self._replication = Replication(redis, replicas)
        self._prefix = prefix

    def get(self, id: str) -> Tenant:
        """Returns the stored tenant, or a tenant without settings if none is stored."""
        command = self.get_command(id)
        self._redis.execute(command)
        return command.reply

    def get_many(self, ids: Iterable[str]) -> list[Tenant]:
        """Like ``get``, in one round trip."""
        if reads := [*map(self.get_command, ids)]:
            self._redis.execute(*reads)
        return [each.reply for each in reads]

    def get_command(self, id: str) -> Command[Tenant]:
        """Like ``get``, as a command that can share a round trip."""
        return Command("HGETALL", self._key(id), parse=partial(_read, id), read_only=True)

    def page(self, after: str | None, limit: int) -> Page[Tenant, str]:
        """Returns up to ``limit`` tenants whose ids sort after ``after``, and the next cursor."""
        start = "-" if after is None else f"({after}"
        ids: Command[list[str]] = Command(
            *("ZRANGEBYLEX", f"{self._prefix}:tenants", start, "+", "LIMIT", 0, limit + 1),
            read_only=True,
        )
        self._redis.execute(ids)
        following = ids.reply[limit - 1] if len(ids.reply) > limit else None
        return Page([each for each in self.get_many(ids.reply[:limit]) if each.stored], following)

    def put(self, tenant: Tenant, *, by: str) -> None:
        self._write(tenant.id, by, _settings_of(tenant))

    def update(self, id: str, change: Callable[[Tenant], Tenant], *, by: str) -> Tenant | None:
        """Replaces a tenant with the result of ``change``, and returns that result.

        Returns None if the tenant is not stored. If another process changes the tenant meanwhile,
        ``change`` is called again.
        """
        while True:
            self._redis.execute(read := Command[dict[str, str]]("HGETALL", self._key(id)))
            if "settings" not in read.reply:
                return None
            changed = change(_read(id, read.reply))
            if self._write(id, by, _settings_of(changed), read.reply["settings"]):
                return changed

    def delete(self, id: str, *, by: str) -> bool:
        """Deletes a tenant with its accounts, endpoints, texts and history.

        Returns whether the tenant existed.
        """
        return self._write(id, by, "")

    def _write(self, id: str, by: str, settings: str, *expected: str) -> bool:
        endpoints, wording = f"{self._prefix}:{ENDPOINTS}{id}", f"{self._prefix}:{WORDING}{id}"
        health = health_key(self._prefix, id)
        keys = log_key(self._prefix), self._key(id), endpoints, health, wording
        written = _WRITE.command(keys, (self._prefix, id, by, settings, *expected), bool)
        self._replication.confirm(self._prefix, written)
        return written.reply

    def _key(self, id: str) -> str:
        return f"{self._prefix}:{TENANTS}{id}"


def health_key(prefix: str, id: str) -> str:
    """Returns the key of the health of a tenant's accounts; see the module ``accounts``."""
    return f"{prefix}:account-health:{id}"


def _settings_of(tenant: Tenant) -> str:
    settings = {name: value for name in TENANT_FIELDS if (value := getattr(tenant, name))}
    return json.dumps(settings, sort_keys=True, ensure_ascii=False)


def _read(id: str, fields: Mapping[str, str]) -> Tenant:
    """Parses a tenant's hash. Ignores settings that only another version of Notify knows."""
    settings: dict[str, Any] = json.loads(fields.get("settings", "{}"))
    accounts = (read_account(*each) for each in fields.items() if each[0].startswith(ACCOUNT_FIELD))
    return Tenant(
        id=id,
        stored="settings" in fields,
        deleted_at=read_mark(fields.get("deleted")),
        accounts={each.provider: each for each in accounts},
        **{name: settings[name] for name in TENANT_FIELDS if name in settings},
    )


# ``MOST_OPEN`` is the most accounts per channel that a worker keeps in memory.
@lru_cache(MOST_OPEN)
def read_account(field: str, text: str) -> StoredAccount:
    """Parses a field of a tenant's hash that begins with ``ACCOUNT_FIELD``."""
    values = json.loads(text) | {"provider": field.removeprefix(ACCOUNT_FIELD)}
    return from_known_fields(StoredAccount, values | {"numbers": tuple(values.get("numbers", ()))})
