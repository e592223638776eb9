"""The HTTP API, with a confirm for each notification, against a handler that only validates."""

import json
import time
from collections import defaultdict, deque
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack
from functools import partial
from itertools import chain
from socket import socket
from typing import Final

from benching.brokers import purge, take_all
from benching.checkouts import Checkout
from benching.children import Child, ending, python
from benching.comparing import digest, each_once
from benching.meters import cpu_seconds
from benching.ours import READY, Ours
from benching.posting import CONNECTIONS, connections_to, post_all, post_on, request, sms_body
from benching.rounds import Contestant, alternate
from benching.stage import POSTED_TO, Stage
from benching.turns import TURN_SECONDS, compare_in_turns, take_turns
from benching.values import Aim, Figure, Findings, Run
from benching.work import ids
from notify.local.servers.ports import choose
from notify.operations.api_keys import create_key

OURS: Final = "`notify api`"
BARE: Final = "FastAPI handler that only validates"
PATH: Final = "/v1/notifications"


def run(stage: Stage) -> Findings:
    ports = choose(["ours", "bare"])
    notify, key = with_key(stage, ports["ours"])
    handler = python(
        "uvicorn", "benching.peers.handler:app", f"--port={ports['bare']}", "--no-access-log"
    )
    with (
        ending([notify.start("api")]) as (ours,),
        ending([Child(handler, notify.environ, stage.new_file("api.log"))]) as (bare,),
    ):
        ours.until_said(READY)
        bare.until_said("Uvicorn running")
        targets = {
            OURS: (ours, ports["ours"], PATH),
            BARE: (bare, ports["bare"], "/validate"),
        }
        contestants = [
            Contestant(name=name, run=partial(measure_sending, stage, key, *target))
            for name, target in targets.items()
        ]
        runs = alternate(contestants, stage.sizes.rounds)
    return Findings(runs=runs, aims=(Aim(of=OURS, to=BARE, least=0.45),))


def compare(here: Stage, there: Stage) -> Findings:
    return compare_in_turns(OURS, _share_the_requests, {"bf9d42e9": 0.9}, here, there)


def _share_the_requests(stage: Stage, checkouts: Sequence[Checkout]) -> list[Run]:
    """Returns the results of an API of each checkout. Each SMS must be queued once.

    Each turn ends with its last response. A server that was merely paused would keep its
    connections in the same two groups for the whole run, and their sizes affect its cost.
    """
    count = stage.sizes.shared
    waiting = deque(sms_body(id) for id in ids(count))
    clients: dict[Child, tuple[list[socket], str]] = {}
    answers: dict[Child, list[bytes]] = defaultdict(list)

    def requests_of_a_turn(key: str) -> Iterator[bytes]:
        end = time.monotonic() + TURN_SECONDS
        while waiting and time.monotonic() < end:
            yield request(PATH, waiting.popleft(), key)

    def post(server: Child) -> None:
        connections, key = clients[server]
        answers[server] += post_on(connections, requests_of_a_turn(key), 202)

    with ExitStack() as stack:
        started = [_start_warm(stage, each, place, stack) for place, each in enumerate(checkouts)]
        purge(stage.url, *POSTED_TO)
        for server, port, key in started:
            clients[server] = [*connections_to(port, stack)], key
        usages = take_turns([*clients], post, lambda: not waiting)
    _check_queued(stage, _answered(chain.from_iterable(answers.values()), ids(count)))
    return [usage.run_of(len(answers[each])) for usage, each in zip(usages, clients, strict=True)]


def _start_warm(
    stage: Stage, checkout: Checkout, place: int, stack: ExitStack
) -> tuple[Child, int, str]:
    """Returns an API that has opened its connections and loaded its code, its port and a key."""
    port = choose(["ours"])["ours"]
    notify, key = with_key(stage, port, checkout)
    (server,) = stack.enter_context(ending([notify.start("api")]))
    server.until_said(READY)
    first = ids(stage.sizes.shared // 30, f"first-{place}-")
    post_all(port, (request(PATH, sms_body(id), key) for id in first), 202)
    return server, port, key


def _answered(answers: Iterable[bytes], posted: Iterable[str]) -> list[str]:
    """Returns the ids in the responses. Raises ``Unlike`` unless each posted one is there once."""
    answered = [json.loads(answer)["id"] for answer in answers]
    each_once(answered, (f"shop:{id}" for id in posted), "in the answers")
    return answered


def _check_queued(stage: Stage, answered: Iterable[str]) -> None:
    queued = (each.notification["id"] for name in POSTED_TO for each in take_all(stage.url, name))
    each_once(queued, answered, "in the queue")


def with_key(stage: Stage, port: int, checkout: Checkout | None = None) -> tuple[Ours, str]:
    """Returns a configuration whose API listens on the port, and a key that may send."""
    ours = stage.ours(concurrency=1, checkout=checkout)
    ours.environ |= {"NOTIFY_API_LISTEN": f"127.0.0.1:{port}", "NOTIFY_REDIS_PREFIX": "api"}
    _, key = create_key(ours.config, name="shop", scopes=["send"])
    return ours, key


def measure_sending(
    stage: Stage, key: str, server: Child, port: int, path: str, number: int, count: int = 0
) -> Run:
    count = count or stage.sizes.posted
    own = list(ids(count, first=number * count))
    bodies = [sms_body(id) for id in own]
    requests = [request(path, body, key) for body in bodies]
    purge(stage.url, *POSTED_TO)
    cpu, began = cpu_seconds([server.pid]), time.monotonic()
    answers = post_all(port, requests, 202)
    seconds, cpu = time.monotonic() - began, cpu_seconds([server.pid]) - cpu
    answered = _answered(answers, own)
    if path.startswith("/v1"):
        _check_queued(stage, answered)
    facts = {"ids": digest(own), "payload": digest(bodies), "counted at": "the client"}
    return Run(
        figures=(
            Figure(name="Rate", unit="per second", value=count / seconds),
            Figure(name="CPU", unit="µs each", value=cpu / count * 1e6),
        ),
        facts={"count": count, "connections": CONNECTIONS, **facts},
    )
