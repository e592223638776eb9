"""Converts the cancellations and digests' items that 0.4 or earlier has stored.

Until then, a loss of Redis would lose those cancellations, and no run would get its result. So the
archiver also runs these steps, in case ``notify prepare`` was skipped.
"""

from contextlib import suppress
from itertools import filterfalse
from typing import Any, Final

from notify.stores import Stores
from notify.stores.archive.database import Database
from notify.stores.archive.records.digest_items import link_items, select_unlinked
from notify.stores.archive.records.writing import lock_records
from notify.stores.directory.cancellations import (
    PRELUDE,
    cancelled_key,
    is_hashed,
    script_arguments,
)
from notify.stores.directory.changes import log_key
from notify.stores.redis.connection import Command, Script, translated

_PAGE: Final = 1000

_LOG_CANCELLATION: Final = Script(
    PRELUDE
    + """
if redis.call('HGET', cancelled, selector) ~= json then return end
local logged, own = unpack(redis.call('HMGET', key, 'entry', 'selector'))
if logged then
  -- The times are in UTC. A subject without a selector was restored, and may be the later one.
  local logged_time, time = cjson.decode(logged).before, cjson.decode(json).before
  if (own and logged_time == time) or (not own and logged_time > time) then return end
end
log_fact(log, key, 'cancelled', by, {entry = entry, kept_until = kept_until})
redis.call('HSET', key, 'selector', selector)
redis.call('HDEL', cancelled, hashed)
"""
)


class StepwiseConversion:
    """Both conversions, in short steps. It may run beside any process, and beside itself."""

    def __init__(self, stores: Stores) -> None:
        self._stores = stores
        self._has_logged = False

    def step(self) -> bool:
        """Returns whether work may remain. Raises ``Unavailable``."""
        if not self._has_logged:
            log_cancellations(self._stores)
            self._has_logged = True
        return link_digest_items(self._stores.database)


def log_cancellations(stores: Stores) -> None:
    """Adds the cancellations that the change log lacks to it, so that they reach the archive."""
    client: Any = stores.redis.client
    prefix = stores.settings.redis.prefix
    cursor, keys = None, (cancelled_key(prefix), log_key(prefix))
    while cursor != 0:
        with translated(client):
            cursor, page = client.hscan(keys[0], cursor or 0, count=_PAGE)
        commands: list[Command[Any]] = []
        for selector in filterfalse(is_hashed, page):
            with suppress(KeyError, TypeError, ValueError):  # A damaged entry cannot be logged.
                arguments = *script_arguments(selector, page[selector]), "notify"
                commands.append(_LOG_CANCELLATION.command(keys, arguments))
        if commands:
            stores.redis.execute(*commands)


def link_digest_items(archive: Database) -> bool:
    """Links a page of items to their digests, and returns whether there were any."""
    with archive.reading() as connection:
        if connection.execute(select_unlinked(1)).first() is None:
            return False
    with archive.writing() as connection:
        lock_records(connection)
        link_items(connection, select_unlinked(_PAGE))
    return True
