"""What the stores hold, to search it for personal data."""

from sqlalchemy import select

from notify.stores.archive.schema import METADATA


def contents(stores):
    """Yields the store, the name and the content of each key and table. Keys lose their prefix."""
    redis, prefix = stores.redis.client, f"{stores.settings.redis.prefix}:"
    read = {
        "string": redis.get,
        "hash": redis.hgetall,
        "zset": lambda key: redis.zrange(key, 0, -1),
        "stream": redis.xrange,
        "set": redis.smembers,
        "list": lambda key: redis.lrange(key, 0, -1),
        "none": lambda key: "expired meanwhile",
    }
    for key in redis.scan_iter(f"{prefix}*", count=10_000):
        yield "Redis", key.removeprefix(prefix), read[redis.type(key)](key)
    with stores.database.reading() as connection:
        for table in METADATA.sorted_tables:
            yield "SQL", table.name, [*map(tuple, connection.execute(select(table)))]


def everything(stores):
    """All that Redis and the archive hold, as text."""
    return str([(name, content) for _, name, content in contents(stores)])
