"""What operators ask about a running system, and the exporter that tells Prometheus.

- ``status``: looks up the ``story`` of one notification; ``short_ids`` and ``find`` find it
- ``timeline``, ``advice``: its history and what to do, for the command line and the console
- ``status_report``, ``dead_letters``: a notification and a dead letter, as JSON and as text
- ``queues``: depth and age of each queue, and why a worker has paused
- ``cancel``, ``retry``: stopping what has not left yet, and ending the wait for a retry
- ``doctor``: checks of the configuration, the servers and this machine
- ``exporter``, ``heartbeat``: the process that measures what belongs to no worker
- ``people``, ``person_facts``, ``people_files``: the stored people, as JSON and as files
- ``privacy``, ``privacy_people``, ``person``: finding, exporting and erasing one person's data

Touches RabbitMQ, Redis and the archive through their packages. The doctor also reads file
modes and runs ``systemctl show``. Only cancelling, retrying, erasing and heartbeats change
anything. Imports no third-party package.
"""
