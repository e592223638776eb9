"""The partition of an id. The ledger on a cluster and the archive's writers divide ids alike."""

from hashlib import sha1
from typing import Final

PARTITIONS: Final = 16


def partition_of(id: str) -> int:
    """Returns a number below ``PARTITIONS``. It is a stored format."""
    return partition_of_hash(sha1(id.encode(errors="replace"), usedforsecurity=False).digest())


def partition_of_hash(id_hash: bytes) -> int:
    """Returns an id's partition from the id's SHA-1, of which a tombstone keeps twelve bytes."""
    return id_hash[11] % PARTITIONS
