"""The worker: takes notifications from RabbitMQ and carries them to a provider.

A message passes ``celery_internals`` (Celery's side), ``queue`` (a greenlet on the event loop),
``claiming`` (reserve, claim), ``pipeline`` (send, decide, record) and ``providers``. Read
``pipeline`` first. ``worker`` puts the process together, and ``watchdog`` ends it when it only
looks alive.

Touches RabbitMQ through Celery, kombu and py-amqp (consuming) and ``broker`` (publishing), Redis
through ``ledger`` and ``limits``, gateways through ``providers``, and systemd through
``telemetry``. It starts a child process for a message that is suspected of being poison.
"""
