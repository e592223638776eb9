"""Whose signature counts: the same on every Python, for every server that we connect to."""

import socket
import ssl
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
import redis

from notify.core.outcomes import Reason
from notify.errors import NotifyError
from tests.providers.http.tls_servers import MAKERS, Maker, serving
from tests.support.providers.peers import Peer, issue, server_side
from tests.support.providers.values import failure
from tests.support.rabbitmq.tls_clients import WAYS, ask
from tests.support.rabbitmq.tls_clients import connect as celery_connects
from tests.support.redis.tls_clients import by_sentinels, by_the_beat, by_the_client

Pair = tuple[Path, Path]
CONSTRAINTS, USAGE = "basicConstraints=critical,CA:TRUE", "keyUsage=critical,keyCertSign,cRLSign"
AUTHORITIES = {
    "as-in-rfc-5280": [CONSTRAINTS, USAGE],
    "not-critical": ["basicConstraints=CA:TRUE", USAGE],
    "no-key-usage": [CONSTRAINTS],
    "no-identifier": [CONSTRAINTS, USAGE, "subjectKeyIdentifier=none"],
}


@pytest.fixture(autouse=True)
def _contexts_of_python_313(monkeypatch: pytest.MonkeyPatch) -> None:
    """Whatever runs the tests; libraries take them from here, too."""
    usual = ssl.create_default_context

    def newer(*arguments: Any, **options: Any) -> ssl.SSLContext:
        context = usual(*arguments, **options)
        context.verify_flags |= ssl.VERIFY_X509_STRICT | ssl.VERIFY_X509_PARTIAL_CHAIN
        return context

    monkeypatch.setattr(ssl, "create_default_context", newer)


def signed(folder: Path, authority: Pair) -> Pair:
    """Not naming its signer's key, which RFC 5280 asks for, too."""
    extensions = ["subjectAltName=IP:127.0.0.1", "authorityKeyIdentifier=none"]
    return issue(folder, "server", extensions, signer=authority)


@pytest.fixture(params=AUTHORITIES.values(), ids=list(AUTHORITIES))
def authority(request: pytest.FixtureRequest, tmp_path: Path) -> Pair:
    return issue(tmp_path, "authority", request.param)


@pytest.fixture
def intermediate(tmp_path: Path) -> Pair:
    root = issue(tmp_path, "root", AUTHORITIES["as-in-rfc-5280"])
    return issue(tmp_path, "intermediate", AUTHORITIES["as-in-rfc-5280"], signer=root)


@pytest.mark.parametrize("make", MAKERS)
def test_a_provider(make: Maker, authority: Pair, tmp_path: Path) -> None:
    with Peer(*serving(make, server_side(*signed(tmp_path, authority)))) as peer:
        provider, notification = make(peer.port, str(authority[0]))
        assert provider.send(notification, deadline=5).code in ("200", "250")


@pytest.mark.parametrize("make", MAKERS)
def test_a_provider_whose_root_is_missing(make: Maker, intermediate: Pair, tmp_path: Path) -> None:
    with Peer(*serving(make, server_side(*signed(tmp_path, intermediate)))) as peer:
        provider, notification = make(peer.port, str(intermediate[0]))
        assert failure(provider, notification, deadline=5).reason is Reason.TLS_UNTRUSTED


def to_redis(connect: Callable[[str], None]) -> Callable[[int, Path], None]:
    return lambda port, trusted: connect(f"rediss://127.0.0.1:{port}/0?ssl_ca_certs={trusted}")


def to_rabbitmq(way: Callable[[str, str | None], None]) -> Callable[[int, Path], None]:
    return lambda port, trusted: way(f"amqps://127.0.0.1:{port}", trusted.read_text("ascii"))


def to_its_api(port: int, trusted: Path) -> None:
    ask(f"https://u:p@127.0.0.1:{port}", trusted.read_text("ascii"))


SERVERS = {
    "redis": to_redis(by_the_client),
    "redis-sentinels": to_redis(by_sentinels),
    "redis-beat": to_redis(by_the_beat),
    **{f"rabbitmq-{name}": to_rabbitmq(WAYS[name]) for name in ("trying", "archiver")},
    "rabbitmq-worker": to_rabbitmq(celery_connects),
    "rabbitmq-api": to_its_api,
}


def trusts(connect: Callable[[int, Path], None], server: Pair, trusted: Path) -> bool:
    """Whether it says anything to this server, which hangs up then."""
    heard: list[bytes] = []

    def serve(connection: socket.socket) -> None:
        heard.append(connection.recv(65536))

    with (
        Peer(serve, server_side(*server)) as peer,
        suppress(NotifyError, OSError, redis.ConnectionError),
    ):
        connect(peer.port, trusted)
    return any(heard)


@pytest.mark.parametrize("connect", SERVERS.values(), ids=SERVERS)
def test_a_server_of_ours(
    connect: Callable[[int, Path], None], authority: Pair, tmp_path: Path
) -> None:
    assert trusts(connect, signed(tmp_path, authority), authority[0])


@pytest.mark.parametrize("connect", SERVERS.values(), ids=SERVERS)
def test_a_server_of_ours_whose_root_is_missing(
    connect: Callable[[int, Path], None], intermediate: Pair, tmp_path: Path
) -> None:
    assert not trusts(connect, signed(tmp_path, intermediate), intermediate[0])


def test_a_url_of_redis_may_ask_for_more(tmp_path: Path) -> None:
    lax = issue(tmp_path, "authority", AUTHORITIES["no-key-usage"])

    def strictly(port: int, trusted: Path) -> None:
        query = f"ssl_ca_certs={trusted}&ssl_include_verify_flags=VERIFY_X509_STRICT"
        by_the_client(f"rediss://127.0.0.1:{port}/0?{query}")

    assert not trusts(strictly, signed(tmp_path, lax), lax[0])
