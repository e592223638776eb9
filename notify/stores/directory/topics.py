"""Stores in Redis which people are subscribed to which topics.

A topic is a named list of people, to all of whom an application can send with one request (a
broadcast). PERSON below is the hash of a person's id, ID the id itself, and TIME the time of the
subscription in epoch microseconds.

    PREFIX:following:PERSON   a hash from each of the person's topics to "TIME ID"
    PREFIX:topics-of:PERSON   a sorted set of the same topics, for paged lists
    PREFIX:topic:TOPIC        a sorted set with "PERSON TIME ID" for each subscriber

Every write to the hash is also added to the change log (the module ``changes``), which is copied to
SQL so that the hash can be restored. The two sets are derived from the hash, and are in lexical
order. PERSON is therefore a paging cursor that survives any change. And since all topics list
people in the same order, merging their pages removes duplicates without remembering who has been
seen.
"""

import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from functools import partial
from itertools import islice
from typing import Any, Final, NamedTuple

from notify.core.directory.changes import FOLLOWING, PEOPLE
from notify.core.directory.person import person_key
from notify.core.time.times import instant
from notify.stores.directory.changes import CHANGE_FUNCTIONS, log_key
from notify.stores.redis.commands import Command, Script
from notify.stores.redis.connection import Replication, SharedRedis, translated

# The most changes in one script call, which then blocks Redis for some milliseconds.
_PER_SCRIPT: Final = 250

TOPIC_INDEX_FUNCTIONS: Final = f"""
-- `prefix` ends with a colon.
local function following(prefix, person) return prefix .. '{FOLLOWING}' .. person end
local function index_subscription(prefix, person, topic)
  local subscribers, topics = prefix .. 'topic:' .. topic, prefix .. 'topics-of:' .. person
  local value = redis.call('HGET', following(prefix, person), topic)
  redis.call('ZREMRANGEBYLEX', subscribers, '(' .. person, '(' .. person .. '!')
  if value then
    redis.call('ZADD', subscribers, 0, person .. ' ' .. value)
    redis.call('ZADD', topics, 0, topic)
  else
    redis.call('ZREM', topics, topic)
  end
end
-- Makes the sorted sets agree with a person's hash. It writes nothing if they do.
local function index_subscriptions(prefix, person)
  local fields = read_hash(following(prefix, person))
  for _, topic in ipairs(redis.call('ZRANGE', prefix .. 'topics-of:' .. person, 0, -1)) do
    if not fields[topic] then index_subscription(prefix, person, topic) end
  end
  for topic, value in pairs(fields) do
    if not (redis.call('ZSCORE', prefix .. 'topic:' .. topic, person .. ' ' .. value)
      and redis.call('ZSCORE', prefix .. 'topics-of:' .. person, topic)) then
      index_subscription(prefix, person, topic)
    end
  end
end
"""
"""Lua functions that update the two sorted sets. They need ``CHANGE_FUNCTIONS``.

"!" sorts right after the space, so "PERSON!" is a bound just past that person's entry in a topic.
"""

# The start of both scripts. KEYS: the change log. ARGV: the prefix and the change's author.
# ``CHANGE_FUNCTIONS`` defines ``change``, which sets and deletes fields of a hash and logs that,
# and ``forget``, which deletes a hash and has its history deleted from SQL.
_PRELUDE: Final = (
    CHANGE_FUNCTIONS
    + TOPIC_INDEX_FUNCTIONS
    + f"local log, prefix, by, PEOPLE = KEYS[1], ARGV[1] .. ':', ARGV[2], '{PEOPLE}'"
)
# Subscribes and unsubscribes people, and returns how many subscriptions were added and removed. A
# subscription from before the person's data was last erased (the time ``erased`` in the person's
# hash) is replaced as if it did not exist.
# Further ARGV: the caller's time; then for each change a topic, a person's hash, and the person's
# id, or "" to unsubscribe.
_CHANGE: Final = Script(
    _PRELUDE
    + """
-- By the earlier of two clocks, so that a broadcast which follows at once is not due before it.
local t = redis.call('TIME')
local now, added, removed = math.min(t[1] * 1000000 + t[2], tonumber(ARGV[3])), 0, 0
for n = 4, #ARGV, 3 do
  local topic, person, id = unpack(ARGV, n, n + 2)
  local key = following(prefix, person)
  if id == '' then
    if change(log, key, 'unsubscribed', by, {}, {topic}) then removed = removed + 1 end
  else
    local erased = tonumber(redis.call('HGET', prefix .. PEOPLE .. person, 'erased')) or 0
    local since = tonumber(string.match(redis.call('HGET', key, topic) or '0', '^%d+'))
    if since <= erased then
      local at = string.format('%.0f', math.max(now, erased + 1))
      change(log, key, 'subscribed', by, {[topic] = at .. ' ' .. id})
      added = added + 1
    end
  end
  index_subscription(prefix, person, topic)
end
return {added, removed}
"""
)
# Deletes the subscriptions of the person with the hash ARGV[3], and returns their number.
_ERASE: Final = Script(
    _PRELUDE
    + """
local key = following(prefix, ARGV[3])
local count = redis.call('HLEN', key)
forget(log, key, by)
index_subscriptions(prefix, ARGV[3])
return count
"""
)


class Subscription(NamedTuple):
    """One person's subscription to a topic. ``id`` is the person's id."""

    topic: str
    id: str
    since: datetime


class TopicChange(NamedTuple):
    """How many subscriptions are new, and how many have ended."""

    added: int = 0
    removed: int = 0


class TopicStore:
    """Stores people's subscriptions to topics in Redis.

    Thread-safe. Methods raise ``LedgerUnavailable``. ``by`` is the author of a change, and a
    ``key`` is the hash of a person's id.
    """

    def __init__(self, redis: SharedRedis, *, prefix: str, replicas: int | None = None) -> None:
        self._redis = redis
        self._replication = Replication(redis, replicas)
        self._prefix = prefix

    def change(self, changes: Iterable[tuple[str, str, bool]], *, by: str) -> TopicChange:
        """Subscribes and unsubscribes people. A repeat changes nothing.

        Each change has a topic, a person's id, and whether the person follows the topic.
        """
        rest, added, removed = iter(changes), 0, 0
        while page := [*islice(rest, _PER_SCRIPT)]:
            parts = (p for topic, id, on in page for p in (topic, person_key(id), id if on else ""))
            arguments = self._prefix, by, time.time_ns() // 1000, *parts
            written: Command[list[int]] = _CHANGE.command([log_key(self._prefix)], arguments)
            self._replication.confirm(self._prefix, written)
            added, removed = added + written.reply[0], removed + written.reply[1]
        return TopicChange(added, removed)

    def erase(self, key: str, *, by: str) -> int:
        """Deletes a person's subscriptions with their history, and returns their number."""
        erased = _ERASE.command([log_key(self._prefix)], (self._prefix, by, key), int)
        self._replication.confirm(self._prefix, erased)
        return erased.reply

    def sizes(self, topics: Sequence[str]) -> list[int]:
        """Counts the subscribers of each topic."""
        counts = [Command[int]("ZCARD", self._topic(each), read_only=True) for each in topics]
        if counts:
            self._redis.execute(*counts)
        return [each.reply for each in counts]

    def subscribers(self, limits: Mapping[str, int], after: str) -> list[dict[str, Subscription]]:
        """Returns a page of subscribers for each topic in ``limits``, keyed by the person's hash.

        ``limits`` has the page size for each topic. Each page begins after the hash ``after``.
        """
        reads = [
            Command(
                *("ZRANGEBYLEX", self._topic(topic), f"({after}!", "+", "LIMIT", 0, limit),
                parse=partial(_read_subscribers, topic),
                read_only=True,
            )
            for topic, limit in limits.items()
        ]
        if reads:
            self._redis.execute(*reads)
        return [each.reply for each in reads]

    def topics_of(self, key: str, after: str = "", limit: int = -1) -> list[Subscription]:
        """Returns a person's subscriptions, sorted by topic, from after the topic ``after``."""
        names: Command[list[str]] = Command(
            *("ZRANGEBYLEX", f"{self._prefix}:topics-of:{key}", f"({after}", "+"),
            *("LIMIT", 0, limit),
            read_only=True,
        )
        self._redis.execute(names)
        if not names.reply:
            return []
        values = self._values_command(key, names.reply)
        self._redis.execute(values)
        return [_read(*each) for each in zip(names.reply, values.reply, strict=True) if each[1]]

    def times_command(self, key: str, topics: Sequence[str]) -> Command[dict[str, datetime]]:
        """Returns a command that reads when a person subscribed to each of these topics.

        Its reply omits the topics that the person is not subscribed to. The command can share a
        round trip with others.
        """

        def parse(values: Sequence[str | None]) -> dict[str, datetime]:
            found = zip(topics, values, strict=True)
            return {topic: _read(topic, value).since for topic, value in found if value}

        command = self._values_command(key, topics)
        command.parse = parse
        return command

    def scan(self) -> Iterator[Subscription]:
        """Yields all subscriptions, in no order. It scans the whole database."""
        client: Any = self._redis.client
        with translated(client):
            keys = client.scan_iter(f"{self._prefix}:{FOLLOWING}*", count=5000)
            while page := [*islice(keys, _PER_SCRIPT)]:
                reads = [Command[dict[str, str]]("HGETALL", key, read_only=True) for key in page]
                self._redis.execute(*reads)
                yield from (_read(*each) for read in reads for each in read.reply.items())

    def _values_command(self, key: str, topics: Sequence[str]) -> Command[Any]:
        return Command("HMGET", f"{self._prefix}:{FOLLOWING}{key}", *topics, read_only=True)

    def _topic(self, topic: str) -> str:
        return f"{self._prefix}:topic:{topic}"


def _read(topic: str, value: str) -> Subscription:
    micros, _, id = value.partition(" ")
    return Subscription(topic, id, instant(micros))


def _read_subscribers(topic: str, members: Iterable[str]) -> dict[str, Subscription]:
    parts = (member.partition(" ") for member in members)
    return {key: _read(topic, value) for key, _, value in parts}
