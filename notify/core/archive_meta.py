"""The rows of the archive's table ``meta`` by which Redis and the archive are compared.

The names are a stored format. Workers read them without the archive's libraries.
"""

from typing import Final

IDENTITY: Final = "identity"
"""Tells this archive, with its backups and copies, from every other."""
EARLIER_ARCHIVE: Final = 1
"""The identity of an archive that an earlier release has filled, so that its backups share it."""
LAST_CONSENT: Final = "consent"
LAST_RECORD: Final = "changes"
"""The numbers of the last change to consent, and to a record."""
CHECKPOINT: Final = "changes_checkpoint"
"""See ``archive.records.counter``."""
COUNTER: Final = "redis_counter"
"""A value that Redis has made durable, see ``ledger.counters``."""
COUNTED: Final = "redis_counted"
"""The sum of ``LAST_CONSENT`` and ``LAST_RECORD`` before that counter was last raised."""
RECOVERED_BROKER: Final = "recovered_broker"
"""When the queues were created whose predecessors' loss has been recovered, in microseconds."""


def partition_counter(number: int) -> str:
    """Like ``COUNTER``, for a partition on a cluster."""
    return f"{COUNTER}:{number}"
