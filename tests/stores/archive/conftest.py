from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pytest

from notify.stores.archive import DeadLetterStore, RecordStore
from tests.stores.archive.rabbit import Rabbit
from tests.support.archive.postgres import PostgresServer


@pytest.fixture
def rabbit(vhost: Any) -> Rabbit:
    """A virtual host with our topology and policies."""
    declared = Rabbit(vhost.url, vhost.name, vhost.servers.management_url)
    declared.limit_deliveries()
    declared.declare()
    return declared


@pytest.fixture
def empty_postgresql(archive_url: str, postgres: PostgresServer) -> Iterator[str]:
    """A database without tables beside that of the archive."""
    with postgres.database(empty=True) as url:
        yield url


@pytest.fixture
def store(archive_url: str) -> Iterator[DeadLetterStore]:
    with closing(DeadLetterStore(archive_url)) as opened:
        opened.create()
        yield opened


@pytest.fixture
def records(store: DeadLetterStore, archive_url: str) -> Iterator[RecordStore]:
    with closing(RecordStore(archive_url)) as opened:
        yield opened
