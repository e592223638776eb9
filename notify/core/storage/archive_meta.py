"""The rows of the archive's table ``meta`` by which Redis and the archive are compared.

The names are a stored format. Workers read them without the archive's libraries.
"""

from typing import Final

IDENTITY: Final = "identity"
"""The row that identifies this archive. Backups and copies of the archive share its value."""
EARLIER_ARCHIVE: Final = 1
"""The fixed identity of an archive that 0.5 or earlier has made. Its backups share it."""
LAST_CHANGE: Final = "consent"
LAST_RECORD: Final = "changes"
"""The rows with the sequence numbers of the last change to the directory, and to a record."""
CHECKPOINT: Final = "changes_checkpoint"
"""The row with a checkpoint of the records' change counter; see ``archive.records.counter``."""
COUNTER: Final = "redis_counter"
"""The row with a counter value that Redis has made durable; see ``stores.ledger.counters``."""
COUNTED: Final = "redis_counted"
"""The row with the sum of ``LAST_CHANGE`` and ``LAST_RECORD`` before ``COUNTER`` was last
raised."""
RECOVERED_BROKER: Final = "recovered_broker"
"""The row that marks a loss of RabbitMQ's queues as recovered. Its value is the time at which the
new queues were created, in microseconds."""
WAITED_FOR: Final = "waited_for"
"""The row with the identity of the archive whose archiver made this archive's archiver wait."""


def partition_counter(number: int) -> str:
    """Returns the name of the ``COUNTER`` row for a ledger partition on a Redis cluster."""
    return f"{COUNTER}:{number}"
