"""Counts the round trips to Redis that this process makes."""

from contextlib import contextmanager
from unittest.mock import patch

from redis.connection import AbstractConnection

PERIODIC = 6
"""At most so many come on top of a call's own, such as to count the replicas or read the clock."""


@contextmanager
def round_trips():
    """Yields a list that gets one item for each."""
    sent, send = [], AbstractConnection.send_packed_command

    def counted(connection, command, *more, **options):
        sent.append(command)
        send(connection, command, *more, **options)

    with patch.object(AbstractConnection, "send_packed_command", counted):
        yield sent
