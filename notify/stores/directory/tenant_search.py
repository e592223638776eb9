"""The index that finds a tenant by the start of its name, or by the URL of an endpoint.

    PREFIX:tenant-search            a sorted set of "TERM<tab>ID", read by prefix; the member
                                    "filled" says that a sweep has reached its end
    PREFIX:tenant-search:current    a hash from a tenant's id to its members, as JSON

The archiver maintains it from the change log, so it covers what any release writes. Of a URL it has
only the start of the hash that the endpoint already has. A search checks each candidate.
"""

import unicodedata
from collections.abc import Collection, Iterator
from typing import Any, Final

from notify.core.directory.changes import ENDPOINTS, TENANTS
from notify.core.directory.tenant import Tenant
from notify.formats.recipients import hash_recipient
from notify.stores.directory.endpoints import EndpointStore
from notify.stores.directory.tenants import TenantStore
from notify.stores.redis.connection import Command, Script, SharedRedis, translated

_PAGE: Final = 100
_FILLED: Final = "filled"
_HASH_DIGITS: Final = 8

# KEYS: the two of the index, the tenant and its endpoints. ARGV: the id, the name that was read,
# and its term. If the name has changed since, the log has another change for it.
_REPAIR: Final = Script(f"""
local index, current, tenant, endpoints = unpack(KEYS)
local id, name, term = unpack(ARGV)
if (cjson.decode(redis.call('HGET', tenant, 'settings') or '{{}}').name or '') ~= name then
  return
end
local old, new = cjson.decode(redis.call('HGET', current, id) or '[]'), {{}}
-- Beginning with a deletion lets the script run at maxmemory, so it cannot hold up the log.
redis.call('HDEL', current, id)
for _, member in ipairs(old) do redis.call('ZREM', index, member) end
local function add(text)
  new[#new + 1] = text .. '\\t' .. id
  redis.call('ZADD', index, 0, new[#new])
end
if name ~= '' then add(term) end
for _, stored in ipairs(redis.call('HVALS', endpoints)) do
  add('url ' .. string.sub(cjson.decode(stored).url_key, 1, {_HASH_DIGITS}))
end
if #new > 0 then redis.call('HSET', current, id, cjson.encode(new)) end
""")


class TenantSearch:
    """Finds tenants by name or by an endpoint's URL.

    Thread-safe. Methods raise ``LedgerUnavailable``.
    """

    def __init__(self, redis: SharedRedis, *, prefix: str) -> None:
        self._redis = redis
        self._client: Any = redis.client
        self._prefix = prefix
        self._key, self._current = f"{prefix}:tenant-search", f"{prefix}:tenant-search:current"
        self._tenants = TenantStore(redis, prefix=prefix)
        self._endpoints = EndpointStore(redis, prefix=prefix)

    def named(self, start: str, limit: int) -> list[Tenant]:
        """Returns the tenants whose names begin like this, in any case."""
        term = _name_term(start)
        found = self._candidates(term, limit)
        return [each for each in found if each.name and _name_term(each.name).startswith(term)]

    def at_url(self, url: str, limit: int) -> list[tuple[Tenant, list[str]]]:
        """Returns the tenants that have endpoints with this URL, and the ids of those."""
        key = hash_recipient("webhook", url)
        tenants = self._candidates(f"url {key[:_HASH_DIGITS]}", limit)
        reads = [self._endpoints.of_tenant_command(each.id) for each in tenants]
        if reads:
            self._redis.execute(*reads)
        ids = ([each.id for each in read.reply if each.url_key == key] for read in reads)
        return [(tenant, own) for tenant, own in zip(tenants, ids, strict=True) if own]

    def repair(self, ids: Collection[str]) -> None:
        """Makes the index agree with what is stored about these tenants."""
        writes: list[Command[None]] = []
        for tenant in self._tenants.get_many(ids):
            own = (f"{self._prefix}:{family}{tenant.id}" for family in (TENANTS, ENDPOINTS))
            keys, name = (self._key, self._current, *own), tenant.name or ""
            writes.append(_REPAIR.command(keys, (tenant.id, name, _name_term(name))))
        if writes:
            self._redis.execute(*writes)

    def sweep(self) -> Iterator[None]:
        """Repairs what is indexed and what is stored, and yields after each page."""
        client, stored = self._client, f"{self._prefix}:tenants"
        for scan, key in (client.hscan, self._current), (client.zscan, stored):
            cursor = None
            while cursor != 0:
                with translated(client):
                    cursor, page = scan(key, cursor or 0, count=_PAGE)
                self.repair(dict(page))
                yield
        self._redis.execute(Command[int]("ZADD", self._key, 0, _FILLED))

    def _candidates(self, term: str, limit: int) -> list[Tenant]:
        """Returns the stored tenants whose index entries begin with ``term``.

        If no archiver has filled the index yet, the first search among any tenants does.
        """
        start = f"[{term}".encode(errors="replace")
        with translated(self._client):
            if self._client.zscore(self._key, _FILLED) is None:
                if not self._tenants.page(None, 1)[0]:
                    return []
                for _ in self.sweep():
                    pass
            members = self._client.zrangebylex(self._key, start, start + b"\xff", 0, limit)
        found = self._tenants.get_many(each.rpartition("\t")[2] for each in members)
        return [each for each in found if each.stored]


def _name_term(name: str) -> str:
    return f"name {' '.join(unicodedata.normalize('NFKC', name).casefold().split())}"
