"""The worker process: takes messages from RabbitMQ, and gives each to a pipeline of ``delivery``.

A message passes ``celery_internals`` (Celery's side), ``pool`` and ``queue`` (a greenlet on the
event loop). ``process`` starts the worker, ``assembly`` builds its pipelines, and ``watchdog`` ends
it when it only looks alive.

Touches RabbitMQ through Celery, kombu and py-amqp, and systemd through ``telemetry``. It starts a
child process for a message that is suspected of being poison.
"""
