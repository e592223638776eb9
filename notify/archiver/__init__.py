"""The archiver: the process that fills the archive (the SQL database), and acts on what it holds.

Workers leave their results in Redis and RabbitMQ, and the archiver stores them. ``process`` lists
its jobs, which run in threads. These are the main ones:

- ``archiver`` takes dead letters (undeliverable messages) and receipts (providers' delivery
  reports) from RabbitMQ in batches, through ``consumer``. Dead letters pass through ``letters`` on
  their way into the archive.
- ``poller`` polls Redis and the archive for the other jobs, and wakes those that have work.
- ``mover`` moves the workers' records from Redis.
- ``settling`` stores receipts, and applies their effects to Redis.
- ``inbox`` stores the items of the in-app inbox, which ``archiver`` takes from their queue.
- ``callbacks`` publishes the outbox of status callbacks (webhooks to applications).
- ``reply_texts`` turns SMS replies into callbacks, and ``sequence_replies`` ends the series of
  reminders that they answer.
- ``retention`` purges old data.

A site's Redis belongs to exactly one archive, so an archiver that is configured with a different
database starts no job. ``ownership`` decides that, and ``standing`` acts on it. ``wrong_archive``
stops a command in the same case.

The SQL that these jobs run is in ``archive``.
"""
