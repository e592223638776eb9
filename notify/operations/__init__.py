"""Inspects, changes and repairs a running system, and exports its metrics to Prometheus.

- ``lookup``: the status and history of notifications and dead letters
- ``directory``: people, tenants, topics, endpoints, inboxes, consent and erasure
- ``sequences``: their status and their endings
- ``queues``: depth and age of each queue, and why a worker has paused
- ``cancelling``, ``retry``: stopping what has not left yet, and ending the wait for a retry
- ``backup``, ``recovery``: taking backups, and reconciling the stores after a loss or a restore
- ``clock``: the wait for a synchronized clock at boot
- ``doctor``: checks of the configuration, the servers and this machine
- ``exporter``, ``heartbeat``: the process that measures what belongs to no worker

Touches RabbitMQ, Redis and the archive through their packages. The doctor also reads file
modes and runs ``systemctl show``.
"""
