"""``notify drill``: break things on purpose while notifications flow, then count.

``run`` conducts a drill from a ``plan``. It starts a ``site``, publishes the ``traffic`` and
injects the ``faults``. Then ``tally`` judges what arrived, and ``report`` shows the result.
``excuses`` says which notifications need not arrive. ``power_loss`` ends redis-restart.
``disk``, ``hosts``, ``replay`` and ``receipts`` each serve one drill: full-disk, host-loss,
outage-replay and receipts. ``shards`` and ``stopping`` serve shard-loss. The drill people counts
runs, so it has its own ``people_run``, ``people_traffic`` and ``people_tally``, on which
``broadcast_run`` builds. The drills disaster and noisy-sender have packages of their own.

The drill host-loss makes network namespaces, and runs a PostgreSQL in one.
"""
