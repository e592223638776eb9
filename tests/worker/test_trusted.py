"""Celery's connections over TLS: to the host that the URL names, or none at all."""

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from notify.config import BrokerSettings, Settings
from notify.stores.broker.amqp_internals import UntrustedServer
from notify.stores.broker.celery_app import make_app
from notify.stores.broker.kombu_internals import VerifiedConnection
from tests.support.rabbitmq.tls_clients import connect
from tests.support.rabbitmq.tls_fronts import Fronts
from tests.support.rabbitmq.topology import Rabbit
from tests.support.rabbitmq.vhosts import Vhost

pytestmark = pytest.mark.broker


@pytest.fixture
def rabbit(vhost: Vhost) -> Rabbit:
    return Rabbit(vhost.url)


@pytest.fixture
def front(rabbit: Rabbit, tmp_path: Path) -> Iterator[Fronts]:
    with Fronts(tmp_path, rabbit.url) as front:
        yield front


@pytest.mark.parametrize(("host", "names"), [("127.0.0.1", "IP:127.0.0.1"), ("localhost",) * 2])
def test_a_certificate_for_the_host_of_the_url(host: str, names: str, front: Fronts) -> None:
    """An address among the addresses; a name among the names, though kombu looks it up first."""
    proxy = front(names if ":" in names else f"DNS:{names}")
    connect(proxy.url(host), front.trusted)
    assert proxy.heard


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
@pytest.mark.promise
def test_a_certificate_that_does_not_fit(
    host: str, names: str, days: int, words: str, front: Fronts
) -> None:
    proxy = front(names, days)
    message = refusal(proxy.url(host), front.trusted)
    assert f"the certificate of {host}:{proxy.port} {words}" in message
    assert proxy.heard == []


@pytest.mark.parametrize("own", [False, True])
def test_a_certificate_of_a_stranger(own: bool, front: Fronts) -> None:
    proxy = front("IP:127.0.0.1")
    message = refusal(proxy.url("127.0.0.1"), front.stranger() if own else None)
    assert f"the certificate of 127.0.0.1:{proxy.port} is not signed by a trusted CA" in message
    assert proxy.heard == []


@pytest.mark.parametrize("scheme", ["amqps", "amqp"])
def test_a_url_cannot_ask_for_less(scheme: str, front: Fronts) -> None:
    proxy = front("DNS:other.test")
    query = "ssl_cert_reqs=none&ssl_check_hostname=false"
    message = refusal(proxy.url("127.0.0.1", scheme, query), front.trusted)
    assert "is for another name" in message
    assert proxy.heard == []


def refusal(url: str, trusted: str | None) -> str:
    """What is said, without the login."""
    with pytest.raises(UntrustedServer) as caught:
        connect(url, trusted)
    message = str(caught.value)
    assert "@" not in message
    return message


@pytest.mark.parametrize("first", ["localhost", "127.0.0.1"])
def test_after_a_failover_the_name_is_that_of_the_other_host(first: str, front: Fronts) -> None:
    """Each front has one of the names only."""
    named, addressed = front("DNS:localhost"), front("IP:127.0.0.1")
    pair = [named.url("localhost"), addressed.url("127.0.0.1")]
    urls = pair if first == "localhost" else pair[::-1]
    options = {"trusted": front.trusted}
    with VerifiedConnection(";".join(urls), transport_options=options) as link:
        for turn in (0, 1, 0, 1):
            link.ensure_connection(max_retries=1, interval_start=0)
            assert link.as_uri(include_password=True).rpartition("/")[0] in urls[turn]
            # The same host again, then the next one.
            link.collect()
            link.ensure_connection(max_retries=1, interval_start=0)
            link.collect()
            link.maybe_switch_next()


def test_a_failover_passes_over_a_host_that_is_another(front: Fronts) -> None:
    """The second has the certificate of the first, the third its own."""
    first = front("DNS:localhost")
    first_gone = first.url("localhost")
    wrong, right = front("DNS:localhost"), front("IP:127.0.0.1")
    errors: list[str] = []
    urls = [first_gone, wrong.url("127.0.0.1"), right.url("127.0.0.1")]
    options = {"trusted": front.trusted}
    with VerifiedConnection(";".join(urls), transport_options=options) as link:
        link.ensure_connection(max_retries=1)
        link.collect()
        link.maybe_switch_next()
        link.ensure_connection(collect_into(errors), max_retries=3)
        assert link.port == right.port
    assert errors == [f"the certificate of 127.0.0.1:{wrong.port} is for another name"]
    assert wrong.heard == []


def test_plain_and_encrypted_ones_in_a_list(rabbit: Rabbit, front: Fronts) -> None:
    proxy = front("IP:127.0.0.1")
    urls, options = [proxy.url("127.0.0.1"), rabbit.url], {"trusted": front.trusted}
    with VerifiedConnection(";".join(urls), transport_options=options) as link:
        for expected in ("TlsSocket", "TCPTransport", "TlsSocket"):
            link.ensure_connection(max_retries=1)
            assert type(link.connection.transport).__name__ == expected
            link.maybe_switch_next()


def test_celery_connects_so_wherever_it_does(front: Fronts) -> None:
    """Workers, ``celery inspect`` and Flower."""
    wrong, right = front("DNS:other.test"), front("IP:127.0.0.1")
    urls = (wrong.url("127.0.0.1"), right.url("127.0.0.1"))
    broker = BrokerSettings(urls=urls).model_copy(update={"ca_file": front.trusted})
    app = make_app(Settings(broker=broker))
    for opened in (app.connection_for_read(), app.connection_for_write()):
        errors: list[str] = []
        with opened as link:
            link.ensure_connection(collect_into(errors), max_retries=3)
            assert link.port == right.port
        assert errors == [f"the certificate of 127.0.0.1:{wrong.port} is for another name"]
    assert wrong.heard == []


def collect_into(errors: list[str]) -> Callable[[Exception, float], None]:
    return lambda error, _: errors.append(str(error))
