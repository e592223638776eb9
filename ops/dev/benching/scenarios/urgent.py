"""The time from the call until the gateway has an urgent SMS, with and without a backlog."""

import time
from collections.abc import Callable
from typing import Final

from benching.brokers import depth
from benching.children import ending
from benching.comparing import each_once
from benching.deliveries import fill
from benching.gateway import Watch
from benching.ours import READY, Ours
from benching.stage import QUEUE, Stage
from benching.values import Aim, Broken, Figure, Findings, Run
from benching.waiting import until
from benching.work import MEASURED, ids, text
from notify import Notification

IDLE: Final = "No other traffic"
SATURATED: Final = "A normal worker at full speed"
_KEYS: Final = "urgent"
_WARM_UP: Final = 100
_SECONDS: Final = 60.0


def run(stage: Stage) -> Findings:
    ours = stage.ours(concurrency=stage.sizes.concurrencies[0])
    with ours.client() as client:
        fill(client, stage.sizes.queued, probes=0)
    with ending([ours.worker("sms-urgent", prefix=_KEYS)]) as (urgent,):
        urgent.until_said(READY)
        idle = measure_latency(stage, ours, stage.gateway.begin(), "idle-")
        watch = stage.gateway.begin()
        with ending([ours.worker("sms-normal", prefix=_KEYS)]):
            until(lambda: watch.count() >= _WARM_UP, "normal SMS at the gateway", _SECONDS)
            saturated = measure_latency(stage, ours, watch, "busy-")
    if not depth(stage.url, QUEUE):
        raise Broken("the backlog ended while urgent notifications were timed")
    runs = {IDLE: (idle,), SATURATED: (saturated,)}
    return Findings(runs=runs, aims=(Aim(of=SATURATED, most=100),))


def measure_latency(
    stage: Stage,
    ours: Ours,
    watch: Watch,
    prefix: str,
    make: Callable[[str, str], Notification] = text,
) -> Run:
    """Times what ``make`` returns for an id and a priority: an SMS, or a run that sends one."""
    rate, published = stage.sizes.urgent_rate, {}
    with ours.client() as client:
        client.send(make(f"first-{prefix}", "urgent"))  # opens the connections
        begun = time.monotonic()
        for number, id in enumerate(ids(round(rate * stage.sizes.urgent_seconds), prefix), 1):
            time.sleep(max(0.0, begun + number / rate - time.monotonic()))
            published[id] = time.time()
            client.send(make(id, "urgent"))
    arrived: dict[str, float] = {}

    def all_arrived() -> bool:
        times = ((hit.id.removesuffix(":sms"), hit.at) for hit in watch.new_hits())
        arrived.update((id, at) for id, at in times if id in published)
        return len(arrived) == len(published)

    until(all_arrived, "urgent SMS at the gateway", _SECONDS, every=0.2)
    hits = list(watch.hits())
    seen = (hit.id.removesuffix(":sms") for hit in hits)
    each_once((id for id in seen if id in published), published, "at the gateway")
    first, last = min(published.values()), max(arrived.values())
    others = sum(hit.id.startswith(MEASURED) and first <= hit.at <= last for hit in hits)
    waits = sorted((arrived[id] - at) * 1000 for id, at in published.items())
    return Run(
        figures=(
            Figure(name="99th percentile", unit="ms", value=waits[int(len(waits) * 0.99)]),
            Figure(name="Median", unit="ms", value=waits[len(waits) // 2]),
            Figure(name="Normal SMS meanwhile", unit="per second", value=others / (last - first)),
        )
    )
