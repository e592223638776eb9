"""Many publishes whose source, or whose caller, takes longer than the broker may."""

import time
from collections.abc import Callable, Iterable, Iterator

import pytest

from notify.stores.broker import Outgoing, Publisher, PublishResult
from tests.support.deployment import sms
from tests.support.plugins.budgets import check_budget
from tests.support.rabbitmq.proxy import Proxy
from tests.support.rabbitmq.topology import Rabbit, outgoing
from tests.support.waiting import eventually

pytestmark = pytest.mark.broker

Publishing = Callable[..., Publisher]
TIMEOUT = 1.0


def outlast_timeout() -> None:
    end = time.monotonic() + 1.5 * TIMEOUT
    eventually(lambda: time.monotonic() > end, "more than the patience")


def errors(results: Iterable[PublishResult]) -> list[object]:
    return [result.error for result in results]


@pytest.mark.parametrize("more", [0, 3])
def test_a_source_that_is_slow_costs_the_broker_no_time(
    rabbit: Rabbit, publisher: Publisher, more: int
) -> None:
    """What it had confirmed long ago is not unconfirmed, be it at the end or in between."""

    def items() -> Iterator[Outgoing]:
        for _ in range(3):
            yield outgoing(sms())
        eventually(lambda: rabbit.depth() == 3, "all of them in the queue")
        outlast_timeout()
        for _ in range(more):
            yield outgoing(sms())

    results = publisher.publish_many(items(), timeout=TIMEOUT)
    assert errors(results) == [None] * (3 + more)


def test_a_caller_that_is_slow_costs_the_broker_no_time(
    rabbit: Rabbit, proxy: Proxy, publishing: Publishing
) -> None:
    publisher = publishing(proxy.url)
    assert errors(publisher.publish_many([outgoing(sms(id="before"))])) == [None]
    proxy.pause(requests=False)

    def items() -> Iterator[Outgoing]:
        yield outgoing(sms(id="first"))
        eventually(lambda: rabbit.depth() == 2, "the first in the queue")
        proxy.flow()
        proxy.pause(answers=False)
        yield outgoing(sms(id="second"))
        yield outgoing(sms(id="third"))

    found = []
    for result in publisher.publish_many(items(), window=2, timeout=TIMEOUT):
        found.append((result.key, result.error))
        if result.key == "first":
            proxy.flow()
            eventually(lambda: rabbit.depth() == 3, "the second in the queue")
            outlast_timeout()
    assert found == [("first", None), ("second", None), ("third", None)]


def test_what_was_cut_while_the_source_was_away_is_published_again(
    rabbit: Rabbit, proxy: Proxy, publishing: Publishing
) -> None:
    publisher = publishing(proxy.url)
    assert errors(publisher.publish_many([outgoing(sms(id="before"))])) == [None]
    proxy.pause(requests=False)

    def items() -> Iterator[Outgoing]:
        yield outgoing(sms(id="first"))
        eventually(lambda: rabbit.depth() == 2, "the first in the queue")
        outlast_timeout()
        proxy.cut()
        proxy.flow()
        yield outgoing(sms(id="second"))

    assert errors(publisher.publish_many(items(), timeout=TIMEOUT)) == [None, None]
    assert sorted(rabbit.ids(4)) == ["before", "first", "first", "second"]


def test_runs_one_after_another_take_turns_with_a_connection(
    rabbit: Rabbit, proxy: Proxy, publishing: Publishing
) -> None:
    """Who sends what waits for a slow source leaves the connection when the run ends."""
    publisher, count = publishing(proxy.url), 0

    def items(pause: float) -> Iterator[Outgoing]:
        yield outgoing(sms())
        yield outgoing(sms())
        time.sleep(pause)

    for number in range(100):
        assert errors(publisher.publish_many(items(number % 10 * 0.004))) == [None, None]
        count += 2
    assert rabbit.depth() == count
    assert proxy.accepted == 1


@pytest.mark.budgeted
def test_confirms_that_came_while_the_source_was_slow_are_not_awaited_again(
    rabbit: Rabbit, proxy: Proxy, publishing: Publishing
) -> None:
    """The background thread may read the last confirms; then nothing more will arrive."""
    publisher = publishing(proxy.url)
    ended = 0.0

    def items() -> Iterator[Outgoing]:
        nonlocal ended
        # The first is sent at once, and the others as one full batch.
        yield from [outgoing(sms()) for _ in range(65)]
        time.sleep(0.6)
        ended = time.monotonic()

    with pytest.MonkeyPatch.context() as patch:
        # The thread wakes up after all confirms have come, also on a busy machine.
        patch.setattr("notify.stores.broker.publisher._LINGER", 0.4)
        assert errors(publisher.publish_many(items())) == [None] * 65
    check_budget(time.monotonic() - ended, 1)
