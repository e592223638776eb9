"""Stores the wording with which a tenant replaces the named texts of a template.

A tenant is a customer on whose behalf an application sends. ``PREFIX:wording:TENANT`` is a Redis
hash from a template's name to JSON, which has the tenant's texts by language and then by name. It
is written through the change log (the module ``changes``), and can be restored from SQL.

The wording is kept apart from the tenant's own hash, because that hash is read whole for every
message of the tenant.
"""

import json
from collections.abc import Mapping
from typing import Final

from notify.core.directory.changes import TENANTS, WORDING
from notify.core.directory.tenant import Wording, unknown_tenant_text
from notify.errors import LedgerUnavailable, NotFound
from notify.stores.directory.changes import CHANGE_FUNCTIONS, log_key
from notify.stores.redis.commands import Command, Script
from notify.stores.redis.connection import Replication, SharedRedis

# Replaces one language's texts for a template. Returns "ok", "no tenant", or "restoring" while
# Redis waits for lost data to be restored. The field ``lost`` shows that wait; its hash has the
# log's key without ":log".
# KEYS: the change log, the tenant, and its wording.
# ARGV: the change's author, the template, the language, and the texts as JSON, or "" to delete
# them.
_WRITE: Final = Script(
    CHANGE_FUNCTIONS
    + """
local log, tenant, key = unpack(KEYS)
local by, template, language, texts = unpack(ARGV)
-- The other languages may exist only in the archive, and would be replaced there.
if redis.call('HEXISTS', string.sub(log, 1, -#':log' - 1), 'lost') == 1 then return 'restoring' end
if redis.call('HEXISTS', tenant, 'settings') == 0 then return 'no tenant' end
local languages = cjson.decode(redis.call('HGET', key, template) or '{}')
languages[language] = texts ~= '' and cjson.decode(texts) or nil
if next(languages) then
  change(log, key, 'texts set', by, {[template] = cjson.encode(languages)})
else
  change(log, key, 'texts deleted', by, {}, {template})
end
return 'ok'
"""
)


class WordingStore:
    """Reads and writes tenants' wording in Redis.

    Thread-safe. Methods raise ``LedgerUnavailable`` if Redis fails.
    """

    def __init__(self, redis: SharedRedis, *, prefix: str, replicas: int | None = None) -> None:
        self._redis = redis
        self._replication = Replication(redis, replicas)
        self._prefix = prefix

    def get(self, tenant: str, template: str) -> Wording:
        """Returns a tenant's texts for a template by language and name. It may have none."""
        self._redis.execute(command := self.get_command(tenant, template))
        return command.reply

    def get_command(self, tenant: str, template: str) -> Command[Wording]:
        """Like ``get``, as a command that can share a round trip."""
        key = f"{self._prefix}:{WORDING}{tenant}"
        return Command("HGET", key, template, parse=_read, read_only=True)

    def put(
        self, tenant: str, template: str, language: str, texts: Mapping[str, str], *, by: str
    ) -> None:
        """Replaces a template's texts in one language. Empty ``texts`` delete that language.

        ``by`` is the change's author. Raises ``NotFound`` if the tenant does not exist.
        """
        own = f"{self._prefix}:{TENANTS}{tenant}", f"{self._prefix}:{WORDING}{tenant}"
        arguments = by, template, language, json.dumps(dict(texts)) if texts else ""
        written = _WRITE.command((log_key(self._prefix), *own), arguments, str)
        self._replication.confirm(self._prefix, written)
        if written.reply == "restoring":
            raise LedgerUnavailable("Redis has lost tenants, and is not restored yet")
        if written.reply == "no tenant":
            raise NotFound(unknown_tenant_text(tenant))


def _read(stored: str | None) -> Wording:
    wording: Wording = json.loads(stored) if stored else {}
    return wording
