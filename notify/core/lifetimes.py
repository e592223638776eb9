"""How long a pooled connection to Redis, RabbitMQ, PostgreSQL or a provider is used."""

import time

LIFETIME = 300.0
"""Seconds. Its successor looks the server's name up again, and so follows a changed address."""


def has_expired(opened: float) -> bool:
    """Whether a connection that was opened then (``time.monotonic``) must be replaced."""
    return time.monotonic() - opened > LIFETIME
