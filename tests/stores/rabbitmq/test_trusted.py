"""Over TLS every connection is to the host that its URL names, or is none at all."""

import logging
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path

import certifi
import pytest

from notify.archiver.consumer import connect as archiver_connects
from notify.config import BrokerSettings
from notify.errors import BrokerUnavailable, BrokerUntrusted
from notify.local.servers import Servers
from notify.maintenance.doctor.rabbitmq import certificate_errors
from notify.stores.broker import Publisher, QueueDepth, consumers, reach
from notify.stores.broker.topology import DEAD
from tests.support.rabbitmq.tls_clients import WAYS, archive, settings, try_it
from tests.support.rabbitmq.tls_fronts import Fronts
from tests.support.rabbitmq.topology import QUEUE, Rabbit, message
from tests.support.rabbitmq.vhosts import new_vhost
from tests.support.waiting import eventually

pytestmark = pytest.mark.broker
CA = certifi.where()


@pytest.fixture(scope="module")
def rabbit(servers: Servers) -> Iterator[Rabbit]:
    with new_vhost(servers) as vhost:
        rabbit = Rabbit(vhost.url)
        rabbit.declare()
        yield rabbit


@pytest.fixture
def front(rabbit: Rabbit, tmp_path: Path) -> Iterator[Fronts]:
    with Fronts(tmp_path, rabbit.url) as front:
        yield front
    with rabbit.channel() as channel:
        channel.queue_purge(QUEUE)


EACH = pytest.mark.parametrize("way", WAYS.values(), ids=WAYS)


@EACH
@pytest.mark.parametrize(("host", "names"), [("127.0.0.1", "IP:127.0.0.1"), ("localhost",) * 2])
def test_a_certificate_for_the_host_of_the_url(
    way: Callable[..., None], host: str, names: str, front: Fronts
) -> None:
    """An address among the addresses; a name among the names, though kombu looks it up first."""
    server = front(names if ":" in names else f"DNS:{names}")
    way(server.url(host), front.trusted)
    assert server.heard


@pytest.mark.promise
@EACH
@pytest.mark.parametrize(
    ("host", "names", "days", "words"),
    [
        ("127.0.0.1", "DNS:other.test", 2, "is for another name"),
        ("127.0.0.1", "IP:127.0.0.2", 2, "is for another name"),
        ("127.0.0.1", "DNS:127.0.0.1", 2, "is for another name"),
        ("localhost", "DNS:other.test,IP:127.0.0.1", 2, "is for another name"),
        ("127.0.0.1", "IP:127.0.0.1", -1, "has expired"),
    ],
)
def test_a_certificate_that_does_not_fit(
    way: Callable[..., None], host: str, names: str, days: int, words: str, front: Fronts
) -> None:
    server = front(names, days)
    problem = refusal(way, server.url(host), front.trusted)
    assert f"the certificate of {host}:{server.port} {words}" in problem
    assert server.heard == []


@EACH
@pytest.mark.parametrize("own", [False, True])
def test_a_certificate_of_a_stranger(way: Callable[..., None], own: bool, front: Fronts) -> None:
    server = front("IP:127.0.0.1")
    problem = refusal(way, server.url("127.0.0.1"), front.stranger() if own else None)
    assert f"the certificate of 127.0.0.1:{server.port} is not signed by a trusted CA" in problem
    assert server.heard == []


def refusal(way: Callable[..., None], url: str, trusted: str | None) -> str:
    """What is said, without the login."""
    with pytest.raises(BrokerUnavailable) as caught:
        way(url, trusted)
    problem = str(caught.value)
    assert "@" not in problem
    return problem


@pytest.mark.parametrize(
    ("way", "query"),
    [
        (try_it, "ssl_check_hostname=false"),
        (try_it, "ssl_cert_reqs=none"),
        (archive, f"ssl_options={{'cafile': {certifi.where()!r}, 'verify_mode': 0}}"),
        (
            archive,
            f"ssl_options={{'cafile': {certifi.where()!r}, 'server_hostname': 'other.test'}}",
        ),
    ],
    ids=["no-name", "nothing", "archiver", "archiver-name"],
)
@pytest.mark.parametrize("scheme", ["amqps", "amqp"])
def test_a_url_cannot_ask_for_less(
    way: Callable[..., None], query: str, scheme: str, front: Fronts
) -> None:
    server = front("DNS:other.test")
    problem = refusal(way, server.url("127.0.0.1", scheme, query), front.trusted)
    assert "is for another name" in problem
    assert server.heard == []


def warned(caplog: pytest.LogCaptureFixture) -> list[str]:
    """By us: pika has much to say about it, too."""
    ours = [each for each in caplog.records if each.name.startswith("notify.")]
    return [vars(each)["notify_event"]["problem"] for each in ours]


def test_one_that_is_passed_over_is_told_of(
    front: Fronts, caplog: pytest.LogCaptureFixture
) -> None:
    wrong, right = front("DNS:other.test"), front("IP:127.0.0.1")
    urls = (wrong.url("127.0.0.1"), right.url("127.0.0.1"))
    words = f"the certificate of 127.0.0.1:{wrong.port} is for another name"
    with caplog.at_level(logging.WARNING, "notify"):
        with closing(Publisher(settings(*urls, trusted=front.trusted))) as publisher:
            publisher.publish("notify", message())
            publisher.publish("notify", message())
        assert warned(caplog) == [f"RabbitMQ: cannot connect: {words}"]
        assert reach(settings(*urls, trusted=front.trusted)).urls == tuple(reversed(urls))
        assert consumers(settings(*urls, trusted=front.trusted), [QUEUE]) == {QUEUE: 0}
        assert len(warned(caplog)) == 3
        broker = BrokerSettings(urls=urls).model_copy(update={"ca_file": front.trusted})
        archiver_connects(broker, DEAD, 1).close()
        assert warned(caplog)[3:] == [f"RabbitMQ: cannot connect: {words}"]
    assert wrong.heard == []


def test_where_all_fail_each_is_named(front: Fronts, caplog: pytest.LogCaptureFixture) -> None:
    """A publish goes on trying, as with any that is away, and says why at once."""
    one, two = front("DNS:one.test"), front("IP:127.0.0.1", -1)
    urls = [one.url("127.0.0.1"), two.url("127.0.0.1"), "amqp://127.0.0.1:1/x"]
    words = [
        f"the certificate of 127.0.0.1:{one.port} is for another name",
        f"the certificate of 127.0.0.1:{two.port} has expired",
        "Connection refused",
    ]
    with pytest.raises(BrokerUntrusted) as tried:
        reach(settings(*urls, trusted=front.trusted))
    with (
        caplog.at_level(logging.WARNING, "notify"),
        closing(Publisher(settings(*urls, trusted=front.trusted))) as publisher,
        pytest.raises(BrokerUntrusted) as published,
    ):
        publisher.publish("notify", message(), timeout=2)
    assert all(word in str(tried.value) and word in str(published.value) for word in words)
    assert all(word in warned(caplog)[0] for word in words)


def test_a_depth_that_cannot_be_asked(front: Fronts) -> None:
    wrong, right = front("DNS:other.test"), front("IP:127.0.0.1")
    for server, expected in ((wrong, None), (right, 0)):
        with closing(QueueDepth(settings(server.url("127.0.0.1"), trusted=front.trusted))) as depth:
            assert depth.ready(QUEUE) == expected


def test_the_doctor_looks_at_every_one(rabbit: Rabbit, front: Fronts) -> None:
    wrong, right = front("DNS:other.test"), front("IP:127.0.0.1")
    urls = (right.url("127.0.0.1"), wrong.url("127.0.0.1"), rabbit.url)
    broker = BrokerSettings(urls=urls)
    broker = broker.model_copy(update={"ca_file": front.trusted})
    assert list(certificate_errors(broker)) == [
        f"RabbitMQ: cannot connect: the certificate of 127.0.0.1:{wrong.port} is for another name"
    ]


def test_a_server_is_not_told_anything_before_it_is_trusted(front: Fronts) -> None:
    """Not even the login."""
    server = front("IP:127.0.0.1")
    reach(settings(server.url("127.0.0.1"), trusted=front.trusted))
    eventually(lambda: bool(server.heard), "the login")
    heard = len(server.heard)
    with pytest.raises(BrokerUntrusted):
        reach(settings(server.url("127.0.0.1"), trusted=None))
    assert len(server.heard) == heard
