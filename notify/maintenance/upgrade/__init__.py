"""Converts what earlier releases have stored. ``notify prepare`` runs its ``steps``.

- ``schedules``, ``schedule_tables``: the schedules of 0.1
- ``release_0_4``: the cancellations and digests' items of 0.4 and earlier
- ``interrupted``: parents that 0.6 and earlier stored as unknown
- ``leftovers``: rows that earlier releases did not erase or mask

Only conversions that run once are here. A process that meets unconverted data loses none of it, and
the code that reads an old form stands beside the code that reads the current one. The archive's
schema has its own ``stores.archive.migrations``.

Touches Redis and the archive, and counts the messages in RabbitMQ.
"""
