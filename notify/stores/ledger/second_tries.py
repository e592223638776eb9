"""Keeps a copy of a sent message in Redis, so that it can be tried again at another provider.

A provider may accept an SMS or WhatsApp message, and later report it as undelivered. Notify can
then send it through another provider, which is called a *second try*. By then RabbitMQ has deleted
the message, so the Lua script ``RECORD`` stores a copy together with the first outcome, under
``PARTITION:again:ID``. The archiver process publishes the copy when such a report arrives.

The copy is also the permission for the second try. The script ``CLAIM`` lets a worker send an id
that is already sent only if the copy exists, and then deletes the copy. So deleting the copy stops
a second try that is already queued.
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
    """The message (``envelope``) to publish if the first try is reported undelivered by ``until``.

    ``seconds`` is the time from now to ``until``, for which Redis keeps the copy.
    """

    envelope: Envelope
    until: datetime
    seconds: float

    def to_argument(self) -> str:
        """Returns the argument for ``RECORD``: milliseconds to keep the copy, a space, the copy."""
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
        """Returns the ids for which a copy exists, in one round trip."""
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
