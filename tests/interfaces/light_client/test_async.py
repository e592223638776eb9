"""``AsyncClient``: its surface and types, and that no call holds up the event loop."""

import asyncio
import contextvars
import inspect
import json
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import get_origin

import pytest
from mypy import api as mypy
from notify_client import AsyncClient, Client, InvalidRequest, NotFound, Unavailable
from notify_client.outbox.sqlalchemy import SQLAlchemyOutbox
from notify_client.testing import FakeAsyncClient, FakeClient
from sqlalchemy import MetaData, create_engine

from tests.support.deployment import ROOT

TEXT = {"channel": "sms", "recipient": "+491701234567", "body": "Hello"}
GROUPS = [name for name, each in vars(Client).items() if isinstance(each, property)]


def public(value):
    return {name for name in dir(value) if not name.startswith("_")}


@pytest.mark.parametrize("group", [None, *GROUPS])
def test_each_method_has_an_asynchronous_twin_with_its_parameters(group):
    plain, twin = Client(key="key"), AsyncClient(key="key")
    if group:
        plain, twin = getattr(plain, group), getattr(twin, group)
    assert public(twin) - {"sync"} == public(plain)
    for name in public(plain) - {*GROUPS}:
        signature, method = inspect.signature(getattr(plain, name)), getattr(twin, name)
        assert (method.__name__, inspect.signature(method)) == (name, signature)
        if get_origin(signature.return_annotation) is Iterator:
            assert inspect.isasyncgenfunction(method), name
        else:
            assert inspect.iscoroutinefunction(method), name


def test_the_constructors_and_the_fakes_are_alike():
    parameters = dict(inspect.signature(AsyncClient).parameters)
    del parameters["concurrency"]
    assert parameters == dict(inspect.signature(Client).parameters)
    assert inspect.signature(FakeAsyncClient) == inspect.signature(FakeClient)
    assert public(FakeAsyncClient) - {"sync"} == public(FakeClient)


PROGRAM = """
from typing import assert_type
from notify_client import Accepted, AsyncClient, SequenceStatus, Status

async def main(client: AsyncClient) -> None:
    assert_type(await client.send("sms", "+49", body="Hello"), Accepted)
    assert_type(await client.acknowledge("7"), SequenceStatus)
    assert_type(await client.acknowledge("7", missing_ok=True), SequenceStatus | None)
    assert_type(await client.topics.add("news", people=["ada"]), int)
    async for status in client.notifications(state="failed"):
        assert_type(status, Status)
    await client.send("sms", "+49", text="Hello")  # type: ignore[call-arg]
    await client.status(7)  # type: ignore[arg-type]
    client.cancel("7")  # type: ignore[unused-coroutine]
"""


@pytest.mark.slow
def test_a_type_checker_knows_the_arguments_and_results(tmp_path, monkeypatch):
    monkeypatch.setenv("MYPYPATH", str(ROOT / "ops/client"))
    monkeypatch.chdir(tmp_path)
    # In strict mode, an ignored error that does not occur is an error.
    report, _, status = mypy.run(["--strict", "--cache-dir=/dev/null", "-c", PROGRAM])
    assert status == 0, report


class Waiting(BaseHTTPRequestHandler):
    """Responds once the server's ``gate`` lets it. Lists have three pages."""

    protocol_version = "HTTP/1.1"

    def do_POST(self):
        sent = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.respond({"id": sent["id"], "state": "queued"})

    def do_GET(self):
        page = int(self.path.partition("cursor=")[2] or 0)
        self.respond({"tenants": [{"id": f"{page}"}], "next": None if page == 2 else f"{page + 1}"})

    def respond(self, content):
        self.server.ports.append(self.client_address[1])
        self.server.gate()
        body = json.dumps(content).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


class Server(ThreadingHTTPServer):
    request_queue_size = 128


@pytest.fixture
def server():
    with Server(("127.0.0.1", 0), Waiting) as made:
        made.ports, made.url = [], f"http://127.0.0.1:{made.server_port}"
        threading.Thread(target=made.serve_forever, args=(0.01,)).start()
        yield made
        made.shutdown()


def test_the_loop_and_its_threads_are_free_during_each_request_and_page(server):
    async def main():
        loop = asyncio.get_running_loop()
        loop.set_default_executor(ThreadPoolExecutor(1))
        server.gate = lambda: asyncio.run_coroutine_threadsafe(asyncio.to_thread(int), loop).result(
            60
        )
        async with AsyncClient(server.url, "key", timeout=30, retry_for=0) as client:
            assert (await client.send(**TEXT, id="7")).id == "7"
            pages = [(each.id, len(server.ports)) async for each in client.tenants.list()]
        assert pages == [("0", 2), ("1", 3), ("2", 4)]

    asyncio.run(main())


def test_concurrent_calls_get_their_own_results_and_reuse_their_connections(server, caplog):
    server.gate = threading.Barrier(30, timeout=60).wait
    ids = [f"{n}" for n in range(90)]

    async def main():
        async with AsyncClient(server.url, "key", timeout=60, concurrency=30) as client:
            return await asyncio.gather(*(client.send(**TEXT, id=id) for id in ids))

    assert [each.id for each in asyncio.run(main())] == ids
    assert (len(server.ports), len({*server.ports}), caplog.text) == (90, 30, "")


def test_a_call_that_is_cancelled_while_it_waits_its_turn_sends_nothing(server):
    go_on = threading.Event()
    server.gate = lambda: go_on.wait(60)

    async def main():
        async with AsyncClient(server.url, "key", timeout=60, concurrency=1) as client:
            first, second = (asyncio.create_task(client.send(**TEXT)) for _ in range(2))
            await asyncio.sleep(0)
            second.cancel()
            await asyncio.wait([second])
            go_on.set()
            await first

    asyncio.run(main())
    assert len(server.ports) == 1


def test_a_call_runs_in_its_callers_context():
    client, body = FakeAsyncClient(), contextvars.ContextVar("body")

    async def main():
        body.set("From the caller")
        await client.send_many(TEXT | {"body": body.get()} for _ in range(1))

    asyncio.run(main())
    assert client.sent[0]["body"] == "From the caller"


def test_the_fake_records_fails_and_refuses_on_any_loop():
    client = FakeAsyncClient("shop")
    client.fail_next(Unavailable("down"))
    with pytest.raises(Unavailable):
        asyncio.run(client.send(**TEXT, id="7"))

    async def main():
        results = await asyncio.gather(*(client.send(**TEXT, id="7") for _ in range(20)))
        assert [each.duplicate for each in results] == [False] + [True] * 19
        assert await client.put_person("ada", addresses={"pager": "7"})
        assert await client.acknowledge("unknown", missing_ok=True) is None
        with pytest.raises(NotFound):
            await client.status("unknown")
        with pytest.raises(InvalidRequest):
            await anext(client.missed_runs(""))
        client.set_state("7", "delivered")
        assert [each.state async for each in client.notifications()] == ["delivered"]

    asyncio.run(main())
    assert client.sent == client.sync.sent == [TEXT | {"id": "7"}]


def test_mistakes_are_named():
    with pytest.raises(ValueError, match="concurrency must be at least 1"):
        AsyncClient(key="key", concurrency=0)
    with pytest.raises(TypeError, match="attribute sync"):
        SQLAlchemyOutbox(MetaData()).relay(create_engine("sqlite://"), FakeAsyncClient())
