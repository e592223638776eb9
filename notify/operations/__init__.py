"""What operators ask about a running system, and the exporter that tells Prometheus.

- ``status``, ``dead_letters``: what happened to one notification, as data and as text
- ``queues``: depth and age of each queue, and why a worker has paused
- ``cancel``, ``retry``: stopping what has not left yet, and ending the wait for a retry
- ``doctor``: checks of the configuration, the servers and this machine
- ``exporter``, ``heartbeat``: the process that measures what belongs to no worker
- ``privacy``, ``person``: finding, exporting and erasing one person's data

Called by ``cli``.

Touches RabbitMQ, Redis and the archive, through the rooms that own them. The doctor also reads file
modes and runs ``systemctl show``. Only cancelling, retrying, erasing and heartbeats change
anything. Imports no third-party package.
"""
