"""Assigns each notification's id to one of 16 partitions, by a hash of the id.

On a Redis cluster, the partition decides where the ledger (the delivery state of each id) keeps the
id. The writers of the SQL archive divide their work by the same partitions.
"""

from hashlib import sha1
from typing import Final

PARTITIONS: Final = 16


def partition_of(id: str) -> int:
    """Returns an id's partition, from 0 to 15. Stored data depends on it, so it must not change."""
    return partition_of_hash(sha1(id.encode(errors="replace"), usedforsecurity=False).digest())


def partition_of_hash(id_hash: bytes) -> int:
    """Returns an id's partition from the id's SHA-1, or from the first twelve bytes of that hash.

    Those bytes are all that remains of an id in a tombstone, the compact form of a finished entry
    in the ledger.
    """
    return id_hash[11] % PARTITIONS
