"""Notices that Redis, RabbitMQ or the SQL archive has lost data, and restores Redis's directory.

The *directory* is the people, preferences and suppressions, whose history the archive also keeps.
Any loss in Redis is called a *restore*, whether Redis was started from a backup, was emptied, or
has lost its last writes. Sending then pauses until Redis has its data again, which is a *hold*.

The table lists the signs that show a loss. Each detects a kind of loss that no other does. The
first five are fields of the Redis hash that ``directory.loss_watch`` describes. The others are kept
with the store that they describe.

| Sign, and its module         | Written by   | Read by            | Only it finds                 |
|------------------------------|--------------|--------------------|-------------------------------|
| Position in the change log   | the archiver | each claim, the    | lost changes that are newer   |
| ``sync``                     |              | archiver, a start  | than the durable counter      |
| Durable counter              | the archiver | each claim, the    | an older Redis that lacks     |
| ``ledger.counters``          |              | archiver, a start  | only results                  |
| Backup's mark                | a backup, in | each claim, the    | all stores restored from one  |
| ``snapshots``                | its snapshot | archiver           | backup                        |
| Archive's identity           | the archiver | the archiver, a    | another archive, whose        |
| ``archive_identity``         |              | start, recover     | numbers mean something else   |
| Records' checkpoint          | the archiver | the doctor, the    | an archive that is older      |
| ``archive.records.counter``  |              | exporter, recover  | than Redis                    |
| Partitions' markers          | each claim   | each claim, the    | lost claims that the archive  |
| ``ledger.scripts``           |              | doctor, recover    | never had                     |
| Workers' notes               | each worker  | each worker, a     | a restart that may have lost  |
| ``ledger.worker_notes``      |              | redelivery's claim | claims that no survivor saw   |
| Missing queues               | whoever      | the doctor, the    | a deleted queue, or an empty  |
| ``queue_losses``             | declares     | exporter, recover  | RabbitMQ                      |
| Queues' identities           | whoever      | whoever declares,  | queues that were replaced     |
| ``queue_identities``         | declares     | recover            | after Redis's snapshot        |
| Newest results               | the workers  | recover            | an older Redis, if the        |
| ``recovery.evidence``        |              |                    | archive has no counter        |
| Records older than any queue | the archiver | recover            | a replaced RabbitMQ beside an |
| ``recovery.evidence``        |              |                    | empty Redis                   |

A "claim" is the Redis script by which a worker takes a notification before sending it. The archiver
is the process that writes the archive. The doctor is ``notify doctor``, the exporter serves the
metrics, and "whoever declares" is any process that declares RabbitMQ's queues. "A start" is
``loss_check``, which a worker or the scheduler calls when it starts. "Recover" is ``notify
recover``, in ``maintenance.recovery``, which repairs what the signs have found.
"""
