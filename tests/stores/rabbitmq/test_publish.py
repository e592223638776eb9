"""One publish: confirmed, refused, or undecided within its time."""

import gc
import logging
import socket
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from dataclasses import replace
from typing import Any

import amqp
import pytest
from pika import BasicProperties, data, spec

from notify.config import BrokerSettings
from notify.core.message import Message
from notify.errors import BrokerUnavailable, QueueFull, Unconfirmed, Unroutable
from notify.runtime.telemetry.metrics import ProcessMetrics
from notify.stores.broker import Outgoing, Publisher
from tests.support.deployment import sms
from tests.support.plugins.budgets import check_budget
from tests.support.rabbitmq.proxy import Proxy
from tests.support.rabbitmq.topology import QUEUE, Rabbit, message
from tests.support.waiting import eventually

pytestmark = pytest.mark.broker
Publishing = Callable[..., Publisher]


@pytest.fixture
def silent() -> Iterator[str]:
    """The address of something that takes connections and never says a word."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield f"amqp://guest:guest@127.0.0.1:{listener.getsockname()[1]}/"


@pytest.fixture
def refused() -> str:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
    return f"amqp://guest:guest@127.0.0.1:{port}/"


def test_a_confirmed_message_is_in_the_queue_as_it_was_published(
    rabbit: Rabbit, publisher: Publisher
) -> None:
    sent = message(sms("您好 👋"), attempt=3, generation=2, trace="00-abc-def-01")
    publisher.publish("notify", sent)
    (found,) = rabbit.take(1)
    assert found.headers == sent.headers
    assert found.body.encode() == sent.body
    assert {name: found.properties[name] for name in sent.properties} == sent.properties
    assert found.properties["delivery_mode"] == 2


def test_all_but_the_body_has_the_bytes_that_celery_would_write(
    proxy: Proxy, publishing: Publishing
) -> None:
    """Notifications, which share headers, between others that share none."""
    publisher = publishing(proxy.url)
    notifications = [
        message(),
        message(sms("您好 👋"), attempt=3, generation=2, trace="00-abc-def-01", alone=True),
        message(provider="texts", heartbeat=True, uncounted_attempts=2**31 - 1, refusals=1),
    ]
    headers: dict[str, Any] = {
        "n": None,
        "yes": True,
        "most": 2**31 - 1,
        "list": [1, "ä"],
        "table": {"a": {}},
    }
    probe = Message(body=b"probe", headers=headers, properties={"type": "t"}, routing_key="")
    for sent in [each for one in notifications for each in (one, replace(probe))]:
        publisher.publish("notify.dead", sent)
        properties = {**sent.properties, "application_headers": sent.headers}
        assert amqp.Message(sent.body, **properties)._serialize_properties() in proxy.sent


def test_bodies_of_any_size(rabbit: Rabbit, publisher: Publisher) -> None:
    """RabbitMQ takes frames of 128 KiB."""
    sizes = [0, 1, 131_063, 131_064, 131_065, 262_128, 262_129]
    for size in sizes:
        sent = Message(body=b"x" * size, headers={}, properties={}, routing_key="sms.normal")
        publisher.publish("notify", sent)
    assert [len(found.body) for found in rabbit.take(len(sizes))] == sizes


def test_what_amqp_cannot_express_costs_no_connection(
    rabbit: Rabbit, proxy: Proxy, publishing: Publishing
) -> None:
    publisher = publishing(proxy.url)
    for name in ("message_id", "correlation_id", "type", "reply_to"):
        for length in (127, 128):
            long = Message(
                body=b"", headers={}, properties={name: "ä" * length}, routing_key="sms.normal"
            )
            if length == 127:
                publisher.publish("notify", long)
                continue
            with pytest.raises(ValueError, match="ShortStringTooLong") as raised:
                publisher.publish("notify", long)
            assert "ä" not in str(raised.value)
    assert rabbit.depth() == 4
    assert proxy.accepted == 1


def test_a_message_that_comes_back_unreadable_harms_no_other(
    rabbit: Rabbit, publisher: Publisher, monkeypatch: pytest.MonkeyPatch
) -> None:
    """pika gives the connection up when it cannot decode a header."""

    def decode_table(encoded: bytes, offset: int, original: Any = data.decode_table) -> Any:
        if b"unreadable" in encoded:
            raise ValueError
        return original(encoded, offset)

    monkeypatch.setattr(data, "decode_table", decode_table)
    # An archiver's test may have made this process more tolerant.
    monkeypatch.setitem(spec.props, BasicProperties.INDEX, BasicProperties)
    odd = Message(body=b"", headers={"unreadable": 1}, properties={}, routing_key="sms.urgent")
    with pytest.raises(Unconfirmed):
        publisher.publish("notify", odd, timeout=1)
    publisher.publish("notify", message())
    assert rabbit.depth() == 1


def test_what_no_queue_is_bound_for_is_refused(rabbit: Rabbit, publisher: Publisher) -> None:
    lost = message(sms(priority="urgent"))
    with pytest.raises(Unroutable, match=r"no queue is bound to 'notify' for 'sms\.urgent'"):
        publisher.publish("notify", lost)
    publisher.publish("notify", message())
    assert rabbit.depth() == 1


def test_a_missing_exchange_is_named(rabbit: Rabbit, publisher: Publisher) -> None:
    with pytest.raises(Unroutable, match=r"'absent'.*declare the topology"):
        publisher.publish("absent", message())
    publisher.publish("notify", message())
    assert rabbit.depth() == 1


def test_a_full_queue_refuses_and_costs_no_connection(
    rabbit: Rabbit, proxy: Proxy, publishing: Publishing
) -> None:
    publisher, small = publishing(proxy.url), rabbit.small_queue()
    refused, began = 0, time.monotonic()
    for _ in range(40):
        try:
            publisher.publish(small, message())
        except QueueFull:
            refused += 1
    # The limit is soft by a message or two.
    assert 36 <= refused <= 38
    assert rabbit.depth(small) == 40 - refused
    # One a second, in case that it is the connection which refuses.
    assert proxy.accepted <= 1 + int(time.monotonic() - began)


@pytest.mark.promise
def test_a_refusal_on_an_old_channel_is_tried_again_on_a_new_one(
    rabbit: Rabbit, proxy: Proxy, publishing: Publishing
) -> None:
    """A channel that was opened while a queue had no leader refuses for ever, and to the publisher
    that looks like a full queue."""
    publisher, small = publishing(proxy.url), rabbit.small_queue()

    def publish_many() -> list[type]:
        item = Outgoing(key=1, exchange=small, message=message())
        return [type(result.error) for result in publisher.publish_many([item])]

    for _ in range(10):
        with suppress(QueueFull):
            publisher.publish(small, message())
    eventually(lambda: publish_many() == [QueueFull], "a refusal")
    time.sleep(1.1)  # a channel is trusted for its first second
    connections, sent = proxy.accepted, proxy.sent.count(b"notify-attempt")

    # The queue's limit is soft, so the second try may succeed.
    with suppress(QueueFull):
        publisher.publish(small, message())
    assert proxy.accepted == connections + 1
    publish_many()
    assert proxy.accepted == connections + 2
    eventually(lambda: proxy.sent.count(b"notify-attempt") == sent + 4, "each was sent twice")


@pytest.mark.budgeted
def test_a_refused_port_is_reported_in_time(refused: str, publishing: Publishing) -> None:
    started = time.monotonic()
    with pytest.raises(BrokerUnavailable, match="cannot connect") as raised:
        publishing(refused).publish("notify", message(), timeout=1)
    check_budget(time.monotonic() - started, 2)
    assert "guest" not in str(raised.value)


@pytest.mark.budgeted
def test_a_broker_that_does_not_answer_is_reported_in_time(
    silent: str, publishing: Publishing
) -> None:
    started = time.monotonic()
    with pytest.raises(BrokerUnavailable, match="cannot connect"):
        publishing(silent, connect_timeout=10).publish("notify", message(), timeout=1)
    check_budget(time.monotonic() - started, 2)


@pytest.mark.budgeted
@pytest.mark.parametrize("first", ["refused", "silent"])
def test_the_next_broker_is_used_where_one_does_not_answer(
    first: str, rabbit: Rabbit, publishing: Publishing, request: pytest.FixtureRequest
) -> None:
    publisher = publishing(request.getfixturevalue(first), rabbit.url, connect_timeout=0.5)
    started = time.monotonic()
    publisher.publish("notify", message(), timeout=5)
    check_budget(time.monotonic() - started, 3)
    assert rabbit.depth() == 1


def test_a_wrong_password_is_reported_without_it(
    rabbit: Rabbit, publishing: Publishing, caplog: pytest.LogCaptureFixture
) -> None:
    """Nor does a right one stand in any log, whatever its level."""
    password = rabbit.url.split(":")[2].split("@")[0]
    with caplog.at_level(logging.DEBUG):
        publishing(rabbit.url).publish("notify", message(sms("confidential")))
        with pytest.raises(BrokerUnavailable) as raised:
            publishing(rabbit.url.replace(password, "wr0ng")).publish(
                "notify", message(), timeout=10
            )
    assert "wr0ng" not in str(raised.value)
    assert "refused" in str(raised.value).lower()
    assert "ACCESS_REFUSED" in caplog.text
    for secret in ("wr0ng", password, "confidential"):
        assert secret not in caplog.text


@pytest.mark.parametrize("method", ["publish", "publish_many"])
@pytest.mark.parametrize(
    ("right", "wrong", "cause"),
    [("@", "wr0ng@", "ACCESS_REFUSED"), ("/test", "/absent", "NOT_ALLOWED")],
    ids=["password", "virtual host"],
)
def test_a_last_try_that_runs_out_of_time_does_not_hide_the_cause(
    method: str, right: str, wrong: str, cause: str, proxy: Proxy, publishing: Publishing
) -> None:
    proxy.pause_after(cause.encode())
    publisher = publishing(proxy.url.replace(right, wrong), connect_timeout=60)
    if method == "publish":
        with pytest.raises(BrokerUnavailable) as raised:
            publisher.publish("notify", message(), timeout=4)
        error = raised.value
    else:
        (result,) = publisher.publish_many(
            [Outgoing(key=1, exchange="notify", message=message())], timeout=4
        )
        error = result.error
    assert proxy.accepted > 1
    assert cause in str(error)


def test_callers_that_wait_for_one_connection_all_learn_that_the_password_is_wrong(
    proxy: Proxy, publishing: Publishing
) -> None:
    publisher = publishing(proxy.url.replace("@", "wr0ng@"))
    with ThreadPoolExecutor(8) as pool:
        calls = [pool.submit(publisher.publish, "notify", message(), timeout=4) for _ in range(8)]
    for call in calls:
        assert "ACCESS_REFUSED" in str(call.exception())
        assert call.exception().lasting


@pytest.mark.budgeted
@pytest.mark.essential
def test_a_silent_connection_ends_in_unconfirmed(
    rabbit: Rabbit, proxy: Proxy, publishing: Publishing
) -> None:
    publisher = publishing(proxy.url)
    publisher.publish("notify", message())
    proxy.pause()
    started = time.monotonic()
    with pytest.raises(Unconfirmed):
        publisher.publish("notify", message(), timeout=1)
    assert time.monotonic() - started > 0.9
    check_budget(time.monotonic() - started, 2)
    proxy.flow()
    publisher.publish("notify", message())
    assert 2 <= rabbit.depth() <= 3


@pytest.mark.budgeted
def test_a_message_larger_than_all_buffers_is_bounded_too(
    proxy: Proxy, publishing: Publishing
) -> None:
    publisher = publishing(proxy.url, confirm_timeout=8)
    publisher.publish("notify", message())
    proxy.pause()
    started = time.monotonic()
    with pytest.raises(Unconfirmed):
        publisher.publish("notify", message(sms("x" * 16_000_000)), timeout=1)
    check_budget(time.monotonic() - started, 3)


@pytest.mark.budgeted
def test_a_broker_that_falls_silent_while_connecting_is_bounded_too(
    proxy: Proxy, publishing: Publishing
) -> None:
    """It has answered so far, and says no more when a channel is to be opened."""
    publisher = publishing(proxy.url, confirm_timeout=8)
    proxy.pause_after(b"\x00\x0a\x00\x29")  # connection.open-ok
    started = time.monotonic()
    with pytest.raises(BrokerUnavailable):
        publisher.publish("notify", message(), timeout=1)
    check_budget(time.monotonic() - started, 3)


def test_a_late_confirm_is_not_taken_for_the_next_message(
    rabbit: Rabbit, proxy: Proxy, publishing: Publishing
) -> None:
    publisher, small = publishing(proxy.url), rabbit.small_queue(length=1)
    with pytest.raises(QueueFull):
        for _ in range(5):
            publisher.publish(small, message())
    proxy.pause(requests=False)
    with pytest.raises(Unconfirmed):
        publisher.publish("notify", message(), timeout=0.5)
    assert rabbit.depth(QUEUE) == 1
    proxy.flow()
    with pytest.raises(QueueFull):
        publisher.publish(small, message())


def test_a_refused_message_is_freed_without_a_garbage_collection(
    rabbit: Rabbit, proxy: Proxy, publishing: Publishing
) -> None:
    publisher, small = publishing(proxy.url), rabbit.small_queue(length=1)
    refused = message()
    references = sys.getrefcount(refused)
    gc.disable()
    try:
        for _ in range(5):
            with suppress(QueueFull):
                publisher.publish(small, refused)
        with pytest.raises(QueueFull):  # the publisher's thread keeps only the last one
            publisher.publish(small, message())
        assert sys.getrefcount(refused) == references
    finally:
        gc.enable()


def test_a_cut_connection_is_replaced(rabbit: Rabbit, proxy: Proxy, publishing: Publishing) -> None:
    publisher = publishing(proxy.url)
    for count in (1, 2, 3):
        publisher.publish("notify", message())
        assert proxy.accepted == count
        proxy.cut()
    assert rabbit.depth() == 3


def test_publishes_are_counted_by_the_answer_except_probes(rabbit: Rabbit) -> None:
    metrics = ProcessMetrics()
    with closing(Publisher(BrokerSettings(urls=(rabbit.url,)), metrics)) as publisher:
        publisher.publish("notify", message())
        # A probe goes through the default exchange, to something that is no work queue.
        for exchange in ("", "missing"):
            with pytest.raises(Unroutable):
                publisher.publish(exchange, message())
    for outcome in ("confirmed", "unroutable"):
        labels = {"outcome": outcome}
        assert metrics.registry.get_sample_value("notify_publishes_total", labels) == 1
