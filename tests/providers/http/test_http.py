"""One HTTP request, and what is said about it: on the wire, in the response, and without one."""

import gzip
import signal
import socket
import subprocess
import sys
import zlib
from pathlib import Path
from threading import Event, Thread
from time import monotonic

import certifi
import pytest

from notify.core.outcomes import (
    DeliveryFailure,
    PermanentFailure,
    Reason,
    TemporaryFailure,
    UnknownOutcome,
)
from notify.providers.http.client import MAX_BODY, HttpClient, Request, Response
from tests.support.plugins.budgets import check_budget
from tests.support.plugins.capabilities import UNSHARE
from tests.support.ports import refused_port
from tests.support.providers.name_lookups import Resolver
from tests.support.providers.peers import (
    OK,
    Peer,
    answering,
    blackhole,
    make_certificate,
    read_request,
    reading,
    reset_on_close,
    server_side,
)

ROOT = Path(__file__).parents[3]


@pytest.fixture(scope="module")
def certificate(tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, Path]:
    return make_certificate(tmp_path_factory.mktemp("certificate"))


def failure(client: HttpClient, request: Request, deadline: float = 5.0) -> DeliveryFailure:
    with pytest.raises(DeliveryFailure) as caught:
        client.send(request, deadline)
    assert caught.value.__suppress_context__ or caught.value.__context__ is None
    return caught.value


def kind(error: DeliveryFailure) -> tuple[type[DeliveryFailure], Reason]:
    return type(error), error.reason


# What goes out.


@pytest.mark.parametrize(
    ("url", "start", "host"),
    [
        ("http://g.example:PORT", "/", "g.example:PORT"),
        ("http://g.example:PORT/sms?a=b&c=[1]#part", "/sms?a=b&c=[1]", "g.example:PORT"),
        (
            "http://g.example:PORT/a b/é?q=ü&r=a%20b%2Fc",
            "/a%20b/%C3%A9?q=%C3%BC&r=a%20b%2Fc",
            "g.example:PORT",
        ),
        ("http://g.example:PORT/../a/./b//c", "/a/b//c", "g.example:PORT"),
        ("http://g.example:PORT//two", "//two", "g.example:PORT"),
        ("http://g.example:PORT?a=b@c", "/?a=b@c", "g.example:PORT"),
        ("HTTP://g.example:PORT/%zz", "/%zz", "g.example:PORT"),
        ("http://münchen.example:PORT/x", "/x", "xn--mnchen-3ya.example:PORT"),
        ("http://user:p%40ss@g.example:PORT/x", "/x", "g.example:PORT"),
    ],
)
def test_a_url_on_the_wire(
    monkeypatch: pytest.MonkeyPatch, url: str, start: str, host: str
) -> None:
    seen: list[bytes] = []

    def serve(connection: socket.socket) -> None:
        seen.append(read_request(connection))
        connection.sendall(OK)

    with Peer(serve) as peer:
        Resolver(monkeypatch, ["127.0.0.1"], port=peer.port)
        port = str(peer.port)
        HttpClient().send(Request(url=url.replace("PORT", port), body=b"{}"), 5)
    first, *headers = seen[0].decode().partition("\r\n\r\n")[0].split("\r\n")
    login = ["Authorization: Basic dXNlcjpwQHNz"] if "user" in url else []
    assert first == f"POST {start} HTTP/1.1"
    assert sorted(headers) == sorted(
        [
            *(f"Host: {host.replace('PORT', port)}", "User-Agent: notify/0.1"),
            *("Accept: application/json, */*;q=0.1", "Accept-Encoding: identity"),
            *("Content-Length: 2", "Content-Type: application/x-www-form-urlencoded", *login),
        ]
    )


@pytest.mark.parametrize(
    "url",
    [
        *("http://", "http:///x", "nowhere", "http://h:port/", "http://*x/", "ftp://h.example/"),
        *("http://☕..example/", "http://[::1/", "http://a b.example/", "file:///etc/passwd"),
    ],
)
def test_what_is_no_url(url: str) -> None:
    error = failure(HttpClient(), Request(url=url))
    assert kind(error) == (PermanentFailure, Reason.REFUSED)


@pytest.mark.parametrize("value", ["a\r\nX: y", "a\n", "a\r", " a", "\ta", "a\x00b", "a\ud800"])
def test_a_value_that_would_be_more_than_one_is_none(value: str) -> None:
    error = failure(HttpClient(), Request(url="http://127.0.0.1:1/", headers={"X": value}))
    assert kind(error) == (PermanentFailure, Reason.REFUSED)


@pytest.mark.parametrize("name", ["", "a b", "a:", "a\r\n", "ä", " a", "a\x00"])
def test_a_name_that_is_none(name: str) -> None:
    error = failure(HttpClient(), Request(url="http://127.0.0.1:1/", headers={name: "a"}))
    assert kind(error) == (PermanentFailure, Reason.REFUSED)


def test_values_that_can_be_sent() -> None:
    seen: list[bytes] = []

    def serve(connection: socket.socket) -> None:
        seen.append(read_request(connection))
        connection.sendall(OK)

    values = ["", "a", "a b", "Bearer ü", "您好", "a\tb", "a;b:c"]
    headers = {f"X-{number}": value for number, value in enumerate(values)}
    with Peer(serve) as peer:
        HttpClient().send(Request(url=peer.url, headers=headers), 5)
    for name, value in headers.items():
        assert f"\r\n{name}: {value}".rstrip().encode() + b"\r\n" in seen[0]


# What comes back.

HEAD = b"HTTP/1.1 200 OK\r\n"
CHUNKS = b"5\r\nhello\r\n0\r\n\r\n"


@pytest.mark.parametrize(
    ("data", "body", "whole"),
    [
        (HEAD + b"Content-Length: 5\r\n\r\nhello and more", b"hello", True),
        (HEAD + b"Content-Length: 5\r\ncontent-length: 5\r\n\r\nhello", b"hello", True),
        (HEAD + b"Content-Length: 0\r\n\r\n", b"", True),
        (HEAD + b"X: y\r\n\r\nhello", b"hello", True),
        (HEAD + b"\r\nhello", b"hello", True),
        (HEAD + b"Content-Length: 50\r\n\r\nhello", b"hello", False),
        (HEAD + b"Transfer-Encoding: Chunked\r\n\r\n" + CHUNKS, b"hello", True),
        (HEAD + b"Transfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n", b"hello", False),
        (HEAD + b"Transfer-Encoding: chunked\r\n\r\n-1\r\nhello\r\n", b"", False),
        (b"HTTP/1.0 200 OK\r\n\r\nhello", b"hello", True),
        (b"HTTP/1.1 200\r\nContent-Length: 5\r\n\r\nhello", b"hello", True),
        (b"HTTP/1.1 200 OK\nContent-Length: 5\n\nhello", b"hello", True),
        (
            b"HTTP/1.1 100 Go\r\nX: z\r\n\r\n" + HEAD + b"Content-Length: 5\r\n\r\nhello",
            b"hello",
            True,
        ),
        (b"HTTP/1.1 103 Hints\r\n\r\n" * 3 + HEAD + b"\r\nhello", b"hello", True),
        (HEAD + b"Content-Length: 5\r\nContent-Length: 6\r\n\r\nhello", b"", False),
        (HEAD + b"X: y", b"", False),
        (HEAD + b"Content-Length: 99999\r\n\r\n" + b"x" * 99999, b"x" * MAX_BODY, False),
    ],
)
def test_bodies(data: bytes, body: bytes, whole: bool) -> None:
    with Peer(answering(data)) as peer:
        response = HttpClient().send(Request(url=peer.url), 5)
    assert (response.status, response.body, response.whole) == (200, body, whole)
    assert response.headers.get("x") != "z"


def _packed(encoding: bytes, body: bytes) -> bytes:
    return (
        HEAD + b"Content-Encoding: %s\r\nContent-Length: %d\r\n\r\n" % (encoding, len(body)) + body
    )


@pytest.mark.parametrize(
    ("data", "body", "whole"),
    [
        (_packed(b"gzip", gzip.compress(b"hello", mtime=0)), b"hello", True),
        (_packed(b"X-Gzip", gzip.compress(b"hello", mtime=0)), b"hello", True),
        (_packed(b"deflate", zlib.compress(b"hello")), b"hello", True),
        (_packed(b"deflate", zlib.compress(b"hello", wbits=-15)), b"hello", True),
        (_packed(b"gzip", b"hello"), b"hello", True),
        (_packed(b"UTF-8", b"hello"), b"hello", True),
        (_packed(b"gzip", gzip.compress(b"x" * 99_999, mtime=0)), b"x" * MAX_BODY, False),
    ],
)
def test_what_comes_packed_unasked(data: bytes, body: bytes, whole: bool) -> None:
    with Peer(answering(data)) as peer:
        response = HttpClient().send(Request(url=peer.url), 5)
    assert (response.body, response.whole) == (body, whole)


@pytest.mark.parametrize("status", [204, 304])
def test_a_response_without_a_body_has_none_even_if_it_announces_chunks(status: int) -> None:
    """Who waited for them would wait for the deadline."""
    head = b"HTTP/1.1 %d X\r\nTransfer-Encoding: chunked\r\n\r\n" % status
    with Peer(answering(head, head)) as peer:
        client = HttpClient()
        for _ in range(2):
            response = client.send(Request(url=peer.url), 30)
            assert (response.status, response.body, response.whole) == (status, b"", True)
        assert peer.connections == 1


def test_headers_have_lower_case_names_and_repeated_ones_are_a_list() -> None:
    fields = b"Retry-After: 3\r\nDATE: x\r\nretry-after:4 \r\nX-\xfc: \xfc\r\n"
    trailers = b"0\r\nRetry-After: 5\r\n\r\n"
    data = HEAD + fields + b"Transfer-Encoding: chunked\r\n\r\n" + trailers
    with Peer(answering(data)) as peer:
        response = HttpClient().send(Request(url=peer.url), 5)
    assert response.whole
    assert {name: response.headers[name] for name in ("retry-after", "date", "x-ü")} == {
        "retry-after": "3, 4",
        "date": "x",
        "x-ü": "ü",
    }


@pytest.mark.parametrize(
    "data",
    [
        *(b"", b"\r\n", b"HTTP/1.1 200 OK", b"HTTP/1.1\r\n", b"HTTP/1.1 20 OK\r\n\r\n"),
        *(b"HTTP/1.1 OK\r\n\r\n", b"ICY 200 OK\r\n\r\n", b"220 mail.example ESMTP\r\n"),
        *(b"HTTP/1.1 100 Continue\r\n\r\n", b"HTTP/1.1 103 Early Hints\r\nLink: x\r\n\r\n"),
        b"HTTP/1.1 199 What\r\n\r\n",
        b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: x\r\n\r\nbabble",
    ],
)
def test_only_a_status_from_200_on_is_a_response(data: bytes) -> None:
    with Peer(answering(data)) as peer:
        error = failure(HttpClient(), Request(url=peer.url))
    assert kind(error) == (UnknownOutcome, Reason.CONNECTION_LOST)


# One sending for each call: libcurl by itself repeats all of these.


@pytest.mark.parametrize(
    ("method", "body"), [("GET", b""), ("POST", b""), ("POST", b"{}"), ("PUT", b""), ("PUT", b"{}")]
)
def test_a_request_without_a_response_is_sent_once(method: str, body: bytes) -> None:
    requests: list[bytes] = []

    def serve(connection: socket.socket) -> None:
        for answer in (OK, b""):
            requests.append(read_request(connection))
            connection.sendall(answer)

    client = HttpClient()
    with Peer(serve) as peer:
        request = Request(method=method, url=peer.url, body=body)
        assert client.send(request, 5).status == 200
        assert kind(failure(client, request)) == (UnknownOutcome, Reason.CONNECTION_LOST)
        assert peer.connections == 1
    assert [each.startswith(method.encode()) for each in requests] == [True, True]


@pytest.mark.parametrize("size", [1, 1000, 20_000, 100_000])
@pytest.mark.parametrize("scheme", ["http", "https"])
def test_a_request_that_was_read_in_part_may_have_arrived(
    size: int, scheme: str, certificate: tuple[Path, Path]
) -> None:
    def serve(connection: socket.socket) -> None:
        read_request(connection)
        connection.sendall(OK)
        left = size
        while left > 0:
            left -= len(connection.recv(min(left, 4096)))
        reset_on_close(connection)

    client = HttpClient(certificates=certificate[0].read_text("ascii"))
    with Peer(serve, server_side(*certificate) if scheme == "https" else None) as peer:
        url = peer.url.replace("http", scheme, 1)
        client.send(Request(url=url), 5)
        error = failure(client, Request(url=url, body=b"x" * 5_000_000), 20)
        assert peer.connections == 1
    assert kind(error) == (UnknownOutcome, Reason.CONNECTION_LOST)


# Time.


def test_an_address_that_does_not_answer_leaves_time_for_the_next(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with blackhole() as port, socket.create_server(("127.0.0.2", port)) as listener:
        Resolver(monkeypatch, ["127.0.0.1", "127.0.0.2"], port=port)

        def serve() -> None:
            connection, _ = listener.accept()
            with connection:
                answering(OK)(connection)

        server = Thread(target=serve)
        server.start()
        request = Request(url=f"http://two-addresses.example:{port}/")
        assert HttpClient().send(request, 5).status == 200
        server.join()


@pytest.mark.budgeted
def test_many_addresses_end_at_the_deadline_too(monkeypatch: pytest.MonkeyPatch) -> None:
    with blackhole() as port:
        Resolver(monkeypatch, ["127.0.0.1"] * 1000, port=port)
        started = monotonic()
        error = failure(HttpClient(), Request(url=f"http://many.example:{port}/"), 0.3)
        check_budget(monotonic() - started, 2)
    assert (*kind(error), error.detail) == (
        TemporaryFailure,
        Reason.CONNECTION_FAILED,
        "timed out",
    )


# In namespaces of its own, where the only name server takes questions and answers none.
_DEAD_RESOLVER = """
import fcntl, socket, struct, sys, threading, time
with socket.socket() as any_socket:
    up = struct.pack("16sH14x", b"lo", 1)
    fcntl.ioctl(any_socket, 0x8914, up)
server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
server.bind(("127.0.0.1", 53))
from notify.core.outcomes import TemporaryFailure
from notify.providers.http.client import HttpClient, Request
def send():
    started = time.monotonic()
    client = HttpClient()
    for _ in range(2):
        try:
            client.send(Request(url="http://slow.example/"), 0.3)
        except TemporaryFailure as failure:
            print(failure.reason, failure.detail, flush=True)
    del client
    print(time.monotonic() - started, len(server.recv(512)) > 0, sep="\\n", flush=True)
thread = threading.Thread(target=send)
thread.start()
thread.join()
"""


@pytest.mark.budgeted
@pytest.mark.needs_mounts
def test_a_name_lookup_that_hangs_is_given_up(tmp_path: Path) -> None:
    """Neither the request waits for it, nor the thread or the process that ends."""
    (tmp_path / "resolv.conf").write_text("nameserver 127.0.0.1\noptions timeout:30\n")
    mount = 'mount --bind "$1" /etc/resolv.conf && exec "$2" -c "$3"'
    started = monotonic()
    done = subprocess.run(
        [
            *(*UNSHARE, "--net", "sh", "-c", mount, "sh"),
            *(str(tmp_path / "resolv.conf"), sys.executable, _DEAD_RESOLVER),
        ],
        cwd=ROOT,
        capture_output=True,
        text=True,
        timeout=60,
    )
    check_budget(monotonic() - started, 25)
    *failures, seconds, was_asked = done.stdout.splitlines()
    assert (failures, was_asked) == (["connection_failed timed out"] * 2, "True"), done
    check_budget(float(seconds), 3)


def test_ctrl_c_ends_a_request() -> None:
    """Python sees signals only in its own code, and libcurl waits in C."""
    asked = Event()

    def serve(connection: socket.socket) -> None:
        read_request(connection)
        asked.set()
        reading(connection)

    with Peer(serve) as peer:
        code = f"""
from notify.providers.http.client import HttpClient, Request
HttpClient().send(Request(url={peer.url!r}), 60)
"""
        process = subprocess.Popen([sys.executable, "-c", code], cwd=ROOT, stderr=subprocess.PIPE)
        assert asked.wait(60)
        process.send_signal(signal.SIGINT)
        _, stderr = process.communicate(timeout=30)
    assert b"KeyboardInterrupt" in stderr


# Processes.

_FORKING = """
import os, sys
from notify.providers.http.client import HttpClient, Request
client = HttpClient(certificates=open(sys.argv[2]).read())
def send():
    return client.send(Request(url=sys.argv[1]), 10).status
assert send() == 200
child = os.fork()
if not child:
    os._exit(0 if send() == 200 else 1)
assert os.waitpid(child, 0)[1] == 0
assert send() == 200
"""


def test_a_forked_process_leaves_the_connections_of_its_parent_alone(
    certificate: tuple[Path, Path],
) -> None:
    requests: list[tuple[int, bytes]] = []

    def serve(connection: socket.socket) -> None:
        while request := read_request(connection):
            requests.append((connection.fileno(), request))
            connection.sendall(OK)

    with Peer(serve, server_side(*certificate)) as peer:
        url = peer.url.replace("http", "https", 1)
        subprocess.run(
            [sys.executable, "-c", _FORKING, url, str(certificate[0])], cwd=ROOT, check=True
        )
        assert peer.connections == 2
    (first, _), (second, _), (third, _) = requests
    assert first == third != second


# The environment, and whom we trust.


def test_nothing_is_taken_from_the_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    dead = f"http://127.0.0.1:{refused_port()}"
    for name in ("http_proxy", "HTTP_PROXY", "all_proxy", "ALL_PROXY"):
        monkeypatch.setenv(name, dead)
    with Peer(answering(OK)) as peer:
        assert HttpClient().send(Request(url=peer.url), 5).status == 200
    monkeypatch.setenv("no_proxy", "*")
    monkeypatch.setenv("NO_PROXY", "*")
    with Peer(answering(OK)) as proxy:
        client = HttpClient(proxy=f"http://127.0.0.1:{proxy.port}")
        assert client.send(Request(url="http://gateway.example/"), 5).status == 200


def _send_over_tls(certificate: tuple[Path, Path]) -> Response:
    with Peer(answering(OK), server_side(*certificate)) as peer:
        return HttpClient().send(Request(url=peer.url.replace("http", "https", 1)), 5)


def test_what_this_machine_trusts_is_trusted(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, certificate: tuple[Path, Path]
) -> None:
    """In a file, or in a folder by hashes, as distributions have it."""
    (tmp_path / "empty").mkdir()
    (tmp_path / "hashed").mkdir()
    (tmp_path / "hashed" / "own.pem").write_bytes(certificate[0].read_bytes())
    subprocess.run(["openssl", "rehash", tmp_path / "hashed"], check=True)
    monkeypatch.delenv("SSL_CERT_FILE", raising=False)
    monkeypatch.setenv("SSL_CERT_DIR", str(tmp_path / "hashed"))
    assert _send_over_tls(certificate).status == 200
    monkeypatch.setenv("SSL_CERT_DIR", str(tmp_path / "empty"))
    with pytest.raises(TemporaryFailure, match="tls_untrusted"):
        _send_over_tls(certificate)
    monkeypatch.setenv("SSL_CERT_FILE", str(certificate[0]))
    assert _send_over_tls(certificate).status == 200


def test_a_machine_that_trusts_nobody_trusts_whom_certifi_does(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, certificate: tuple[Path, Path]
) -> None:
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "none"))
    monkeypatch.setenv("SSL_CERT_DIR", str(tmp_path))
    monkeypatch.setattr("notify.providers.http.client._FEDORA_CERTIFICATES", str(tmp_path / "none"))
    monkeypatch.setattr(certifi, "where", lambda: str(certificate[0]))
    assert _send_over_tls(certificate).status == 200
