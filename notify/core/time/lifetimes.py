"""How long a pooled connection to Redis, RabbitMQ, PostgreSQL or a provider is used."""

import time

LIFETIME = 300.0
"""A connection's maximum age in seconds. The next connection looks the server's name up again, and
so follows a changed address."""


def has_expired(opened: float) -> bool:
    """Whether a connection is too old to reuse. ``opened`` is a value of ``time.monotonic``."""
    return time.monotonic() - opened > LIFETIME
