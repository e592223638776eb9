"""The HTTP API, with a confirm for each notification, against a handler that only validates."""

import json
import time
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Final

from benching.brokers import purge, take_all
from benching.checkouts import Checkout
from benching.children import Child, ending, python
from benching.comparing import digest, each_once
from benching.meters import cpu_seconds
from benching.ours import READY, Ours
from benching.posting import CONNECTIONS, post_all, request, sms_body
from benching.rounds import Contestant, alternate
from benching.stage import POSTED_TO, Stage
from benching.turns import compare_in_turns, paused, take_turns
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
    """Returns the results of an API of each checkout. Each SMS must be queued once."""
    count = stage.sizes.shared
    ports = [*choose([str(place) for place in range(len(checkouts))]).values()]
    sites = [with_key(stage, *each) for each in zip(ports, checkouts, strict=True)]
    keys = [key for _, key in sites]
    starting = (
        notify.start("api", NOTIFY_REDIS_PREFIX=f"api-{place}")
        for place, (notify, _) in enumerate(sites)
    )

    def post(port: int, key: str, bodies: Iterable[str]) -> list[bytes]:
        return post_all(port, (request(PATH, body, key) for body in bodies), 202)

    with ending(starting) as servers, ThreadPoolExecutor(len(servers)) as clients:
        for server, port, key in zip(servers, ports, keys, strict=True):
            server.until_said(READY)
            # The first requests open connections, and load code.
            post(port, key, map(sms_body, ids(count // 30, first=count)))
        purge(stage.url, *POSTED_TO)
        waiting = iter([sms_body(id) for id in ids(count)])
        with paused(servers):
            posts = [clients.submit(post, *each, waiting) for each in zip(ports, keys, strict=True)]
            usages = take_turns(servers, lambda: all(each.done() for each in posts))
    answers = [each.result() for each in posts]
    _check_queued(stage, _answered([each for some in answers for each in some], ids(count)))
    return [usage.run_of(len(some)) for usage, some in zip(usages, answers, strict=True)]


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
