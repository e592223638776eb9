"""Publishing: the client against Celery's ``apply_async``, each message with a confirm."""

import json
from functools import partial
from typing import Final

from benching.brokers import purge, take_all
from benching.children import Child, python
from benching.comparing import digest, each_once
from benching.peers import settings
from benching.rounds import Contestant, alternate
from benching.stage import QUEUE, Stage
from benching.values import Aim, Figure, Findings, Run
from benching.work import ids

MANY: Final = "`Client.send_many`"
ONE: Final = "`Client.send`, one thread"
CELERY: Final = "Celery's `apply_async`"
_SECONDS: Final = 120.0


def run(stage: Stage) -> Findings:
    environ = stage.ours(concurrency=1).environ
    environ |= {settings.BROKER: stage.url, settings.CONFIRM: "1"}
    contestants = [
        Contestant(name=name, run=partial(_publish, stage, environ, kind))
        for name, kind in {MANY: "many", ONE: "one", CELERY: "celery"}.items()
    ]
    aims = tuple(Aim(of=e + end, to=CELERY + end) for end in ("", ": CPU") for e in (MANY, ONE))
    return Findings(runs=alternate(contestants, stage.sizes.rounds), aims=aims)


def _publish(stage: Stage, environ: dict[str, str], kind: str, _number: int) -> Run:
    count = stage.sizes.published
    purge(stage.url, QUEUE)
    child = Child(python("benching.publisher", kind, str(count)), environ, stage.new_file("log"))
    child.wait(_SECONDS)
    used = json.loads(child.text().splitlines()[-1])
    taken = take_all(stage.url, QUEUE)
    each_once((each.notification["id"] for each in taken), ids(count), "in the queue")
    return Run(
        figures=(
            Figure(name="Rate", unit="per second", value=count / used["seconds"]),
            Figure(name="CPU", unit="µs each", value=used["cpu"] / count * 1e6),
        ),
        facts={
            "count": count,
            "ids": "each once",
            "payload": digest(sorted(json.dumps(e.notification, sort_keys=True) for e in taken)),
            "counted at": "the queue",
            "persistent": all(each.properties.get("delivery_mode") == 2 for each in taken),
        },
    )
