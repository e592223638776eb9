"""HTTP requests of greenlets: many at once without threads, and none holds up another."""

import subprocess
import sys
import threading
from functools import partial
from pathlib import Path

import pytest

from notify.core.outcomes import PermanentFailure, Reason
from notify.providers.http.addresses import AddressPolicy
from notify.providers.http.client import HttpClient, Request
from notify.providers.http.tokens import Token, TokenCache
from notify.runtime.loop import in_thread
from tests.support.looping import results, start
from tests.support.plugins.capabilities import UNSHARE
from tests.support.providers.peers import OK, Peer, answering, read_request


def test_many_requests_are_in_flight_at_once_and_reuse_their_connections(loop):
    together = threading.Barrier(30)

    def serve(connection):
        for _ in range(2):
            body = read_request(connection).rpartition(b"\n")[2]
            together.wait(60)
            connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n" + body)

    client, bodies = HttpClient(), [b"%02d" % n for n in range(30)]
    with Peer(serve) as peer:
        sends = [partial(client.send, Request(url=peer.url, body=each), 60) for each in bodies]
        for _ in range(2):
            assert [each.body for each in results(loop, *sends)] == bodies
        assert (peer.connections, loop.threads.count) == (30, 1)


def test_a_request_that_follows_an_abandoned_response_at_once_is_sent(loop):
    def serve(connection):
        read_request(connection)
        connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\n")
        peer.closing.wait()

    def send_twice():
        request = Request(url=peer.url, status_decides=True)
        return [client.send(request, 60).status for _ in range(2)]

    client = HttpClient()
    with Peer(serve) as peer:
        assert start(loop, send_twice)[0].result(60) == [200, 200]


def test_a_guarded_client_cannot_use_the_connection_of_an_unguarded_one(loop):
    trusted, guarded = HttpClient(), HttpClient(address_policy=AddressPolicy())
    with Peer(answering(OK, OK)) as peer:
        request = Request(url=peer.url)
        assert results(loop, partial(trusted.send, request, 60))[0].status == 200
        with pytest.raises(PermanentFailure) as refused:
            results(loop, partial(guarded.send, request, 60))
        assert (refused.value.reason, peer.connections) == (Reason.ADDRESS_FORBIDDEN, 1)


def test_greenlets_wait_for_one_token(loop):
    fetched, release = [], threading.Event()

    def fetch(_):
        assert in_thread(release.wait, 60)
        fetched.append(Token(text="abc", renew_at=float("inf")))
        return fetched[-1]

    get = partial(TokenCache(fetch).get, 1e9)
    *tokens, _ = start(loop, get, get, get, release.set)
    assert [each.result(60) for each in tokens] == fetched * 3


# In its own network namespace, whose name server answers only for quick.example.
_SILENT_NAMES = """
import fcntl, ipaddress, os, socket, struct, threading
from functools import partial
from notify.runtime.loop.runner import EventLoop
from notify.providers.http.addresses import AddressPolicy
from notify.providers.http.client import HttpClient, Request
from tests.support.looping import results, start
from tests.support.providers.peers import OK, Peer, answering
with socket.socket() as any_socket:
    fcntl.ioctl(any_socket, 0x8914, struct.pack("16sH14x", b"lo", 1))
server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
server.bind(("127.0.0.1", 53))
def answer():
    while True:
        query, sender = server.recvfrom(512)
        if b"quick" in query:
            question = query[12 : query.index(0, 12) + 5]
            found = question.endswith(bytes([0, 1, 0, 1]))
            record = struct.pack(">HHHIH4B", 0xC00C, 1, 1, 0, 4, 127, 0, 0, 1) * found
            head = query[:2] + struct.pack(">5H", 0x8180, 1, found, 0, 0)
            server.sendto(head + question + record, sender)
threading.Thread(target=answer, daemon=True).start()
loop = EventLoop()
client = HttpClient(address_policy=AddressPolicy(allow=(ipaddress.ip_network("127.0.0.0/8"),)))
def send(url, deadline):
    return partial(client.send, Request(url=url), deadline)
hanging = start(loop, *(send(f"http://slow{n}.example/", 25) for n in range(24)))
print(start(loop, send("http://slow.example/", 0.3))[0].exception(20).detail)
with Peer(answering(OK)) as peer:
    print(results(loop, send(f"http://quick.example:{peer.port}/", 20))[0].status)
print(any(each.done() for each in hanging), flush=True)
os._exit(0)
"""


@pytest.mark.needs_mounts
def test_name_lookups_that_hang_delay_no_other_webhook(tmp_path):
    (tmp_path / "resolv.conf").write_text("nameserver 127.0.0.1\noptions timeout:30\n")
    mount = 'mount --bind "$1" /etc/resolv.conf && exec "$2" -c "$3"'
    arguments = str(tmp_path / "resolv.conf"), sys.executable, _SILENT_NAMES
    done = subprocess.run(
        [*UNSHARE, "--net", "sh", "-c", mount, "sh", *arguments],
        cwd=Path(__file__).parents[3],
        capture_output=True,
        text=True,
        timeout=120,
    )
    assert done.stdout.splitlines() == ["timed out", "200", "False"], done
