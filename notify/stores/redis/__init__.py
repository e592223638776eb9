"""The Redis client that all of Notify's stores share. It knows none of their keys.

``connection`` talks to one server or its sentinels, and ``cluster`` to the shards of a cluster.
``commands`` joins calls into one round trip, and ``durability`` waits until writes are on disk or
on replicas. ``clock`` reads the server's time. The package uses redis-py, and ``redis_internals``
has the workarounds for that library.
"""
