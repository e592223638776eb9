"""Stores the progress of each broadcast in Redis, as JSON under ``PREFIX:fan-out:ID``.

A broadcast *fans out*: page by page, it publishes a run (one workflow for one person) for each
member of its audience. The broadcast's own message in RabbitMQ carries the progress too, and
survives a loss of Redis. The copy here serves lookups, and is the newer of the two if a worker has
died before it published that message.

The JSON's field ``recent`` lists the members whose runs were published last. No other store knows a
run until a worker has claimed it, so ``notify recover`` needs that list to find lost runs. Older
members need not be listed: the broadcast's message queues up behind the page that it has just
published, so the runs of earlier pages have been claimed.
"""

import json
from collections.abc import Iterable
from dataclasses import asdict
from datetime import datetime
from typing import Any, Final, NamedTuple

from notify.core.time.times import instant
from notify.core.workflows.broadcasts import FanOutProgress
from notify.stores.ledger.partitions import Partition, Partitions
from notify.stores.ledger.scripts import RecordField
from notify.stores.redis.commands import Command, Script
from notify.stores.redis.connection import SharedRedis

# A member's key is the hash of the person's id. ``recent`` joins such keys without a separator.
_KEY_LENGTH: Final = 32
_RECENT_MEMBERS: Final = 750

# Stores the progress, and appends the new members' keys to ``recent``. It also resets the count of
# workers that died on this broadcast. Too many deaths end a message as the suspected cause, which
# must not happen to a broadcast that advances.
# KEYS: the progress and the broadcast's record in the ledger.
# ARGV: the JSON, the seconds to keep it, and the new members' keys.
_ADVANCE: Final = Script(f"""
local progress, before = cjson.decode(ARGV[1]), cjson.decode(redis.call('GET', KEYS[1]) or '{{}}')
progress.recent = string.sub((before.recent or '') .. ARGV[3], -{_RECENT_MEMBERS * _KEY_LENGTH})
local time = redis.call('TIME')
progress.recent_at = string.format('%.0f', time[1] * 1000000 + time[2])
redis.call('SET', KEYS[1], cjson.encode(progress), 'EX', ARGV[2])
if redis.call('TYPE', KEYS[2])['ok'] == 'hash' then
  redis.call('HDEL', KEYS[2], '{RecordField.WORKER_DEATHS}')
end
""")


class RecentMembers(NamedTuple):
    """The sorted keys of the members whose runs were published last, and the time of the last page.

    ``audience`` is an upper bound of the audience's size when the broadcast began.
    """

    keys: list[str]
    at: datetime
    audience: int


class FanOuts:
    """Stores the progress of broadcasts. Thread-safe. Methods raise ``LedgerUnavailable``."""

    def __init__(self, redis: SharedRedis, *, prefix: str) -> None:
        self._partitions = Partitions(redis, prefix=prefix)

    def get(self, id: str) -> FanOutProgress | None:
        stored = self._read(id)
        return FanOutProgress.from_dict(stored) if stored else None

    def recent(self, id: str) -> RecentMembers | None:
        """Returns the members whose runs a broadcast has published most recently.

        Returns None if no members are stored, as when release 0.4 has published the last page.
        """
        if not (text := (stored := self._read(id)).get("recent")):
            return None
        keys = {text[n : n + _KEY_LENGTH] for n in range(0, len(text), _KEY_LENGTH)}
        return RecentMembers(sorted(keys), instant(str(stored["recent_at"])), stored["audience"])

    def _read(self, id: str) -> dict[str, Any]:
        partition = self._partitions.of(id)
        stored: Command[str | None] = Command("GET", _key(partition, id), read_only=True)
        self._partitions.execute(partition.own(stored))
        return dict(json.loads(stored.reply or "{}"))

    def advance(
        self, id: str, progress: FanOutProgress, *, keep: float, members: Iterable[str] = ()
    ) -> None:
        """Stores a broadcast's progress for ``keep`` seconds.

        ``members`` are the keys of the members whose runs have just been published.
        """
        partition = self._partitions.of(id)
        keys = _key(partition, id), partition.key(id)
        arguments = json.dumps(asdict(progress)), max(1, int(keep)), "".join(members)
        self._partitions.run(partition, _ADVANCE, keys, arguments)


def _key(partition: Partition, id: str) -> str:
    return f"{partition.prefix}:fan-out:{id}"
