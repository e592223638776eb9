"""A ledger with keys of its own. Import ``on_cluster.connect`` with these fixtures."""

from collections.abc import Iterator
from contextlib import closing
from uuid import uuid4

import pytest
import redis

from notify.stores.ledger import Ledger
from tests.support.redis.ledger_driver import LedgerDriver
from tests.support.redis.on_cluster import ClusterView


@pytest.fixture
def raw(redis_url: str, cluster_url: str | None, connect) -> Iterator[redis.Redis]:
    if cluster_url:
        with closing(connect(redis_url)) as shared, closing(ClusterView(shared)) as view:
            yield view
        return
    client = redis.Redis.from_url(redis_url, decode_responses=True)
    yield client
    client.close()


@pytest.fixture
def driver(redis_url: str, raw: redis.Redis, connect) -> Iterator[LedgerDriver]:
    prefix = f"t{uuid4().hex[:8]}"
    ledger = Ledger(connect(redis_url, 1.0), prefix=prefix)
    ledger.mark()
    yield LedgerDriver(ledger=ledger, raw=raw, prefix=prefix)
    ledger.close()
