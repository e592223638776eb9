"""Stores webhook endpoints in Redis: the URLs at which tenants receive an application's events.

A tenant is one of the application's customers. ``PREFIX:endpoints:TENANT`` is a hash from each of
its endpoints' ids to the endpoint as JSON. The hash is written through the change log
(the module ``changes``), so that it can be restored from SQL, and is deleted with its tenant.

An endpoint is disabled while its address is on the suppression list, the list of recipients that
must not be sent to.
"""

import json
from collections.abc import Sequence
from dataclasses import asdict
from datetime import datetime
from functools import lru_cache, partial
from typing import Any, Final, NamedTuple

from notify.core.directory.changes import ENDPOINTS, SUPPRESSIONS, TENANTS
from notify.core.directory.endpoints import MAX_ENDPOINTS, StoredEndpoint
from notify.core.storage.stored_values import from_known_fields
from notify.errors import LedgerUnavailable
from notify.stores.directory.changes import CHANGE_FUNCTIONS, log_key, state_key
from notify.stores.redis.commands import Command, GroupScript, Script
from notify.stores.redis.connection import Replication, SharedRedis

_OPTIONAL: Final = ("success_codes", "url_changed_at")

# Writes or deletes an endpoint, unless it has changed since the caller read it. Returns a result of
# ``EndpointStore.write``, or "restoring" while Redis waits for lost data to be restored.
# KEYS: the change log, the restore state, the tenant, and its endpoints.
# ARGV: the change's author, the endpoint's id, the encrypted credentials (``sealed``) that the
# caller has read ("" for a new endpoint), and the new endpoint as JSON ("" to delete it).
_WRITE: Final = Script(
    CHANGE_FUNCTIONS
    + f"""
local log, state, tenant, key = unpack(KEYS)
local by, id, seen, new = unpack(ARGV)
if redis.call('HEXISTS', state, 'lost') == 1 then return 'restoring' end
if redis.call('HEXISTS', tenant, 'settings') == 0 then return 'no tenant' end
local stored = redis.call('HGET', key, id)
if (stored and cjson.decode(stored).sealed or '') ~= seen then return 'changed' end
if not stored and redis.call('HLEN', key) >= {MAX_ENDPOINTS} then return 'full' end
if new == '' then
  change(log, key, 'endpoint deleted', by, {{}}, {{id}})
else
  change(log, key, 'endpoint set', by, {{[id] = new}})
end
return 'ok'
"""
)

# Reads an endpoint and the reason why its URL is suppressed. Several such reads are batched into
# one execution. Each read has the hash of the tenant's endpoints as its key, and the endpoint's id
# as its argument. ARGV[1] is the key prefix of webhook suppressions.
_TARGET: Final = GroupScript("""
return for_each_member(function(k, id)
  local stored = redis.call('HGET', KEYS[k + 1], id)
  if not stored then return {} end
  return {stored, redis.call('HGET', ARGV[1] .. cjson.decode(stored).url_key, 'reason')}
end)
""")


class EndpointTarget(NamedTuple):
    """An endpoint, and the reason for which its URL is on the suppression list, if it is."""

    endpoint: StoredEndpoint
    url_suppressed: str | None


class EndpointStore:
    """Stores tenants' webhook endpoints in Redis.

    Thread-safe. Methods raise ``LedgerUnavailable``. ``by`` is the author of a change.
    """

    def __init__(self, redis: SharedRedis, *, prefix: str, replicas: int | None = None) -> None:
        self._redis = redis
        self._replication = Replication(redis, replicas)
        self._prefix = prefix

    def get(self, tenant: str, id: str) -> StoredEndpoint | None:
        command = self.target_command(tenant, id)
        self._redis.execute(command)
        return command.reply.endpoint if command.reply else None

    def target_command(self, tenant: str, id: str) -> Command[EndpointTarget | None]:
        """Returns a command that reads an endpoint, and whether its URL is suppressed.

        A worker adds it to the Redis round trip that it makes before each send. The reply is None
        if the endpoint does not exist.
        """

        def parse(reply: Sequence[Any]) -> EndpointTarget | None:
            return EndpointTarget(_read(tenant, reply[0]), reply[1]) if reply else None

        shared = (f"{self._prefix}:{SUPPRESSIONS}webhook:",)
        return _TARGET.command([self._key(tenant)], [id], parse, shared_args=shared, read_only=True)

    def of_tenant(self, tenant: str) -> list[StoredEndpoint]:
        """Returns a tenant's endpoints in the order of their ids."""
        command = self.of_tenant_command(tenant)
        self._redis.execute(command)
        return command.reply

    def of_tenant_command(self, tenant: str) -> Command[list[StoredEndpoint]]:
        def parse(texts: Sequence[str]) -> list[StoredEndpoint]:
            return sorted(map(partial(_read, tenant), texts), key=lambda each: each.id)

        return Command("HVALS", self._key(tenant), parse=parse, read_only=True)

    def write(self, seen: StoredEndpoint | None, new: StoredEndpoint | None, *, by: str) -> str:
        """Creates, replaces or deletes an endpoint, unless the stored one differs from ``seen``.

        ``seen`` is None for a creation, and ``new`` is None for a deletion. A concurrent change is
        detected by comparing the encrypted credentials, so the caller must encrypt them anew for
        each write. Returns "ok", "changed", "no tenant", or "full" if the tenant has too many
        endpoints.
        """
        named = new or seen
        assert named is not None
        prefix, text = self._prefix, ""
        if new:
            values = asdict(new) | {"created_at": new.created_at.isoformat()}
            unused = {"tenant", *(name for name in _OPTIONAL if not values[name])}
            text = json.dumps({name: v for name, v in values.items() if name not in unused})
        keys = log_key(prefix), state_key(prefix), f"{prefix}:{TENANTS}{named.tenant}"
        written: Command[str] = _WRITE.command(
            (*keys, self._key(named.tenant)), (by, named.id, seen.sealed if seen else "", text)
        )
        self._replication.confirm(prefix, written)
        if written.reply == "restoring":
            raise LedgerUnavailable("Redis has lost endpoints, and is not restored yet")
        return written.reply

    def _key(self, tenant: str) -> str:
        return f"{self._prefix}:{ENDPOINTS}{tenant}"


@lru_cache(2000)
def _read(tenant: str, text: str) -> StoredEndpoint:
    values = json.loads(text) | {"tenant": tenant}
    values["created_at"] = datetime.fromisoformat(values["created_at"])
    values["events"] = tuple(values["events"])
    values["success_codes"] = tuple(values.get("success_codes", ()))
    return from_known_fields(StoredEndpoint, values)
