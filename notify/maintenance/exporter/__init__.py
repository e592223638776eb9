"""``notify exporter``: the process that measures what belongs to no worker.

``process`` samples RabbitMQ and Redis for Prometheus, and ``heartbeat`` publishes the notifications
that show whether the workers are sending.
"""
