"""Moves the ledger from the main Redis ("home") to a cluster, or back, for ``notify ledger move``.

The ledger is the state of every notification. It is divided into partitions, one at home or sixteen
on a cluster, and each partition has a hash called its *marker*. A move can be killed at any point,
and repeated.

While keys are copied, both sides are *closed*: their markers are replaced by strings. In every
release, a worker increments a field of the marker before it sends, which fails on a string. A
script that would mistake a missing record for an unknown id also fails on a closed side. The marker
at home says where the ledger is, and changing that marker commits the move:

    a hash            at home
    moving|ORIGIN     closed on both sides; ORIGIN, "home" or "cluster", still has all the data
    cluster|TIME      on the cluster; workers check this marker before each send

The source is deleted only after the commit. Until then, ``PREFIX:closed`` keeps the former fields
of each marker.

Values are copied with ordinary commands, because the servers' versions may differ. A record on the
target is overwritten only if it is unfinished, and the copied one is finished. So copying the same
keys again changes nothing, and a move loses nothing even if both sides have been in use.
"""

import json
import secrets
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any, Final

from notify.config.settings import RedisSettings
from notify.errors import LedgerUnavailable, ShardUnavailable
from notify.stores.directory.changes import state_key
from notify.stores.ledger.compaction import STORE_FUNCTIONS
from notify.stores.ledger.counters import COUNTER_FIELD
from notify.stores.ledger.health import ServerNeeds, check_settings
from notify.stores.ledger.partitions import Partition, Partitions
from notify.stores.ledger.scripts import STREAM, WORKERS, MarkerField
from notify.stores.ledger.stream import RecordStream
from notify.stores.ledger.tombstones import COMPACTED, TOMBSTONE_FUNCTIONS
from notify.stores.redis.connection import Command, Script, SharedRedis
from notify.stores.redis.durability import wait_until_durable

HOME: Final = "home"
CLUSTER: Final = "cluster"
MOVING: Final = "moving"

# A key's *family* is the word after the partition's prefix. The keys of these families end with a
# notification's id: "n" for records, "note" for the notes that an id was accepted, "run" for the
# state of workflows, "fan-out" for the progress of broadcasts, and "again" for messages that are
# kept for a resend through another provider.
#
# Each is mapped to its family on the target, which differs only for "a". Release 0.2 stored notes
# in that family, as strings. Its other keys belong to providers, and stay where they are.
_OF_IDS: Final = {each: each for each in ("n", "note", "run", "fan-out", "again")} | {"a": "note"}
_LOCK_SECONDS: Final = 30
_KEYS_PER_SCRIPT: Final = 100

# Returns the text of the marker KEYS[1], or "home" if the marker is a hash.
_STATE: Final = Script("""
return redis.call('TYPE', KEYS[1])['ok'] == 'hash' and 'home' or redis.call('GET', KEYS[1])
""")

# Closes a partition: saves its marker under another key, and puts a string in its place. If the
# saved marker lacks ``STEPS`` or ``INTACT_SINCE``, which ``_commit`` explains, they are added.
# KEYS: the marker, and the key for the copy.
# ARGV: the string, and 1 if this side is the origin.
_CLOSE: Final = Script(f"""
if redis.call('TYPE', KEYS[1])['ok'] == 'hash' then redis.call('RENAME', KEYS[1], KEYS[2]) end
redis.call('HSETNX', KEYS[2], '{MarkerField.STEPS}', 1)
-- An origin without a marker may have lost keys at any time until now.
if ARGV[2] == '1' then
  local time = redis.call('TIME')
  local now = string.format('%.0f', time[1] * 1000 + math.floor(time[2] / 1000))
  redis.call('HSETNX', KEYS[2], '{MarkerField.INTACT_SINCE}', now)
end
redis.call('SET', KEYS[1], ARGV[1])
""")

# Opens a partition by making its marker a hash again.
# KEYS: the marker.
# ARGV: its fields and values.
_OPEN: Final = Script("redis.call('DEL', KEYS[1]) redis.call('HSET', KEYS[1], unpack(ARGV))")

# Returns each key's time to live in milliseconds and its value, if that is a string or a hash.
_EXPORT: Final = Script("""
local found = {}
for i, key in ipairs(KEYS) do
  local kind = redis.call('TYPE', key)['ok']
  found[i] = {redis.call('PTTL', key), kind == 'string' and redis.call('GET', key)
    or kind == 'hash' and redis.call('HGETALL', key)}
end
return found
""")

# Writes each key that does not exist yet. A string, which is a finished record, also replaces a
# hash, which is an unfinished one.
# ARGV: the JSON of what _EXPORT has returned for each key.
_IMPORT: Final = Script("""
for i, key in ipairs(KEYS) do
  local left, value = unpack(cjson.decode(ARGV[i]))
  local kind = redis.call('TYPE', key)['ok']
  if kind == 'none' or kind == 'hash' and type(value) == 'string' then
    if type(value) == 'string' then
      redis.call('SET', key, value)
    else
      for n = 1, #value, 2 do redis.call('HSET', key, value[n], value[n + 1]) end
    end
    if left >= 0 then redis.call('PEXPIRE', key, string.format('%.0f', left + 1)) end
  end
end
""")

# Returns each tombstone (a finished record, packed into a few bytes) of the hash KEYS[1] in
# hexadecimal: its field, a byte of padding, and its value.
_EXPORT_TOMBSTONES: Final = Script(
    TOMBSTONE_FUNCTIONS
    + """
local stored, found = redis.call('HGETALL', KEYS[1]), {}
for i = 1, #stored, 2 do found[#found + 1] = to_hex(stored[i] .. ' ' .. stored[i + 1]) end
return found
"""
)

# Stores the tombstones that have not expired. The argument ``true`` allows a closed partition.
# KEYS: the marker.
# ARGV: the prefix, and the tombstones.
_IMPORT_TOMBSTONES: Final = Script(
    TOMBSTONE_FUNCTIONS
    + "open_directory(ARGV[1], true)"
    + STORE_FUNCTIONS
    + """
for i = 2, #ARGV do
  local bytes = to_bytes(ARGV[i])
  local field, value = string.sub(bytes, 1, 12), string.sub(bytes, 14)
  if struct.unpack('>I4', value) > now then store_tombstone(field, value) end
end
"""
)

# Deletes the keys. ARGV: their family. In the family "a", only strings are deleted.
_DELETE: Final = Script("""
for _, key in ipairs(KEYS) do
  if ARGV[1] ~= 'a' or redis.call('TYPE', key)['ok'] == 'string' then redis.call('UNLINK', key) end
end
""")

# Extends the lock KEYS[1] if the caller still holds it, and returns whether it does.
# ARGV: the holder's token, and the seconds; 0 releases the lock.
_RENEW: Final = Script("""
return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('EXPIRE', KEYS[1], ARGV[2])
""")


class LedgerMove:
    """Moves the ledger's keys between the main Redis and a cluster.

    Methods raise ``LedgerUnavailable``, after which the move can be repeated.

    The results of sends wait in a Redis stream until they are stored in the SQL archive. That
    stream is not copied, so ``drain`` must empty it. After each batch, ``drain`` must call its
    second argument, which renews the move's lock. ``on_copied`` is called with the number of keys
    or tombstones in each page.
    """

    def __init__(
        self,
        redis: SharedRedis,
        settings: RedisSettings,
        *,
        drain: Callable[[RecordStream, Callable[[], None]], None],
        on_copied: Callable[[int], None] = lambda _: None,
    ) -> None:
        prefix, replicas = settings.prefix, settings.replicas
        self._redis = redis
        self._settings = settings
        self._drain = drain
        self._on_copied = on_copied
        # A *side* is one of these two sets of partitions. ``side.all`` lists them, and
        # ``side.confirm`` executes commands in one of them and waits for its replicas.
        # ``side.home`` is the main Redis as a partition, and ``partition.own`` directs a command to
        # that partition's server.
        self._home = Partitions(redis, prefix=prefix, replicas=replicas, at_home=True)
        self._cluster = Partitions(redis, prefix=prefix, replicas=replicas, moving=True)
        assert self._cluster.cluster is not None
        self._lock = f"{prefix}:move"
        self._holder = secrets.token_hex(8)

    def location(self) -> str:
        """Returns ``HOME``, ``CLUSTER`` or ``MOVING``."""
        return self._state()[0]

    def move(self, to: str) -> None:
        """Brings the ledger to ``HOME`` or ``CLUSTER``, wherever an earlier call has left it."""
        source, target = (
            (self._home, self._cluster) if to == CLUSTER else (self._cluster, self._home)
        )
        with self._locked():
            location, origin = self._state()
            if location != MOVING:
                origin = location
                # Finish the cleanup of an earlier move that was killed after its commit.
                self._delete(self._home if location == CLUSTER else self._cluster)
            if location != to:
                # Close both sides, archive the waiting results, copy, commit, and clean up.
                self._check(source, target)
                self._close(origin)
                stream = RecordStream(self._redis, prefix=self._settings.prefix, of=source)
                self._drain(stream, self._renew)
                with self._undisturbed(source), self._undisturbed(target):
                    for partition, family, keys in self._keys(source):
                        self._copy(source, target, partition, family, keys)
                    self._wait_until_durable(target)
                self._commit(to)
                self._delete(source)

    def _state(self) -> tuple[str, str]:
        """Returns the ledger's location, and the rest of the marker's text."""
        text = self._redis.run(_STATE, [self._home.home.marker])
        if text is None:  # Home is new, or has lost its keys.
            cluster = self._cluster
            # Ask the cluster instead. A saved marker there shows an unfinished move, and an open
            # marker shows that it has the ledger.
            if any(self._ask(cluster, each, "EXISTS", _closed(each)) for each in cluster.all):
                return MOVING, CLUSTER
            kinds = [self._ask(cluster, each, "TYPE", each.marker) for each in cluster.all]
            return CLUSTER if "hash" in kinds else HOME, ""
        location, _, rest = text.partition("|")
        return location, rest

    def _check(self, source: Partitions, target: Partitions) -> None:
        """Checks that the source responds, and that the target's settings are safe.

        This raises before anything is closed, so that the ledger stays in use where it is.
        """
        source.execute(*(each.own(Command("EXISTS", each.marker)) for each in source.all))
        needs = ServerNeeds(
            file=self._settings.durability == "disk",
            known_policy=not self._settings.assume_noeviction,
        )
        for shard, (first, *_) in target.by_shard().items():
            problems = target.on_server(first, lambda each: check_settings(each, needs))
            if problems and shard:
                raise ShardUnavailable(shard, problems[0])
            if problems:
                raise LedgerUnavailable(problems[0], server="Redis")

    def _close(self, origin: str) -> None:
        """Closes the ledger on both sides, so that no script uses it during the copy.

        Home is closed first, and durably. From then on, no worker may send, whichever side it uses.
        """
        for side, name, text in (
            (self._home, HOME, f"{MOVING}|{origin}"),
            (self._cluster, CLUSTER, MOVING),
        ):
            for each in side.all:
                arguments = text, int(name == origin)
                side.confirm(each, _CLOSE.command([each.marker, _closed(each)], arguments))
            self._wait_until_durable(side)

    def _copy(
        self,
        source: Partitions,
        target: Partitions,
        partition: Partition,
        family: str,
        keys: Sequence[str],
    ) -> None:
        # Read the source's values, and group them by their partition on the target. Keys of the
        # family ``COMPACTED`` are hashes with the tombstones of many ids, so each tombstone is
        # placed on its own. Keys of any family that is not named here are not copied.
        pages: dict[Partition, dict[str, str]] = defaultdict(dict)
        if family == COMPACTED:
            for key in keys:
                for each in source.run(partition, _EXPORT_TOMBSTONES, [key]):
                    pages[target.of_hash(bytes.fromhex(each))][each] = ""
        elif family in _OF_IDS:
            for key, (left, value) in zip(keys, source.run(partition, _EXPORT, keys), strict=True):
                if value and (family != "a" or isinstance(value, str)):
                    id = key.removeprefix(f"{partition.prefix}:{family}:")
                    own = target.of(id)
                    text = json.dumps([left, value], ensure_ascii=False)
                    pages[own][f"{own.prefix}:{_OF_IDS[family]}:{id}"] = text
        # Write each group to the target.
        commands: list[Command[Any]] = []
        for own, page in pages.items():
            if family != COMPACTED:
                commands.append(own.own(_IMPORT.command([*page], [*page.values()])))
                continue
            listed = [*page]
            for start in range(0, len(listed), _KEYS_PER_SCRIPT):
                arguments = own.prefix, *listed[start : start + _KEYS_PER_SCRIPT]
                commands.append(own.own(_IMPORT_TOMBSTONES.command([own.marker], arguments)))
        if commands:
            target.execute(*commands)
            self._on_copied(sum(map(len, pages.values())))

    def _commit(self, to: str) -> None:
        """Opens the target, with markers that combine the values of all former markers."""
        sides = [(side, each) for side in (self._home, self._cluster) for each in side.all]
        former = [self._ask(side, each, "HGETALL", _closed(each)) for side, each in sides]

        def values(name: str) -> list[int]:
            return [int(each[name]) for each in former if name in each]

        # A marker's fields serve to detect lost data. ``INTACT_SINCE`` is the time since which no
        # key was lost, so the latest one holds. ``STEPS`` counts writes, and must not fall, or
        # workers would assume a loss. ``AT_RISK`` (possible duplicates) and ``DROPPED`` (results
        # that were never archived) are statistics, whose sums go to one partition only.
        since = max(values(MarkerField.INTACT_SINCE), default=round(time.time() * 1000))
        fields = [MarkerField.STEPS, max(values(MarkerField.STEPS)) + 1]
        fields += [MarkerField.INTACT_SINCE, since]
        counts = (MarkerField.AT_RISK, MarkerField.DROPPED)
        sums = [part for name in counts if values(name) for part in (name, sum(values(name)))]
        home = self._home.home
        self._renew()
        if to == HOME:
            self._home.confirm(home, _OPEN.command([home.marker], [*fields, *sums]))
        else:
            # Start each partition's loss counter (see the module ``counters``) at home's value. The
            # archive may still have these counters from an earlier use of a cluster, and a
            # partition with a lower value would seem to have lost data.
            if counter := self._ask(
                self._home, home, "HGET", state_key(home.prefix), COUNTER_FIELD
            ):
                fields += [COUNTER_FIELD, counter]
            for each in self._cluster.all:
                own = [*fields, *(() if each.number else sums)]
                self._cluster.confirm(each, _OPEN.command([each.marker], own))
            self._wait_until_durable(self._cluster)
            self._renew()
            self._home.confirm(home, Command("SET", home.marker, f"{CLUSTER}|{since}"))
        self._wait_until_durable(self._home)

    def _delete(self, side: Partitions) -> None:
        """Deletes the keys that a committed move has left on the side that is now closed."""
        home = self._home.home
        # Home's saved marker is deleted last, so without it nothing is left to clean up.
        if not self._ask(self._home, home, "EXISTS", _closed(home)):
            return
        with self._undisturbed(side):
            for partition, family, keys in self._keys(side):
                side.run(partition, _DELETE, keys, [family])
        self._wait_until_durable(side)
        for each in self._cluster.all:
            if side is self._cluster:
                self._ask(side, each, "SET", each.marker, HOME)
            self._ask(self._cluster, each, "DEL", _closed(each))
        self._ask(self._home, home, "DEL", _closed(home))

    def _keys(self, side: Partitions) -> Iterator[tuple[Partition, str, list[str]]]:
        """Yields all keys of the ledger but the markers, in pages of one partition and family.

        The family "" has the keys that are deleted without being copied: the number of tombstone
        hashes, the stream of results, and the workers' registrations.
        """
        for own in side.by_shard().values():
            for page in side.scan(own, "*"):
                self._renew()
                for partition, keys in page.items():
                    families = defaultdict(list)
                    for key in keys:
                        family, _, rest = key.removeprefix(f"{partition.prefix}:").partition(":")
                        if family in _OF_IDS or (family == COMPACTED and rest):
                            families[family].append(key)
                        elif family in (COMPACTED, STREAM, WORKERS):
                            families[""].append(key)
                    for family, found in families.items():
                        for start in range(0, len(found), _KEYS_PER_SCRIPT):
                            yield partition, family, found[start : start + _KEYS_PER_SCRIPT]

    @contextmanager
    def _undisturbed(self, side: Partitions) -> Iterator[None]:
        """Raises if a restart, a failover or a moving slot may have hidden keys or lost writes."""

        def look(partition: Partition) -> tuple[Any, ...]:
            def ask(server: SharedRedis) -> tuple[Any, ...]:
                client: Any = server.client
                # The second key never exists. A server refuses a command with a missing key among
                # several while their slot is being migrated, which reveals the migration.
                found = client.exists(_closed(partition), f"{partition.prefix}:")
                return client.info("server").get("run_id"), found

            return side.on_server(partition, ask)

        before = [*map(look, side.all)]
        yield
        if [*map(look, side.all)] != before:
            raise LedgerUnavailable(
                "a server has changed during the move: repeat it", server="Redis"
            )

    def _wait_until_durable(self, side: Partitions) -> None:
        for first, *_ in side.by_shard().values():
            self._renew()
            own = self._settings.model_copy(update={"prefix": first.prefix})
            side.confirm(first)
            side.on_server(first, partial(wait_until_durable, settings=own, marker=first.probe))

    @contextmanager
    def _locked(self) -> Iterator[None]:
        """Holds the lock that allows only a single move at a time.

        This waits for the lock of a killed move to expire, but raises if another move is running.
        """
        give_up = time.monotonic() + _LOCK_SECONDS + 1
        taking = "SET", self._lock, self._holder, "NX", "EX", _LOCK_SECONDS
        while not self._ask(self._home, self._home.home, *taking):
            if time.monotonic() > give_up:
                raise LedgerUnavailable("another command is moving the ledger", server="Redis")
            time.sleep(0.5)
        try:
            yield
        finally:
            with suppress(LedgerUnavailable):
                self._redis.run(_RENEW, [self._lock], [self._holder, 0])

    def _renew(self) -> None:
        if not self._redis.run(_RENEW, [self._lock], [self._holder, _LOCK_SECONDS]):
            raise LedgerUnavailable(
                "the move has stalled, and lost its lock: repeat it", server="Redis"
            )

    def _ask(self, side: Partitions, partition: Partition, *arguments: Any) -> Any:
        command = partition.own(Command[Any](*arguments))
        side.execute(command)
        return command.reply


def _closed(partition: Partition) -> str:
    return f"{partition.prefix}:closed"
