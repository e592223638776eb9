"""An index in Redis that finds the stored people who have an address, such as a phone number.

People are stored under the hash of their id, so without the index such a search would have to read
all of them. ADDRESS and PERSON below are the hashes of an address and of a person's id.

    PREFIX:addresses            a sorted set of "ADDRESS:PERSON", searched by prefix; the member
                                "filled" says that a full ``sweep`` has been completed
    PREFIX:addresses:current    a hash from "PERSON:CHANNEL" to the ADDRESS that is indexed

The Lua scripts that write a person also update the index. Release 0.3 and earlier did not, so the
archiver (a background process) repairs the index, and ``PersonStore.having`` checks each candidate.
Push devices are not indexed, because each device's own key names its owner.
"""

import json
from collections.abc import Collection, Iterator, Mapping
from typing import Any, Final

from notify.core.channels import ADDRESS_CHANNELS
from notify.core.directory.changes import DEVICES, PEOPLE
from notify.formats.recipients import hash_recipient
from notify.stores.redis.connection import Command, Script, SharedRedis, translated

_PAGE: Final = 1000
_FILLED: Final = "filled"

# A Lua function that replaces a person's index entry for one channel.
INDEX_FUNCTIONS: Final = """
-- `address` is a hash, or empty if the person has no address on the channel.
local function index_address(prefix, person, channel, address)
  local index, field = prefix .. ':addresses', person .. ':' .. channel
  local current = index .. ':current'
  local old = redis.call('HGET', current, field)
  if old and old ~= address then
    redis.call('ZREM', index, old .. ':' .. person)
    redis.call('HDEL', current, field)
  end
  if address ~= '' then
    redis.call('ZADD', index, 0, address .. ':' .. person)
    if old ~= address then redis.call('HSET', current, field, address) end
  end
end
"""

# Indexes the given addresses. It skips an address that has changed since the caller read it,
# because the writer of that change updates the index.
# ARGV: the prefix, and a JSON list of rows: a person's hash, a channel, an address and its hash.
_REPAIR: Final = Script(
    INDEX_FUNCTIONS
    + """
for _, row in ipairs(cjson.decode(ARGV[2])) do
  local person, channel, address, hashed = unpack(row)
  if (redis.call('HGET', ARGV[1] .. ':person:' .. person, channel) or '') == address then
    index_address(ARGV[1], person, channel, hashed)
  end
end
"""
)


def address_hashes(fields: Mapping[str, str]) -> dict[str, str]:
    """Returns the hash of each address among a person's fields, or "" for one that is empty."""
    return {
        channel: fields[channel] and hash_recipient(channel, fields[channel])
        for channel in ADDRESS_CHANNELS
        if channel in fields
    }


class AddressIndex:
    """The index from an address to the people who have it.

    Thread-safe. Methods raise ``LedgerUnavailable``.
    """

    def __init__(self, redis: SharedRedis, *, prefix: str) -> None:
        self._redis = redis
        self._prefix = prefix
        self._key = f"{prefix}:addresses"

    def candidates(self, channel: str, key: str) -> Iterator[list[str]]:
        """Yields, in pages, the hashes of the people who may have the address with hash ``key``.

        If the index has never been filled, this call fills it first.
        """
        client: Any = self._redis.client
        with translated(client):
            if channel == "push":
                owner = client.hget(f"{self._prefix}:{DEVICES}{key}", "owner")
                yield [owner] if owner else []
                return
            if client.zscore(self._key, _FILLED) is None:
                self.repair_all()
            after = f"{key}:"
            while page := client.zrangebylex(self._key, f"({after}", f"({key};", 0, 100):
                yield [each.partition(":")[2] for each in page]
                after = page[-1]

    def repair(self, people: Collection[str]) -> None:
        """Makes the index agree with what is stored about the people with these hashes."""
        keys = [*people]
        for start in range(0, len(keys), _PAGE):
            reads: dict[str, Command[list[str | None]]] = {
                key: Command(
                    "HMGET", f"{self._prefix}:{PEOPLE}{key}", *ADDRESS_CHANNELS, read_only=True
                )
                for key in keys[start : start + _PAGE]
            }
            self._redis.execute(*reads.values())
            rows = [
                (key, channel, address or "", hash_recipient(channel, address) if address else "")
                for key, read in reads.items()
                for channel, address in zip(ADDRESS_CHANNELS, read.reply, strict=True)
            ]
            self._redis.run(_REPAIR, (), (self._prefix, json.dumps(rows)))

    def sweep(self) -> Iterator[None]:
        """Repairs the whole index, and yields after each page. It scans the whole database."""
        client: Any = self._redis.client
        start, cursor = f"{self._prefix}:{PEOPLE}", None
        while cursor != 0:
            with translated(client):
                cursor, names = client.scan(cursor or 0, start + "?" * 32, _PAGE, _type="hash")
            self.repair([name.removeprefix(start) for name in names])
            yield
        self._redis.execute(Command[int]("ZADD", self._key, 0, _FILLED))

    def repair_all(self) -> None:
        """Repairs the whole index in one call, by running ``sweep`` to its end."""
        for _ in self.sweep():
            pass
