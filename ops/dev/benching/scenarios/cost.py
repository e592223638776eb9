"""The CPU time that each server spends on one SMS, from publishing to sending."""

import json
import re
import subprocess
from dataclasses import replace
from functools import partial
from typing import Final

from benching.deliveries import Place, deliver, refill
from benching.meters import cpu_seconds
from benching.ours import READY
from benching.rounds import Contestant, alternate
from benching.stage import QUEUE, VHOST, Stage
from benching.values import Aim, Broken, Figure, Findings, Run
from notify.local.servers.programs import (
    IDENTITY_FILE,
    Identity,
    find_executables,
    rabbitmq_program,
)

NAME: Final = "One node, with a Redis replica"
TARGET: Final = 10_000
# Erlang counts each process's work in reductions, and keeps no CPU time for a process.
_REDUCTIONS: Final = (
    f"{{element(2, process_info(whereis('{VHOST}_{QUEUE}'), reductions)),"
    " element(1, statistics(exact_reductions))}."
)


def run(stage: Stage) -> Findings:
    with stage.replica():
        contestant = Contestant(name=NAME, run=partial(_measure, stage), compared=False)
        runs = alternate([contestant], stage.sizes.rounds)
    limits = ("Limit of a queue's leader", "Limit of the Redis primary")
    return Findings(runs=runs, aims=tuple(Aim(of=f"{NAME}: {e}", least=TARGET) for e in limits))


def own(stage: Stage) -> list[Contestant]:
    def measure(_number: int) -> Run:
        count, ours = stage.sizes.delivered, stage.ours(concurrency=stage.sizes.concurrencies[0])
        stage.redis.flushall()
        ours.declare()  # Without the ledger's marker, every claim would count as one at risk.
        refill(ours, stage.url, count)
        with stage.replica():
            before = _redis_seconds(stage)
            start = partial(ours.worker, prefix="notify")
            found = deliver(stage, count, Place(url=stage.url), lambda: [start()], ready=READY)
            spent = (_redis_seconds(stage) - before) / count * 1e6
        redis = Figure(name="CPU of Redis", unit="µs each", value=spent)
        return replace(found, figures=(*found.figures, redis))

    return [Contestant(name="Worker with a replica", run=measure)]


def _measure(stage: Stage, number: int) -> Run:
    count = stage.sizes.delivered
    ours = stage.ours(concurrency=stage.sizes.concurrencies[-1])
    place, start = Place(url=stage.url), partial(ours.worker, prefix=f"cost-{number}")
    leader_before, node_before = _reductions(stage)
    broker, redis = cpu_seconds(stage.broker_pids), _redis_seconds(stage)
    refill(ours, stage.url, count)
    found = deliver(stage, count, place, lambda: [start()], ready=READY)
    broker, redis = cpu_seconds(stage.broker_pids) - broker, _redis_seconds(stage) - redis
    leader_after, node_after = _reductions(stage)
    leader = broker * (leader_after - leader_before) / (node_after - node_before)
    worker = next(each.value for each in found.figures if each.name == "CPU")
    spent = {"RabbitMQ": broker, "Of that, the queue's leader": leader, "Redis primary": redis}
    return Run(
        figures=(
            Figure(name="Worker", unit="µs each", value=worker),
            *(Figure(name=k, unit="µs each", value=v / count * 1e6) for k, v in spent.items()),
            Figure(name="Limit of a queue's leader", unit="per second", value=count / leader),
            Figure(name="Limit of the Redis primary", unit="per second", value=count / redis),
        )
    )


def _redis_seconds(stage: Stage) -> float:
    """Returns the CPU time of the thread that runs all commands."""
    info = stage.redis.info("cpu")
    return float(info["used_cpu_sys_main_thread"] + info["used_cpu_user_main_thread"])


def _reductions(stage: Stage) -> tuple[int, int]:
    """Returns the work so far of the queue's leader, and of the whole node."""
    directory, server = (
        stage.private.directory,
        find_executables(rabbitmq=True, redis=False).rabbitmq,
    )
    assert server is not None
    identity = Identity(**json.loads((directory / IDENTITY_FILE).read_text()))
    environment = rabbitmq_program(server, directory / "rabbitmq", identity).environment
    command = [str(server.with_name("rabbitmqctl")), "eval", _REDUCTIONS]
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    if not (found := re.search(r"\{(\d+),\s*(\d+)\}", done.stdout)):
        raise Broken(f"rabbitmqctl eval: {done.stdout}{done.stderr}")
    return int(found[1]), int(found[2])
