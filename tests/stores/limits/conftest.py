"""Limits with keys of their own."""

from collections.abc import Iterator
from uuid import uuid4

import pytest
import redis

from notify.stores.limits import Limits
from notify.stores.redis.connection import SharedRedis
from tests.stores.limits.driver import Clock, LimitsDriver


@pytest.fixture
def raw(redis_url: str) -> Iterator[redis.Redis]:
    client = redis.Redis.from_url(redis_url, decode_responses=True)
    yield client
    client.close()


@pytest.fixture
def prefix() -> str:
    return f"t{uuid4().hex[:8]}"


@pytest.fixture
def limits(redis_url: str, prefix: str) -> Iterator[Limits]:
    """By the Redis server's clock."""
    with_its_clock = Limits(SharedRedis(redis_url), prefix=prefix)
    yield with_its_clock
    with_its_clock.close()


@pytest.fixture
def clock() -> Clock:
    return Clock()


@pytest.fixture
def driver(redis_url: str, raw: redis.Redis, prefix: str, clock: Clock) -> Iterator[LimitsDriver]:
    """By a clock that stands still."""
    shared = SharedRedis(redis_url)
    limits = Limits(shared, prefix=prefix, clock=clock, chance=lambda: 0.625)
    yield LimitsDriver(limits=limits, shared=shared, clock=clock, raw=raw, prefix=prefix)
    limits.close()
