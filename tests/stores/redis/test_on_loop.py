"""Greenlets share their round trips to Redis, and none of them blocks the event loop."""

from contextlib import closing
from functools import partial

import pytest

from notify.errors import LedgerUnavailable
from notify.runtime.loop import Flag
from notify.stores.redis.connection import Command, Replication, Script, SharedRedis
from tests.support import looping
from tests.support.redis.relay import Relay
from tests.support.redis.replicas import primary, replica_of, start  # noqa: F401
from tests.support.waiting import eventually

pytestmark = pytest.mark.redis

COUNT = Script("redis.call('INCR', KEYS[1]) return ARGV[1]")


def echo(shared, text):
    command = Command("ECHO", text)
    shared.execute(command)
    return command.reply


def write(replication, text):
    command = COUNT.command(["count"], [text])
    return replication.execute(command), command.reply


def waits(server):
    return server.client.info("commandstats").get("cmdstat_wait", {}).get("calls", 0)


def test_the_commands_of_one_turn_are_one_round_trip(loop, redis_url):
    with Relay(redis_url) as relay, closing(SharedRedis(relay.url, 30)) as shared:
        echo(shared, "connect")
        before, texts = relay.trips, [str(n) for n in range(20)]
        assert looping.results(loop, *(partial(echo, shared, each) for each in texts)) == texts
        assert relay.trips - before == 1


def test_a_silent_server_blocks_nothing_and_its_late_reply_reaches_nobody(loop, redis_url):
    with Relay(redis_url) as relay, closing(SharedRedis(relay.url, 2)) as shared:
        echo(shared, "connect")
        relay.answering.clear()
        late, direct, other = looping.start(
            loop, partial(echo, shared, "late"), shared.client.ping, partial(Flag().wait, 0.001)
        )
        other.result(60)
        assert not late.done()
        assert not direct.done()
        assert isinstance(late.exception(60), LedgerUnavailable)
        relay.answering.set()
        direct.exception(60)
        assert looping.results(loop, partial(echo, shared, "next")) == ["next"]


def test_one_wait_covers_the_writes_of_a_turn(loop, primary, start):  # noqa: F811
    replica = replica_of(primary, start)
    with closing(SharedRedis(primary.url, 30)) as shared:
        replication, texts = Replication(shared, 1), [str(n) for n in range(20)]
        writes = [partial(write, replication, each) for each in texts]
        # The first time, the server does not know the script yet.
        assert looping.results(loop, *writes) == [(0, each) for each in texts]
        before = waits(primary)
        assert looping.results(loop, *writes) == [(0, each) for each in texts]
        assert waits(primary) - before == 1
        assert replica.client.get("count") == "40"


@pytest.mark.promise
def test_no_greenlet_takes_a_write_for_replicated_that_is_not(loop, primary, start):  # noqa: F811
    """Not even while the first of them is still counting the replicas."""
    replica = replica_of(primary, start)
    with closing(SharedRedis(primary.url, 2)) as shared, replica.frozen():
        writes = [partial(write, Replication(shared, None), "x")] * 10
        assert looping.results(loop, *writes) == [(1, "x")] * 10
    eventually(lambda: replica.client.get("count") == "10", "each write once")


def test_a_write_that_cannot_be_encoded_fails_alone(loop, primary, start):  # noqa: F811
    replica_of(primary, start)
    with closing(SharedRedis(primary.url, 30)) as shared:
        writing = partial(write, Replication(shared, 1))
        good, bad = looping.start(loop, partial(writing, "good"), partial(writing, "\ud800"))
        assert good.result(60) == (0, "good")
        assert isinstance(bad.exception(60), UnicodeEncodeError)
