"""A ledger with keys of its own."""

from tests.support.redis.ledger_fixtures import driver, raw
from tests.support.redis.on_cluster import connect

__all__ = ["connect", "driver", "raw"]
