"""Digests: the items that wait in Redis to be sent to a person as one message.

Joining and closing are one script each, so an item is either in a digest before it closes, or opens
the next one. Both report how old their write is, because Redis may still lose a recent one: see
``workflows/digests.py``.

Below the prefix, these keys expire together:

    digest:ID            a hash that describes the digest
    digest-items:ID      the newest items' ids and variables, sorted by their creation time
    digest-open:GROUP    the id of the digest that takes a group's new items
    digest-of:ITEM       the id of the digest that an item has joined, and when
    digests-for:PERSON   the ids of a person's digests, sorted by their expiry
"""

import json
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from notify.core.notification import Notification
from notify.core.person import person_key
from notify.ledger.connection import Command, Replication, Script, SharedRedis
from notify.ledger.consent.people import hash_key

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MICROSECOND: Final = timedelta(microseconds=1)

# ARGV[1] is the prefix of the keys. Times are epoch microseconds, by the Redis server's clock.
_PRELUDE: Final = """
local function key(kind, name) return ARGV[1] .. ':' .. kind .. ':' .. name end
local function exact(number) return string.format('%.0f', number) end
local time = redis.call('TIME')
local now = time[1] * 1000000 + time[2]

-- Returns the reply that ``_read_digest`` parses, or false if there is no such digest.
local function describe(id)
  local fields = redis.call('HGETALL', key('digest', id))
  return #fields > 0 and {id, exact(now), unpack(fields)}
end
-- Returns the time at which an item joined its digest, and that digest; or false.
local function membership(item)
  local id, at = string.match(redis.call('GET', key('digest-of', item)) or '', '^(.+) (%d+)$')
  local digest = id and describe(id)
  return digest and {at, digest} or false
end
-- Keeps a digest, and its entry in the person's index, until a time in milliseconds.
local function keep(id, person, expiry)
  local index = key('digests-for', person)
  redis.call('HSET', key('digest', id), 'expiry', expiry)
  redis.call('PEXPIREAT', key('digest', id), expiry)
  redis.call('PEXPIREAT', key('digest-items', id), expiry)
  redis.call('ZREMRANGEBYSCORE', index, '-inf', exact(now / 1000))
  redis.call('ZADD', index, expiry, id)
  local last = redis.call('ZRANGE', index, -1, -1, 'WITHSCORES')[2]
  redis.call('PEXPIREAT', index, exact(last))
end
local function stop_taking_items(id, group)
  if redis.call('GET', key('digest-open', group)) == id then
    redis.call('DEL', key('digest-open', group))
  end
end
"""

_GET: Final = Script(_PRELUDE + "return describe(ARGV[2])")
_MEMBERSHIP: Final = Script(_PRELUDE + "return membership(ARGV[2])")
_OPEN_DIGEST: Final = Script(
    _PRELUDE
    + """
local id = redis.call('GET', key('digest-open', ARGV[2]))
return id and describe(id)
"""
)

# KEYS: the person's hash
_JOIN: Final = Script(
    _PRELUDE
    + """
local item, created, variables, group, person, workflow, priority, new_id, due, max_items,
  retention, avoid = unpack(ARGV, 2)
local joined = membership(item)
if joined then return joined end
-- The person may have been erased since the caller read them.
if tonumber(created) <= tonumber(redis.call('HGET', KEYS[1], 'erased') or '-inf') then
  return false
end

local id = redis.call('GET', key('digest-open', group))
local expiry = id and id ~= avoid and redis.call('HGET', key('digest', id), 'expiry')
if not expiry then
  id, expiry = new_id, exact(math.max(now, tonumber(due)) / 1000 + retention)
  redis.call('HSET', key('digest', id), 'group', group, 'person', person, 'workflow', workflow,
    'priority', priority, 'opened', exact(now), 'due', due)
  redis.call('SET', key('digest-open', group), id, 'PXAT', expiry)
end
-- An item that joins late still gets the whole retention.
expiry = exact(math.max(tonumber(expiry), now / 1000 + retention))
redis.call('HINCRBY', key('digest', id), 'count', 1)
redis.call('ZADD', key('digest-items', id), created, item .. ' ' .. variables)
redis.call('ZREMRANGEBYRANK', key('digest-items', id), 0, -max_items - 1)
redis.call('SET', key('digest-of', item), id .. ' ' .. exact(now), 'PXAT', expiry)
keep(id, person, expiry)
return membership(item)
"""
)

_MARK_PUBLISHED: Final = Script(
    _PRELUDE
    + """
local digest = key('digest', ARGV[2])
if redis.call('EXISTS', digest) == 1 then redis.call('HSET', digest, 'published', 1) end
"""
)

_CLOSE: Final = Script(
    _PRELUDE
    + """
local id, retention = ARGV[2], ARGV[3]
local group, person, expiry = unpack(redis.call('HMGET', key('digest', id),
  'group', 'person', 'expiry'))
if group and redis.call('HSETNX', key('digest', id), 'closed', exact(now)) == 1 then
  stop_taking_items(id, group)
  keep(id, person, exact(math.max(tonumber(expiry), now / 1000 + retention)))
end
return describe(id)
"""
)

_ERASE: Final = Script(
    _PRELUDE
    + """
local index, erased = key('digests-for', ARGV[2]), 0
for _, id in ipairs(redis.call('ZRANGE', index, 0, -1)) do
  local group = redis.call('HGET', key('digest', id), 'group')
  if group then stop_taking_items(id, group) end
  erased = erased + redis.call('DEL', key('digest', id))
  redis.call('DEL', key('digest-items', id))
end
redis.call('DEL', index)
return erased
"""
)


@dataclass(frozen=True, kw_only=True, slots=True)
class Digest:
    """A digest, as Redis had it at ``read_at``. All times but ``due`` are by Redis's clock."""

    id: str
    person: str
    """The hash of the person's id."""
    workflow: str
    priority: str
    """That of the item that opened it."""
    count: int
    """How many items have joined, including those beyond ``max_items``."""
    opened_at: datetime
    due: datetime
    closed_at: datetime | None
    published: bool
    """Whether RabbitMQ is known to have the digest's run."""
    read_at: datetime


@dataclass(frozen=True, kw_only=True, slots=True)
class Membership:
    """An item has been in ``digest`` since ``joined_at``, by Redis's clock."""

    digest: Digest
    joined_at: datetime


class DigestStore:
    """The digests of all people. Thread-safe. Methods raise ``LedgerUnavailable``.

    A ``group`` is a hash of whatever items must have in common to share a digest. A ``person`` is
    the hash of a person's id. ``retention`` is for how many seconds a digest is kept after it is
    due or closed.
    """

    def __init__(
        self, redis: SharedRedis, *, prefix: str = "notify", replicas: int | None = None
    ) -> None:
        self._redis = redis
        self._replication = Replication(redis, replicas)
        self._prefix = prefix

    def get(self, id: str) -> Digest | None:
        (digest,) = self._get_all([id])
        return digest

    def open_digest(self, group: str) -> Digest | None:
        """Returns the digest that the group's next item would join."""
        return _read_digest(self._redis.run(_OPEN_DIGEST, (), (self._prefix, group)))

    def membership(self, item_id: str) -> Membership | None:
        """Returns None if the item has not joined a digest, or Redis has lost that."""
        return _read_membership(self._redis.run(_MEMBERSHIP, (), (self._prefix, item_id)))

    def items(self, id: str) -> list[dict[str, Any]]:
        """Returns the variables of a digest's items, oldest first."""
        stored: Command[list[str]] = Command("ZRANGE", f"{self._prefix}:digest-items:{id}", 0, -1)
        self._redis.execute(stored)
        return [json.loads(each.partition(" ")[2]) for each in stored.reply]

    def of_person(self, person: str) -> list[Digest]:
        """Returns a person's open and closed digests, oldest first."""
        ids: Command[list[str]] = Command("ZRANGE", f"{self._prefix}:digests-for:{person}", 0, -1)
        self._redis.execute(ids)
        return sorted(filter(None, self._get_all(ids.reply)), key=lambda each: each.opened_at)

    def join(
        self,
        item: Notification,
        group: str,
        *,
        new_id: str,
        due: datetime,
        max_items: int,
        retention: float,
        avoid: str = "",
    ) -> Membership | None:
        """Adds an item to its group's open digest, unless the item is in a digest already.

        If no digest is open, or only the one named by ``avoid``, the item opens ``new_id``, which
        is ``due`` then. Returns None if the person was erased after the item was created.
        """
        person = person_key(item.recipient)
        arguments = (
            *(self._prefix, item.id, _micros(item.created_at), json.dumps(item.data or {})),
            *(group, person, item.template, item.priority),
            *(new_id, _micros(due), max_items, int(retention * 1000), avoid),
        )
        joined = _JOIN.command([hash_key(self._prefix, person)], arguments, _read_membership)
        self._replication.confirm(self._prefix, joined)
        return joined.reply

    def mark_published(self, id: str) -> None:
        """Notes that RabbitMQ has confirmed the digest's run, so that no item publishes a copy."""
        self._redis.run(_MARK_PUBLISHED, (), (self._prefix, id))

    def close(self, id: str, *, retention: float) -> Digest | None:
        """Makes the list of items final. Repeating it changes nothing."""
        closed = _CLOSE.command((), (self._prefix, id, int(retention * 1000)), _read_digest)
        self._replication.confirm(self._prefix, closed)
        return closed.reply

    def erase(self, person: str) -> int:
        """Removes a person's digests with their items, and returns how many digests there were."""
        erased = _ERASE.command((), (self._prefix, person), int)
        self._replication.confirm(self._prefix, erased)
        return erased.reply

    def _get_all(self, ids: Sequence[str]) -> list[Digest | None]:
        reads = [_GET.command((), (self._prefix, id), _read_digest, read_only=True) for id in ids]
        self._redis.execute(*reads)
        return [read.reply for read in reads]


def _read_digest(reply: Sequence[str] | None) -> Digest | None:
    if not reply:
        return None
    id, now, *flat = reply
    fields = dict(zip(flat[::2], flat[1::2], strict=True))
    return Digest(
        id=id,
        person=fields["person"],
        workflow=fields["workflow"],
        priority=fields["priority"],
        count=int(fields["count"]),
        opened_at=_instant(fields["opened"]),
        due=_instant(fields["due"]),
        closed_at=_instant(fields["closed"]) if "closed" in fields else None,
        published="published" in fields,
        read_at=_instant(now),
    )


def _read_membership(reply: Sequence[Any] | None) -> Membership | None:
    digest = reply and _read_digest(reply[1])
    return Membership(digest=digest, joined_at=_instant(reply[0])) if reply and digest else None


def _instant(micros: str) -> datetime:
    return _EPOCH + int(micros) * _MICROSECOND


def _micros(instant: datetime) -> int:
    return (instant - _EPOCH) // _MICROSECOND
