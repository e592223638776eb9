"""What the stores hold, to search it for personal data."""

from sqlalchemy import select

from notify.archive.schema import METADATA


def everything(stores):
    """All that Redis and the archive hold, as text."""
    redis = stores.redis.client
    read = {
        "string": redis.get,
        "hash": redis.hgetall,
        "zset": lambda key: redis.zrange(key, 0, -1),
        "stream": redis.xrange,
        "set": redis.smembers,
        "list": lambda key: redis.lrange(key, 0, -1),
        "none": lambda key: "expired meanwhile",
    }
    keys = redis.scan_iter(f"{stores.settings.redis.prefix}:*", count=10_000)
    found = [(key, read[redis.type(key)](key)) for key in keys]
    with stores.database.reading() as connection:
        found += [connection.execute(select(table)).all() for table in METADATA.sorted_tables]
    return str([[tuple(row) for row in each] if isinstance(each, list) else each for each in found])
