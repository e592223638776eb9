"""``PARTITION:again:ID``: the copy of a sent message, for a second try at another provider.

RECORD stores it with the outcome. It is also the permit: CLAIM grants generation 2 of a sent id
only by deleting it. So deleting the copy stops a second try that is already queued.
"""

import json
from collections.abc import Collection
from datetime import datetime
from typing import Final, NamedTuple

from notify.core.message import Envelope, decode, encode_parts
from notify.stores.ledger.base import milliseconds
from notify.stores.ledger.partitions import Partition, Partitions
from notify.stores.redis.connection import Command

_encode: Final = json.JSONEncoder(separators=(",", ":")).encode


class SecondTry(NamedTuple):
    """The ``envelope`` to publish if the message is undelivered before ``until``.

    That is in so many ``seconds``.
    """

    envelope: Envelope
    until: datetime
    seconds: float

    def to_argument(self) -> str:
        """The milliseconds to keep the copy, a space, and its stored value."""
        return f"{max(1, milliseconds(self.seconds))} {_encode(encode_parts(self.envelope))}"


class SecondTries:
    """Reads and deletes the copies. Thread-safe. Methods raise ``LedgerUnavailable``."""

    def __init__(self, partitions: Partitions) -> None:
        self._partitions = partitions

    def get(self, id: str) -> Envelope | None:
        partition = self._partitions.of(id)
        read = Command[str | None]("GET", _key(partition, id), read_only=True)
        self._partitions.execute(partition.own(read))
        return decode(*json.loads(read.reply)) if read.reply else None

    def existing(self, ids: Collection[str]) -> set[str]:
        """Returns those of the ids that have a copy, in one round trip."""
        reads = {
            id: partition.own(Command[int]("EXISTS", _key(partition, id), read_only=True))
            for partition, own in self._partitions.group(ids).items()
            for id in own
        }
        if reads:
            self._partitions.execute(*reads.values())
        return {id for id, read in reads.items() if read.reply}

    def drop(self, *ids: str) -> None:
        """Deletes the copies, and waits for the replicas."""
        for partition, own in self._partitions.group(ids).items():
            self._partitions.confirm(partition, drop_command(partition, own))


def drop_command(partition: Partition, ids: Collection[str]) -> Command[int]:
    """Returns the command that deletes the copies of these ids, which are in the partition."""
    return Command("DEL", *(_key(partition, id) for id in ids))


def _key(partition: Partition, id: str) -> str:
    return f"{partition.prefix}:again:{id}"
