"""The HTTP API, each notification confirmed, beside FastAPI handlers that only validate."""

import json
import selectors
import socket
import time
from collections.abc import Iterable
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Final

from benching.brokers import purge, take_all
from benching.children import Child, ending, python
from benching.comparing import digest, each_once
from benching.meters import cpu_seconds
from benching.ours import READY
from benching.publishing import notification_of
from benching.rounds import Contestant, alternate
from benching.stage import QUEUE, Stage
from benching.values import Aim, Broken, Figure, Findings, Run
from benching.work import RECIPIENT, TEXT, ids
from notify.operations.api_keys import create_key
from notify.testing.local.ports import choose

OURS: Final = "notify api"
BARE: Final = "FastAPI, def, validating"
BARE_ASYNC: Final = "FastAPI, async def, validating"
CONNECTIONS: Final = 32


def run(stage: Stage) -> Findings:
    ports, environ = choose(["ours", "bare"]), stage.ours(concurrency=1).environ
    environ |= {"NOTIFY_API_LISTEN": f"127.0.0.1:{ports['ours']}", "NOTIFY_REDIS_PREFIX": "api"}
    _, key = create_key(Path(environ["NOTIFY_CONFIG"]), name="shop", scopes=["send"])
    handler = "benching.peers.handler:app", f"--port={ports['bare']}", "--no-access-log"
    commands = python("notify", "api"), python("uvicorn", *handler)
    with ending(Child(each, environ, stage.new_file("api.log")) for each in commands) as children:
        ours, bare = children
        ours.until_said(READY)
        bare.until_said("Uvicorn running")
        targets = {
            OURS: (ours, ports["ours"], "/v1/notifications"),
            BARE: (bare, ports["bare"], "/def"),
            BARE_ASYNC: (bare, ports["bare"], "/async"),
        }
        contestants = [
            Contestant(name=name, run=partial(_measure, stage, key, *target))
            for name, target in targets.items()
        ]
        runs = alternate(contestants, stage.sizes.rounds)
    return Findings(runs=runs, aims=(Aim(of=OURS, to=BARE, least=0.5), Aim(of=OURS, to=BARE_ASYNC)))


def _measure(stage: Stage, key: str, server: Child, port: int, path: str, number: int) -> Run:
    count = stage.sizes.published
    own = list(ids(count, first=number * count))
    content = {"channel": "sms", "recipient": RECIPIENT, "body": TEXT.strip()}
    bodies = [json.dumps({"id": id, **content}) for id in own]
    head = (
        f"POST {path} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {key}\r\n"
        f"Content-Type: application/json\r\nContent-Length: {len(bodies[0])}\r\n\r\n"
    )
    purge(stage.url, QUEUE)
    cpu, began = cpu_seconds([server.pid]), time.monotonic()
    answers = _post(port, ((head + body).encode() for body in bodies))
    seconds, cpu = time.monotonic() - began, cpu_seconds([server.pid]) - cpu
    answered = [json.loads(answer.partition(b"\r\n\r\n")[2])["id"] for answer in answers]
    each_once(answered, (f"shop:{id}" for id in own), "in the answers")
    if path.startswith("/v1"):
        queued = (notification_of(each)["id"] for each in take_all(stage.url, QUEUE))
        each_once(queued, answered, "in the queue")
    facts = {"ids": digest(own), "payload": digest(bodies), "counted at": "the client"}
    return Run(
        figures=(
            Figure(name="rate", unit="a second", value=count / seconds),
            Figure(name="CPU", unit="µs each", value=cpu / count * 1e6),
        ),
        facts={"count": count, "connections": CONNECTIONS, **facts},
    )


def _post(port: int, requests: Iterable[bytes]) -> list[bytes]:
    """Keeps one request under way on each connection, and returns the answers, all of them 202.

    An HTTP library would take more processor time than the servers that are measured.
    """
    waiting, answers = iter(requests), []
    with selectors.DefaultSelector() as selector, ExitStack() as stack:
        for _ in range(CONNECTIONS):
            connection = stack.enter_context(socket.create_connection(("127.0.0.1", port)))
            connection.sendall(next(waiting))
            selector.register(connection, selectors.EVENT_READ, (connection, bytearray()))
        while selector.get_map():
            for ready, _ in selector.select():
                connection, answer = ready.data
                answer += (received := connection.recv(4096))
                if not received or not answer.startswith(b"HTTP/1.1 202"):
                    raise Broken(f"the answer was {bytes(answer)!r}")
                if answer.endswith(b"}"):
                    answers.append(bytes(answer))
                    answer.clear()
                    if request := next(waiting, None):
                        connection.sendall(request)
                    else:
                        selector.unregister(connection)
    return answers
