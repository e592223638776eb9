"""Lets the tests of the ledger run unchanged with ``ops/test --cluster``.

They name keys as a single Redis has them. ``ClusterView`` finds each one in its partition.
"""

import re
from functools import partial

import pytest
import redis

from notify.stores.ledger.partitions import Partitions
from notify.stores.redis.cluster import ClusteredRedis
from notify.stores.redis.connection import SharedRedis
from tests.support.redis.ledger_driver import ID

_OF_PARTITION = re.compile(r"([^:]+):(n:(.*)|marker|records)")


class ClusterView:
    """Has the methods of redis-py that take a key first. Marker and stream are those of ``ID``."""

    def __init__(self, shared):
        self._shared = shared
        url = shared.cluster.url_of(shared.cluster.shard_of("any"))
        self._cluster = redis.RedisCluster.from_url(url, decode_responses=True, protocol=2)

    def __getattr__(self, name):
        return partial(self._call, name)

    def close(self):
        self._cluster.close()

    def _call(self, name, key, *arguments, **options):
        client = self._shared.client
        if found := _OF_PARTITION.fullmatch(key):
            partition = Partitions(self._shared, prefix=found[1]).of(found[3] or ID)
            client, key = self._cluster, f"{partition.prefix}:{found[2]}"
        return getattr(client, name)(key, *arguments, **options)


@pytest.fixture(autouse=True)
def connect(request, redis_url, cluster_url, monkeypatch):
    """Returns ``SharedRedis``, or what stands for it here and in the test's own module."""
    if cluster_url is None:
        return SharedRedis

    def clustered(url, timeout=2.0):
        # On a busy machine, a timeout would suspend a partition.
        return ClusteredRedis(url, cluster_url, max(timeout, 30))

    monkeypatch.setattr(request.module, "SharedRedis", clustered, raising=False)
    return clustered
