"""``PREFIX:fan-out:ID``: the progress of a broadcast, as JSON.

The broadcast's own message carries its progress too, which survives a loss of Redis. This copy is
for lookups, and is the newer one if a worker has died before it published that message.
"""

import json
from dataclasses import asdict
from typing import Final

from notify.core.broadcasts import FanOutProgress
from notify.ledger.partitions import Partition, Partitions
from notify.ledger.scripts import RecordField
from notify.redis_client.commands import Command, Script
from notify.redis_client.connection import SharedRedis

# A broadcast that advances is no poison, however many workers have died during its earlier pages.
# KEYS: the progress and the broadcast's record. ARGV: the JSON, and the seconds to keep it.
_ADVANCE: Final = Script(f"""
redis.call('SET', KEYS[1], ARGV[1], 'EX', ARGV[2])
if redis.call('TYPE', KEYS[2])['ok'] == 'hash' then
  redis.call('HDEL', KEYS[2], '{RecordField.WORKER_DEATHS}')
end
""")


class FanOuts:
    """Thread-safe. Methods raise ``LedgerUnavailable``."""

    def __init__(self, redis: SharedRedis, *, prefix: str) -> None:
        self._partitions = Partitions(redis, prefix=prefix)

    def get(self, id: str) -> FanOutProgress | None:
        partition = self._partitions.of(id)
        stored: Command[str | None] = Command("GET", _key(partition, id), read_only=True)
        self._partitions.execute(partition.own(stored))
        return FanOutProgress.from_dict(json.loads(stored.reply)) if stored.reply else None

    def advance(self, id: str, progress: FanOutProgress, *, keep: float) -> None:
        partition = self._partitions.of(id)
        keys = _key(partition, id), partition.key(id)
        arguments = json.dumps(asdict(progress)), max(1, int(keep))
        self._partitions.run(partition, _ADVANCE, keys, arguments)


def _key(partition: Partition, id: str) -> str:
    return f"{partition.prefix}:fan-out:{id}"
