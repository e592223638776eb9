"""Digests, with a Redis that is killed and loses the end of its append-only file."""

import os
import time
from dataclasses import replace

import pytest

from notify.core.directory.person import person_key
from notify.errors import LedgerUnavailable
from notify.local.servers import PrivateServers
from tests.support.waiting import eventually
from tests.support.workflows.digests import send_item, until_all_listed, write_digest
from tests.support.workflows.people_site import people_site

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.slow]

# With "appendfsync everysec", a power failure can take the writes of so many seconds.
MOST_LOST = 2.0
TRIES = 10


class PowerFailure:
    """Can undo what Redis writes from now on, but never more than a real failure could."""

    def __init__(self, redis):
        self.redis = redis
        (self.file,) = (p for p in redis.directory.rglob("*.aof") if ".base." not in p.name)
        self.sizes = [self.sample()]

    def sample(self):
        return time.monotonic(), self.file.stat().st_size

    def strike_when(self, condition):
        """Kills and restarts Redis as soon as the condition holds, and returns what it has lost."""

        def holds():
            self.sizes.append(self.sample())
            try:
                return condition()
            except LedgerUnavailable:  # a connection from before the last failure
                return False

        eventually(holds, "the write that is to be lost", 90)
        self.redis.stop_redis(kill=True)
        self.sizes.append(self.sample())
        kept = next(size for at, size in self.sizes if at >= self.sizes[-1][0] - MOST_LOST)
        lost = self.file.read_bytes()[kept:]
        os.truncate(self.file, kept)
        self.redis.start_redis()
        return lost


@pytest.mark.promise
def test_each_item_is_sent_once_although_redis_loses_a_join_and_a_close(tmp_path, servers):
    redis = PrivateServers(tmp_path / "redis", rabbitmq=False, fresh=True)
    with (
        redis as own,
        people_site(tmp_path, replace(servers, redis_url=own.redis_url)) as site,
    ):
        email = site.config / "channels/email.toml"
        email.write_text(email.read_text().replace('"archive"', '"resend"'))
        who, workflow = site.someone(), write_digest(site, 'wait = "1s"')
        digests, numbers = site.stores.digests, []
        site.start_worker()

        def send():
            numbers.append(len(numbers) + 1)
            return send_item(site, who, workflow, numbers[-1])

        def lose_a_join():
            failure, item = PowerFailure(redis), send()
            return f"digest-of:{item}".encode() in failure.strike_when(
                lambda: digests.membership(item)
            )

        def lose_a_close():
            failure, item = PowerFailure(redis), send()
            lost = failure.strike_when(
                lambda: (joined := digests.membership(item)) and joined.digest.closed_at
            )
            send()  # finds the digest open again, unless the worker closes it first
            return b"\r\nclosed\r\n" in lost

        assert any(lose_a_join() for _ in range(TRIES))
        assert any(lose_a_close() for _ in range(TRIES))
        until_all_listed(site, who, numbers)
        for digest in digests.of_person(person_key(who.id)):
            site.until_state(f"{digest.id}:email", "sent")
        until_all_listed(site, who, numbers)
