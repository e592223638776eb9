"""The names of the rows in ``meta``, a table of named integers in the archive (the SQL database).

Notify compares these integers with values in Redis. That shows whether one of the two stores has
lost data or was restored from a backup, and whether they belong to the same installation. The names
are stored, so they must not change. They are defined here because workers read the rows without
loading the archive's libraries.
"""

from typing import Final

IDENTITY: Final = "identity"
"""The row that identifies this archive. Backups and copies of the archive share its value."""
EARLIER_ARCHIVE: Final = 1
"""The ``IDENTITY`` of every archive that release 0.5 or earlier has created, and of its backups."""
LAST_CHANGE: Final = "consent"
LAST_RECORD: Final = "changes"
"""``LAST_CHANGE`` is the row with the sequence number of the last change to the directory (people,
preferences, tenants and the like). ``LAST_RECORD`` is the same for the records of notifications.
"""
CHECKPOINT: Final = "changes_checkpoint"
"""The row with a checkpoint of the records' change counter; see ``archive.records.counter``."""
COUNTER: Final = "redis_counter"
"""The row with the last value of a counter in Redis that is known to be durable there. If Redis has
a lower value, it has lost data; see ``stores.ledger.counters``.
"""
COUNTED: Final = "redis_counted"
"""The row with the sum of ``LAST_CHANGE`` and ``LAST_RECORD`` when ``COUNTER`` was last raised. A
larger sum means that the archive has changed since, and that the counter must be raised again.
"""
RECOVERED_BROKER: Final = "recovered_broker"
"""The row that marks a loss of RabbitMQ's queues as recovered. Its value is the time at which the
new queues were created, in microseconds."""
WAITED_FOR: Final = "waited_for"
"""The row that is set if this archive's archiver (the process that writes to it) had to stand by,
because another archive was the active one. Its value is the other archive's ``IDENTITY``.
"""


def partition_counter(number: int) -> str:
    """Returns the name of the ``COUNTER`` row for one partition of the data on a Redis cluster."""
    return f"{COUNTER}:{number}"
