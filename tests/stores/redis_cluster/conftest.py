"""A ledger with keys of its own, on a cluster and at home."""

from contextlib import ExitStack
from uuid import uuid4

import pytest

from notify.config import RedisSettings, Settings
from notify.stores import Stores
from tests.support.redis.ledger_driver import LedgerDriver


class Site:
    """Opens what a process of one deployment would open, with or without ``cluster_url``."""

    def __init__(self, redis_url, cluster, archive_url, stack):
        self.cluster = cluster
        self.prefix = f"t{uuid4().hex[:8]}"
        self._redis_url = redis_url
        self._archive_url = archive_url
        self._stack = stack

    def stores(self, *, clustered=True, **options):
        values = {"url": self._redis_url, "prefix": self.prefix, "timeout": 30} | options
        redis = RedisSettings(cluster_url=self.cluster.url if clustered else None, **values)
        settings = Settings.model_validate({"redis": redis, "archive": {"url": self._archive_url}})
        return self._stack.enter_context(Stores(settings))

    def driver(self, stores=None, **options):
        stores = stores or self.stores(**options)
        return LedgerDriver(ledger=stores.ledger, raw=stores.redis.client, prefix=self.prefix)


@pytest.fixture
def site_on(redis_url, tmp_path):
    with ExitStack() as stack:
        yield lambda cluster: Site(redis_url, cluster, f"sqlite:///{tmp_path}/a.sqlite3", stack)


@pytest.fixture
def site(site_on, redis_cluster):
    return site_on(redis_cluster)
