"""A worker's deliveries publish on its event loop, which must never wait for RabbitMQ."""

from dataclasses import replace
from functools import partial

import pytest

from notify.errors import Unconfirmed, Unroutable
from notify.stores.broker.grouping import GroupPublisher
from tests.support.looping import results, start
from tests.support.rabbitmq.topology import message
from tests.support.waiting import eventually

pytestmark = pytest.mark.broker


def start_publishing(loop, publisher, count, **options):
    """Returns a future for each publish."""
    publish = partial(publisher.publish, "notify", **options)
    return start(loop, *(partial(publish, message()) for _ in range(count)))


def test_many_share_one_connection_and_need_no_thread_each(loop, rabbit, proxy, publishing):
    before = loop.threads.count
    futures = start_publishing(loop, publishing(proxy.url), 300, timeout=60)
    assert [each.result(60) for each in futures] == [None] * 300
    assert (rabbit.depth(), proxy.accepted) == (300, 1)
    assert loop.threads.count <= before + 1


@pytest.mark.parametrize("connected", [False, True])
def test_the_loop_runs_while_rabbitmq_is_silent(loop, rabbit, proxy, publishing, connected):
    publisher = publishing(proxy.url, connect_timeout=60)
    if connected:
        publisher.publish("notify", message())
    proxy.pause()
    futures = start_publishing(loop, publisher, 3, timeout=60)
    assert results(loop, lambda: True) == [True]
    assert not any(each.done() for each in futures)
    proxy.flow()
    assert [each.result(60) for each in futures] == [None] * 3
    assert rabbit.depth() == 3 + connected


def test_a_missing_confirm_ends_in_unconfirmed(loop, proxy, publishing):
    publisher = publishing(proxy.url)
    publisher.publish("notify", message())
    proxy.pause()
    futures = start_publishing(loop, publisher, 1, timeout=0.5)
    assert isinstance(futures[0].exception(20), Unconfirmed)


def test_messages_are_published_again_if_their_connection_is_cut(loop, rabbit, proxy, publishing):
    publisher = publishing(proxy.url)
    publisher.publish("notify", message())
    proxy.pause(requests=False)
    futures = start_publishing(loop, publisher, 5, timeout=60)
    eventually(lambda: rabbit.depth() == 6, "RabbitMQ has them, and its confirms are held back")
    proxy.cut()
    proxy.flow()
    assert [each.result(60) for each in futures] == [None] * 5
    assert (rabbit.depth(), proxy.accepted) == (11, 2)


def test_groups_share_one_connection_and_each_has_its_own_result(loop, rabbit, proxy, publishing):
    def broken():
        yield "notify", message()
        raise ValueError

    groups = [[("notify", message()) for _ in range(3)] for _ in range(60)]
    unroutable = [("notify", replace(message(), routing_key="none")), ("notify", message())]
    publish = GroupPublisher(publishing(proxy.url)).publish
    futures = start(loop, *(partial(publish, each) for each in (broken(), unroutable, *groups)))
    errors = [each.exception(60) for each in futures]
    assert [*map(type, errors[:2]), *errors[2:]] == [ValueError, Unroutable, *[None] * 60]
    assert (rabbit.depth(), proxy.accepted) == (182, 1)
