"""A client that was used before a fork, as in Celery or ``gunicorn --preload``."""

import asyncio
import json
import multiprocessing
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from notify_client import AsyncClient, Client, InvalidRequest
from notify_client.outbox.sqlalchemy import SQLAlchemyOutbox
from notify_client.testing import FakeAsyncClient
from sqlalchemy import MetaData, NullPool, create_engine

from tests.interfaces.light_client.scripted import SMS

pytestmark = pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning")


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self):
        id = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["id"]
        self.server.ports[id] = self.client_address[1]
        body = json.dumps({"id": id, "state": "accepted", "duplicate": False}).encode()
        self.send_response(202)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


@pytest.fixture
def server():
    """Its ``ports`` has the client's port of each notification's request."""
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.ports, server.url = {}, f"http://127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.shutdown()


def in_child(work):
    child = multiprocessing.get_context("fork").Process(target=work)
    child.start()
    child.join(30)
    child.kill()
    assert child.exitcode == 0


def assert_own_connections(server, send, close):
    def work():
        send("child")
        send("child-again")
        close()

    send("parent")
    in_child(work)
    send("parent-again")
    close()
    ports = server.ports
    assert ports["parent"] == ports["parent-again"] != ports["child"] == ports["child-again"]


def test_a_child_has_its_own_connection_and_the_parent_keeps_its_own(server):
    client = Client(server.url, "key")
    assert_own_connections(server, lambda id: client.send(**SMS, id=id), client.close)


def test_a_child_of_an_async_client_has_its_own_threads_too(server):
    client = AsyncClient(server.url, "key", concurrency=1)
    assert_own_connections(
        server,
        lambda id: asyncio.run(client.send(**SMS, id=id)),
        lambda: asyncio.run(client.close()),
    )


def test_the_async_fake_works_in_a_child():
    client = FakeAsyncClient()
    asyncio.run(client.send(**SMS))
    in_child(lambda: asyncio.run(client.send(**SMS)))


def test_a_relay_in_a_child_has_its_own_connection(server, tmp_path):
    engine = create_engine(f"sqlite:///{tmp_path}/shop.db", poolclass=NullPool)
    outbox, client = SQLAlchemyOutbox(metadata := MetaData()), Client(server.url, "key")
    metadata.create_all(engine)
    relay = outbox.relay(engine, client)

    def send(id):
        with engine.begin() as connection:
            outbox.using(connection).send(**SMS, id=id)
        relay.run(once=True)

    assert_own_connections(server, send, client.close)


def nested(depth):
    value = {}
    for _ in range(depth):
        value = {"a": value}
    return value


@pytest.mark.parametrize(
    "call",
    [
        lambda client: client.send(**SMS, variables=nested(100_000)),
        lambda client: client.send_to("u1", "welcome", nested(100_000)),
        lambda client: client.status("a\ud800"),
        lambda client: client.cancel("a\ud800"),
        lambda client: client.sequence("a\ud800"),
        lambda client: client.cancel_labelled("order", "a\ud800"),
    ],
)
def test_what_cannot_be_encoded_is_an_invalid_request(server, call):
    with pytest.raises(InvalidRequest):
        call(Client(server.url, "key", retry_for=0))
