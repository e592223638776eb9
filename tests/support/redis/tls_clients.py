"""Each way in which Notify connects to Redis over TLS."""

from contextlib import closing

from redbeat.schedulers import get_redis

from notify.config import RedisSettings, Settings
from notify.schedules.beat.scheduler import beat_app
from notify.stores.redis.connection import open_redis


def by_the_client(url: str) -> None:
    with closing(open_redis(url, 2.0)) as client:
        client.ping()


def by_sentinels(url: str) -> None:
    """The first to be asked is a sentinel."""
    by_the_client(url.replace("rediss:", "rediss+sentinel:").replace("/0", "/main/0"))


def by_the_beat(url: str) -> None:
    with closing(get_redis(beat_app(Settings(redis=RedisSettings(url=url))))) as client:
        client.ping()
