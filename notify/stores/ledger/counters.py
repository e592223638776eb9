"""A counter that shows when Redis has lost data, as after a restore from an old backup or a flush.

The counter is stored both in Redis and in the archive (the SQL database). After the archive has
changed, the archiver process raises the counter in Redis, waits until that write is durable, and
only then stores the value in the archive. A durable write survives a restart or a failover, so a
lower value in Redis than in the archive proves a loss.

Ordinary traffic does not raise the counter, so a restored Redis cannot catch up unnoticed. The
counter's values follow the clock, so no value is used twice, even if both Redis and the archive are
restored.

The main Redis, called "home", has its counter in the hash that the module
``stores.directory.loss_watch`` describes. On a cluster, the ledger (the state of every
notification) is divided into partitions. Each of them also has the counter, in a hash called its
*marker*.
"""

from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Final

from notify.config.settings import RedisSettings
from notify.core.storage.archive_meta import COUNTER, partition_counter
from notify.errors import ShardUnavailable
from notify.stores.directory.changes import state_key
from notify.stores.directory.loss_watch import WATCH_FUNCTIONS
from notify.stores.ledger.partitions import Partition, Partitions
from notify.stores.redis.connection import Command, Script

COUNTER_FIELD: Final = "counter"

# Returns the counter in the hash KEYS[1], or -1 if that key is a string. The module ``moving``
# replaces a marker with a string when it moves the ledger to or from a cluster.
_READ: Final = Script("""
if redis.call('TYPE', KEYS[1])['ok'] == 'string' then return -1 end
return tonumber(redis.call('HGET', KEYS[1], 'counter')) or 0
""")
# Raises the main Redis's counter, and returns the new value. Before that, it records a loss if the
# counter is below the archive's.
# KEYS: the hash with the counter.
# ARGV: the archive's value
# ``watch_restore`` does the comparison. It takes "POSITION:COUNTER", where POSITION is a second
# number whose fall shows a loss, and 0 skips that check. ``raise_counter`` sets the counter to the
# current time in milliseconds, or to its old value plus one if that is more.
_NEXT: Final = Script(
    WATCH_FUNCTIONS + "watch_restore(KEYS[1], '0:' .. ARGV[1]) return raise_counter(KEYS[1], 0)"
)
# Raises a field of the hash KEYS[1], unless the field is below a minimum, so that a loss stays
# visible.
# ARGV: the field, the minimum, and the new value
_RAISE: Final = Script("""
if redis.call('TYPE', KEYS[1])['ok'] ~= 'hash' then return end
local value = tonumber(redis.call('HGET', KEYS[1], ARGV[1])) or 0
if value >= tonumber(ARGV[2]) and value < tonumber(ARGV[3]) then
  redis.call('HSET', KEYS[1], ARGV[1], ARGV[3])
end
""")


class DurableCounters:
    """Maintains the counters that show whether Redis has lost data that the archive has.

    Thread-safe. Methods raise ``LedgerUnavailable``, and skip a shard that is down. The argument
    ``archived`` has the rows of the archive's table ``meta``, which hold its copies of the
    counters. They must be read before the call.

    ``partitions.all`` are the ledger's partitions, and ``partitions.home`` stands for the main
    Redis. A partition's ``place`` routes commands to its shard, and is empty for the main Redis.
    ``partition.own`` directs a command to that partition, and ``partitions.confirm`` executes a
    command there and waits for the replicas.
    """

    def __init__(self, partitions: Partitions) -> None:
        self._partitions = partitions
        self._state = state_key(partitions.home.prefix)

    def behind(self, archived: Mapping[str, int]) -> list[Partition]:
        """Returns the partitions, including the main Redis, that have lost data.

        Changes nothing.
        """
        places = {self._partitions.home, *self._partitions.all}
        found = self._read(each for each in places if _row(each) in archived)
        return [each for each, value in found.items() if value < archived[_row(each)]]

    def advance(self, archived: Mapping[str, int], settings: RedisSettings) -> dict[str, int]:
        """Raises the counters, waits until that is durable, and returns the archive's new rows."""
        partitions, home = self._partitions, self._partitions.home
        # The main Redis chooses the new value, and a cluster's partitions then get the same one.
        value = int(partitions.run(home, _NEXT, [self._state], [archived.get(COUNTER, 0)]))
        # ``shards`` gets the partitions of each shard that has taken the value, and ``durable``
        # those whose server has made it durable.
        shards, durable = [], [home]
        for own in partitions.by_shard().values() if partitions.cluster else ():
            with suppress(ShardUnavailable):
                partitions.execute(*(_raise(e, archived.get(_row(e), 0), value) for e in own))
                shards.append(own)
        partitions.wait_until_durable(home, settings)
        for own in shards:
            with suppress(ShardUnavailable):
                partitions.wait_until_durable(own[0], settings)
                durable += own
        # Read the counters back: a server that was restarted or replaced during the wait reports
        # durability although it may lack the new value.
        kept = [each for each, found in self._read(durable).items() if found >= value]
        # Publish the value in the field "durable". Workers remember it, and so notice a loss
        # without asking the archive.
        if home in kept:
            partitions.run(home, _RAISE, [self._state], ["durable", 0, value])
        return dict.fromkeys(map(_row, kept), value)

    def catch_up(self, restored: Iterable[Partition], archived: Mapping[str, int]) -> None:
        """Raises the counters of a cluster's restored partitions to the archive's values.

        This removes the evidence of the loss, so call it only after the loss is recorded in the
        partitions' markers.
        """
        for each in restored:
            if each.place:
                self._partitions.confirm(each, _raise(each, 0, archived.get(_row(each), 0)))

    def _read(self, places: Iterable[Partition]) -> dict[Partition, int]:
        reads: dict[Partition, Command[int]] = {
            each: each.own(_READ.command([each.marker if each.place else self._state]))
            for each in places
        }
        # Ask the main Redis in a separate call, which a failing shard cannot abort.
        for own in ([e for e in reads if not e.place], [e for e in reads if e.place]):
            if own:
                with suppress(ShardUnavailable):
                    self._partitions.execute(*(reads[each] for each in own))
        found = {each: getattr(read, "reply", -1) for each, read in reads.items()}
        return {each: value for each, value in found.items() if value >= 0}


def _row(partition: Partition) -> str:
    """Returns the name of a partition's counter in the archive's table ``meta``."""
    return partition_counter(partition.number) if partition.place else COUNTER


def _raise(partition: Partition, least: int, value: int) -> Command[None]:
    return partition.own(_RAISE.command([partition.marker], [COUNTER_FIELD, least, value]))
