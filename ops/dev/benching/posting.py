"""The benchmarks' HTTP client. A library would take more CPU time than the measured servers."""

import json
import re
import selectors
import socket
from collections.abc import Iterable, Iterator
from contextlib import ExitStack
from itertools import islice
from typing import Final

from benching.values import Broken
from benching.work import TEXT, recipient_of

CONNECTIONS: Final = 32
_LENGTH: Final = re.compile(rb"content-length: (\d+)\r\n(?:[^\r]+\r\n)*\r\n", re.IGNORECASE)
_TIMEOUT: Final = 60.0


def request(path: str, body: str, key: str = "") -> bytes:
    """Returns a POST request with a JSON body in ASCII."""
    return (
        f"POST {path} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {key}\r\n"
        f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n{body}"
    ).encode()


def sms_body(id: str) -> str:
    sms = {"id": id, "channel": "sms", "recipient": recipient_of(id), "body": TEXT.strip()}
    return json.dumps(sms)


def post_all(port: int, requests: Iterable[bytes], status: int) -> list[bytes]:
    """Like ``post_on``, with new connections, but no more of them than there are requests."""
    with ExitStack() as stack:
        return post_on(connections_to(port, stack), requests, status)


def connections_to(port: int, stack: ExitStack) -> Iterator[socket.socket]:
    """Opens each connection when it is needed. The ``stack`` closes them."""
    for _ in range(CONNECTIONS):
        yield stack.enter_context(socket.create_connection(("127.0.0.1", port)))


def post_on(
    connections: Iterable[socket.socket], requests: Iterable[bytes], status: int
) -> list[bytes]:
    """Keeps one request in flight on each connection, and returns the bodies of the responses.

    Raises ``Broken`` for another status.
    """
    waiting, bodies = iter(requests), []
    with selectors.DefaultSelector() as selector:
        for first, connection in zip(islice(waiting, CONNECTIONS), connections, strict=False):
            connection.sendall(first)
            selector.register(connection, selectors.EVENT_READ, (connection, bytearray()))
        while selector.get_map():
            if not (events := selector.select(_TIMEOUT)):
                raise Broken(f"no response within {_TIMEOUT:.0f} s")
            for ready, _ in events:
                connection, response = ready.data
                response += (received := connection.recv(4096))
                if not received or not response.startswith(b"HTTP/1.1 %d" % status):
                    raise Broken(f"the response was {bytes(response)!r}")
                head = _LENGTH.search(response)
                if head and len(response) - head.end() == int(head[1]):
                    bodies.append(bytes(response[head.end() :]))
                    response.clear()
                    if following := next(waiting, None):
                        connection.sendall(following)
                    else:
                        selector.unregister(connection)
    return bodies
