"""The archiver: the process that fills the archive, and acts on what the archive holds.

``process`` lists its jobs, which ``jobs`` runs in threads:

- ``archiver`` takes dead letters and receipts from RabbitMQ (through ``consumer``) in batches.
  Dead letters pass through ``letters`` on their way into the archive.
- ``poller`` polls Redis and the archive for the other jobs, and wakes those that have work.
- ``mover`` moves the workers' records from Redis.
- ``settling`` stores receipts, and applies their effects to Redis.
- ``inbox`` stores the items of the in-app inbox, which ``archiver`` takes from their queue.
- ``callbacks`` publishes the outbox of status callbacks.
- ``reply_texts`` turns SMS replies into callbacks, and ``sequence_replies`` into acknowledgements.
- ``retention`` purges old data.

No job starts while Redis belongs to another archive. ``ownership`` decides that, and ``standing``
acts on it. ``wrong_archive`` stops a command in the same case.

The SQL that these jobs run is in ``archive``.
"""
