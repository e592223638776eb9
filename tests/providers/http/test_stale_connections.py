"""A kept connection that the peer has closed: asked again only if nothing was sent."""

import os
import select
import socket
import ssl
from collections.abc import Callable, Iterator
from threading import Semaphore
from typing import Any

import pycurl
import pytest

from notify.core.outcomes import Reason, TemporaryFailure, UnknownOutcome
from notify.providers import Provider, build_provider
from tests.support.providers.peers import OK, Peer, read_request, reset_on_close
from tests.support.providers.values import failure, hook, hook_settings, kind


@pytest.fixture
def taken(monkeypatch: pytest.MonkeyPatch) -> Iterator[Semaphore]:
    """Released when libcurl has found a kept connection to be good, and is about to use it.

    It does so only when the peer has closed the connection.
    """
    taken = Semaphore(0)
    # A second descriptor of the latest connection, and whether it was used.
    latest: list[socket.socket] = []
    used: list[bool] = []

    def opening(open_socket: Callable[..., int]) -> Callable[..., int]:
        def noting(purpose: int, address: Any) -> int:
            opened = open_socket(purpose, address)
            if opened != pycurl.SOCKET_BAD:
                for each in latest:
                    each.close()
                latest[:], used[:] = [socket.socket(fileno=os.dup(opened))], []
            return opened

        return noting

    def sending(may_send: Callable[..., int]) -> Callable[..., int]:
        def waiting(*arguments: Any) -> int:
            if used:
                taken.release()
                assert select.select(latest, [], [], 10)[0]
            used.append(True)
            return may_send(*arguments)

        return waiting

    wrappers = {pycurl.OPENSOCKETFUNCTION: opening, pycurl.PREREQFUNCTION: sending}

    class Late(pycurl.Curl):  # type: ignore[misc]
        def setopt(self, option: int, value: Any) -> None:
            super().setopt(option, wrappers[option](value) if option in wrappers else value)

    monkeypatch.setattr(pycurl, "Curl", Late)
    yield taken
    for each in latest:
        each.close()


@pytest.fixture(params=["http", "https"])
def scheme(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture
def hooks(ca_file: str) -> Provider:
    return build_provider(hook_settings(ca_file=ca_file))


@pytest.fixture
def serving(
    scheme: str, server_tls: ssl.SSLContext
) -> Callable[[Callable[[socket.socket], None]], Peer]:
    return lambda serve: Peer(serve, server_tls if scheme == "https" else None)


def _url(peer: Peer, scheme: str) -> str:
    return peer.url.replace("http", scheme, 1)


def _wait(taken: Semaphore, peer: Peer) -> None:
    while not taken.acquire(timeout=0.05) and not peer.closing.is_set():
        pass


def test_nothing_was_sent_so_it_is_sent_on_a_fresh_connection(
    hooks: Provider, serving: Callable[..., Peer], scheme: str, taken: Semaphore
) -> None:
    requests: list[bytes] = []

    def serve(connection: socket.socket) -> None:
        requests.append(read_request(connection))
        connection.sendall(OK)
        _wait(taken, peer)
        reset_on_close(connection)

    with serving(serve) as peer:
        for _ in range(4):
            assert hooks.send(hook(_url(peer, scheme)), deadline=10).code == "200"
        assert peer.connections == 4
    assert len(requests) == 4


def test_the_fresh_connection_may_fail_too(
    hooks: Provider, serving: Callable[..., Peer], scheme: str, taken: Semaphore
) -> None:
    def serve(connection: socket.socket) -> None:
        peer._listener.shutdown(socket.SHUT_RDWR)
        read_request(connection)
        connection.sendall(OK)
        _wait(taken, peer)
        reset_on_close(connection)

    with serving(serve) as peer:
        hooks.send(hook(_url(peer, scheme)), deadline=10)
        error = failure(hooks, hook(_url(peer, scheme)), deadline=10)
        assert kind(error) == (TemporaryFailure, Reason.CONNECTION_FAILED)
        assert peer.connections == 1


def test_the_kernel_took_it_so_nobody_knows(
    hooks: Provider, serving: Callable[..., Peer], scheme: str, taken: Semaphore
) -> None:
    """Closed in an orderly way, a connection still takes bytes, which may have been read."""

    def serve(connection: socket.socket) -> None:
        read_request(connection)
        connection.sendall(OK)
        _wait(taken, peer)
        connection.shutdown(socket.SHUT_WR)
        assert peer.closing.wait(20)

    with serving(serve) as peer:
        hooks.send(hook(_url(peer, scheme)), deadline=10)
        error = failure(hooks, hook(_url(peer, scheme)), deadline=10)
        assert kind(error) == (UnknownOutcome, Reason.CONNECTION_LOST)
        assert peer.connections == 1


def test_a_request_that_was_read_and_then_reset_is_never_repeated(
    hooks: Provider, serving: Callable[..., Peer], scheme: str
) -> None:
    requests: list[bytes] = []

    def serve(connection: socket.socket) -> None:
        requests.append(read_request(connection))
        connection.sendall(OK)
        requests.append(read_request(connection))
        reset_on_close(connection)

    with serving(serve) as peer:
        hooks.send(hook(_url(peer, scheme)), deadline=5)
        error = failure(hooks, hook(_url(peer, scheme)), deadline=5)
        assert type(error) is UnknownOutcome
        assert peer.connections == 1
    assert len(requests) == 2
