"""Connections to RabbitMQ by py-amqp, for tests that look at it as any client would."""

from typing import Any

from kombu.connection import Connection


def connect(url: str, *, connect_timeout: float, read_timeout: float) -> Any:
    """Kombu only reads the URL."""
    options = {"read_timeout": read_timeout, "write_timeout": read_timeout}
    settings = Connection(
        url, heartbeat=0, connect_timeout=connect_timeout, transport_options=options
    )
    return settings.transport.establish_connection()


def drop(connection: Any) -> None:
    """Closes its socket at once."""
    connection.collect()
