"""A ledger with keys of its own."""

from collections.abc import Iterator
from uuid import uuid4

import pytest
import redis

from notify.ledger import Ledger, SharedRedis
from tests.ledger.driver import LedgerDriver


@pytest.fixture
def raw(redis_url: str) -> Iterator[redis.Redis]:
    client = redis.Redis.from_url(redis_url, decode_responses=True)
    yield client
    client.close()


@pytest.fixture
def driver(redis_url: str, raw: redis.Redis) -> Iterator[LedgerDriver]:
    prefix = f"t{uuid4().hex[:8]}"
    ledger = Ledger(SharedRedis(redis_url, 1.0), prefix=prefix)
    ledger.mark()
    yield LedgerDriver(ledger=ledger, raw=raw, prefix=prefix)
    ledger.close()
