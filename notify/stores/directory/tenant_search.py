"""An index in Redis that finds a tenant by the start of its name, or by a webhook endpoint's URL.

A tenant is a customer on whose behalf an application sends. The index lets an operator search for
one without reading all of them. A TERM is "name " and the normalized name, or "url " and the first
digits of a URL's hash. The index never has the URL itself.

    PREFIX:tenant-search            a sorted set of "TERM<tab>ID", searched by prefix; the member
                                    "filled" says that a full ``sweep`` has been completed
    PREFIX:tenant-search:current    a hash from a tenant's id to its members of that set, as JSON

The archiver, a background process, updates the index from the log of changes to tenants, so the
index covers what any release of Notify writes. It may lag behind, so a search checks each candidate
against the stored tenant.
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

# Replaces one tenant's entries in the index. It does nothing if the name has changed since the
# caller read it, because that change is in the log and leads to another repair.
# KEYS: the index's two keys, the tenant, and its endpoints.
# ARGV: the tenant's id, the name that the caller has read, and that name's term.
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
        """Returns up to ``limit`` tenants whose names begin with ``start``, ignoring case."""
        term = _name_term(start)
        found = self._candidates(term, limit)
        return [each for each in found if each.name and _name_term(each.name).startswith(term)]

    def at_url(self, url: str, limit: int) -> list[tuple[Tenant, list[str]]]:
        """Returns each tenant that has endpoints with this URL, with the ids of those endpoints."""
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
        """Repairs the entries of every indexed or stored tenant, and yields after each page."""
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

        If the index has never been filled and any tenant exists, this call fills it first.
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
