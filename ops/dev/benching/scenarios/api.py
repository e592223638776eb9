"""The HTTP API, with a confirm for each notification, against a handler that only validates."""

import json
import time
from functools import partial
from typing import Final

from benching.brokers import purge, take_all
from benching.children import Child, ending, python
from benching.comparing import digest, each_once
from benching.meters import cpu_seconds
from benching.ours import READY, Ours
from benching.posting import CONNECTIONS, post_all, request, sms_body
from benching.rounds import Contestant, alternate
from benching.stage import POSTED_TO, Stage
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


def own(stage: Stage) -> list[Contestant]:
    port = choose(["ours"])["ours"]
    notify, key = with_key(stage, port)

    def measure(number: int) -> Run:
        with ending([notify.start("api")]) as (server,):
            server.until_said(READY)
            return measure_sending(stage, key, server, port, PATH, number)

    return [Contestant(name=OURS, run=measure)]


def with_key(stage: Stage, port: int) -> tuple[Ours, str]:
    """Returns a configuration whose API listens on the port, and a key that may send."""
    ours = stage.ours(concurrency=1)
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
    answered = [json.loads(answer)["id"] for answer in answers]
    each_once(answered, (f"shop:{id}" for id in own), "in the answers")
    if path.startswith("/v1"):
        queued = (
            each.notification["id"] for name in POSTED_TO for each in take_all(stage.url, name)
        )
        each_once(queued, answered, "in the queue")
    facts = {"ids": digest(own), "payload": digest(bodies), "counted at": "the client"}
    return Run(
        figures=(
            Figure(name="Rate", unit="per second", value=count / seconds),
            Figure(name="CPU", unit="µs each", value=cpu / count * 1e6),
        ),
        facts={"count": count, "connections": CONNECTIONS, **facts},
    )
