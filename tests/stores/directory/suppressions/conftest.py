"""Suppressions with keys of their own."""

from collections.abc import Iterator
from contextlib import closing
from uuid import uuid4

import pytest
import redis

from notify.stores.directory.suppressions import SuppressionList
from notify.stores.redis.connection import SharedRedis
from tests.support.directory.suppression_values import Clock


@pytest.fixture
def raw(redis_url: str) -> Iterator[redis.Redis]:
    client = redis.Redis.from_url(redis_url, decode_responses=True)
    yield client
    client.close()


@pytest.fixture
def prefix() -> str:
    return f"t{uuid4().hex[:8]}"


@pytest.fixture
def clock() -> Clock:
    return Clock()


@pytest.fixture
def shared(redis_url: str) -> Iterator[SharedRedis]:
    with closing(SharedRedis(redis_url)) as opened:
        yield opened


@pytest.fixture
def suppressions(shared: SharedRedis, prefix: str, clock: Clock) -> SuppressionList:
    """By a clock that stands still."""
    return SuppressionList(shared, prefix=prefix, clock=clock)
