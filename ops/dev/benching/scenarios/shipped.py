"""What users get with the shipped configuration: rates, and how long one sender delays another."""

import json
import os
import secrets
import time
from collections.abc import Callable
from functools import partial
from statistics import median
from typing import Final

from benching.children import Child, ending
from benching.comparing import each_once
from benching.deliveries import SECONDS
from benching.gateway import FLUSH, SLOW_SECONDS, Watch, pace
from benching.meters import cpu_seconds, precise_cpu_seconds
from benching.peers import kannel
from benching.rounds import Contestant, alternate
from benching.shipped_site import BUSY, LIMIT, LIMITED, OTHER, ShippedSite
from benching.stage import Stage
from benching.values import Aim, Figure, Findings, Run
from benching.waiting import until
from benching.work import text

_BURST, _UNFAIR, _KANNEL = "Burst of SMS", "Burst without fairness", "Burst through Kannel"
_ALONE, _BESIDE = "Broadcast by SMS", "Broadcast beside light traffic"
_LIMITED, _LATER = f"Broadcast at {LIMIT}/s", "Bulk SMS behind a broadcast"
_RELEASE, _LATER_RELEASE = "f73721ff", "e0a0585f"
_STEADY_RATE: Final = 30
_STEADY: Final = f"The archiver at {_STEADY_RATE} SMS a second"
_SHIPPED_CONCURRENCY: Final = 32
_LIGHT_EVERY: Final = 0.5
_WORKER: Final = "worker normal"

_Make = Callable[[str, str, int], bytes]


def run(stage: Stage) -> Findings:
    site = ShippedSite(stage)
    kinds: dict[str, _Make] = {"SMS": site.sms, "Run": site.run, "Event": site.event}
    waits = {f"{name} behind a burst": partial(_behind, site, make) for name, make in kinds.items()}
    waits[_LATER] = partial(_behind_a_broadcast, site)
    rates = {
        _BURST: partial(_burst, site, "true"),
        _UNFAIR: partial(_burst, site, "false"),
        _STEADY: partial(_steady, site),
        _KANNEL: partial(_burst_through_kannel, stage),
        _ALONE: partial(_broadcast, site, BUSY, None),
        _BESIDE: partial(_broadcast, site, BUSY, "normal"),
        _LIMITED: partial(_broadcast, site, LIMITED, None),
    }
    contestants = [Contestant(name=k, run=v, compared=False) for k, v in (rates | waits).items()]
    aims = (
        *(Aim(of=name, most=0.1) for name in waits),
        Aim(of=_BURST, to=_UNFAIR, least=0.95),
        Aim(of=_BESIDE, to=_ALONE, least=0.85),
        Aim(of=_LIMITED, least=0.7 * LIMIT),
        Aim(of=_BURST, to=_KANNEL),
        Aim(of=f"{_BURST}: CPU", to=f"{_KANNEL}: CPU"),
    )
    return Findings(runs=alternate(contestants, stage.sizes.rounds), aims=aims)


def own(stage: Stage) -> list[Contestant]:
    site, contestant = ShippedSite(stage), partial(Contestant, compared=False)
    event, sms = (partial(_posting, site, each) for each in (site.event, site.sms))
    return [
        contestant(
            name=_BURST,
            run=partial(_burst, site, "true"),
            targets={_LATER_RELEASE: 0.75},
            rate_targets={_LATER_RELEASE: 0.95},
        ),
        contestant(name=_STEADY, run=partial(_steady, site), targets={_LATER_RELEASE: 0.5}),
        contestant(
            name=_ALONE, run=partial(_broadcast, site, BUSY, "urgent"), rate_targets={_RELEASE: 6}
        ),
        contestant(name="Posting an event", run=event, targets={_RELEASE: 0.65}),
        contestant(name="Posting a templated SMS", run=sms, targets={_RELEASE: 0.85}),
    ]


def _requests(make: _Make, count: int) -> dict[str, bytes]:
    start = secrets.token_hex(4)
    return {f"{start}-{n}": make(BUSY, f"{start}-{n}", n) for n in range(count)}


def _rate_and_cpu(count: int, seconds: float, cpu: float) -> Run:
    rate = Figure(name="Rate", unit="per second", value=count / seconds)
    return Run(figures=(rate, Figure(name="CPU", unit="µs each", value=cpu / count * 1e6)))


def _burst(site: ShippedSite, fairness: str, _: int) -> Run:
    """From the first request to the last SMS, with the CPU time of all processes and servers."""
    stage, requests = site.stage, _requests(site.sms, site.stage.sizes.burst)
    with site.running("api", _WORKER, "archiver", NOTIFY_API_FAIRNESS=fairness) as children:
        pids = [*(each.pid for each in children), *stage.broker_pids, *stage.redis_pids]
        watch = stage.gateway.begin()
        cpu, begun = cpu_seconds(pids), time.time()
        site.post(*requests.values())
        until(lambda: watch.count() >= len(requests), "the burst", SECONDS, every=0.1)
        cpu, hits = cpu_seconds(pids) - cpu, [*watch.hits()]
    each_once((hit.id for hit in hits), (f"{BUSY}:{id}" for id in requests), "at the gateway")
    return _rate_and_cpu(len(hits), hits[-1].at - begun, cpu)


def _steady(site: ShippedSite, _: int) -> Run:
    """The archiver's CPU time while single SMS are sent at even intervals, after a warm-up."""
    count = site.stage.sizes.burst // 4

    def send(number: int) -> float:
        begun = time.monotonic()
        for each in range(1, number + 1):
            client.send(text(secrets.token_hex(8)))
            time.sleep(max(0.0, begun + each / _STEADY_RATE - time.monotonic()))
        return time.monotonic() - begun

    with site.running("archiver", _WORKER) as children, site.ours.client() as client:
        send(count // 4)
        cpu, seconds = precise_cpu_seconds([children[0].pid]), send(count)
        return _rate_and_cpu(count, seconds, precise_cpu_seconds([children[0].pid]) - cpu)


def _burst_through_kannel(stage: Stage, _: int) -> Run:
    command = kannel.command(stage.new_file("kannel"), stage.sizes.burst, _SHIPPED_CONCURRENCY)
    with ending([Child(command, os.environ, stage.new_file("kannel.log"))]) as (child,):
        child.wait(SECONDS)
    return _rate_and_cpu(stage.sizes.burst, **json.loads(child.text()))


def _posting(site: ShippedSite, make: _Make, _: int) -> Run:
    """The API alone, after a tenth as many requests to warm it up."""
    count = 2 * site.stage.sizes.burst
    requests = _requests(make, count)
    with site.running("api") as (api,):
        site.post(*_requests(make, count // 10).values())
        cpu, begun = cpu_seconds([api.pid]), time.monotonic()
        site.post(*requests.values())
        return _rate_and_cpu(count, time.monotonic() - begun, cpu_seconds([api.pid]) - cpu)


def _behind(site: ShippedSite, make: _Make, _: int) -> Run:
    count, id = site.stage.sizes.burst, secrets.token_hex(8)
    with site.running("api", _WORKER):
        watch = site.stage.gateway.begin()
        site.post(*_requests(make, count).values())
        return _share_waited_for(site, make(OTHER, id, count), id, watch, count)


def _behind_a_broadcast(site: ShippedSite, _: int) -> Run:
    with site.running("api", _WORKER):
        watch, id = site.stage.gateway.begin(), secrets.token_hex(8)
        site.post(site.broadcast(BUSY, secrets.token_hex(4)))
        until(lambda: watch.count() >= site.audience // 10, "a tenth of the broadcast", SECONDS)
        return _share_waited_for(site, site.sms(OTHER, id, 0, "bulk"), id, watch, site.audience)


def _share_waited_for(site: ShippedSite, request: bytes, id: str, watch: Watch, total: int) -> Run:
    """Counts the others that the provider got between this one's acceptance and its own turn."""
    site.post(request)
    accepted = time.time()
    until(lambda: any(id in each.id for each in watch.new_hits()), "the single one", SECONDS)
    arrived = next(each.at for each in watch.hits() if id in each.id)
    # The gateway logs a request when it responds.
    ahead = sum(accepted + SLOW_SECONDS < each.at < arrived for each in watch.hits())
    share = Figure(name="Waited for", unit="share", value=ahead / total)
    return Run(
        figures=(share, Figure(name="Latency", unit="ms", value=(arrived - accepted) * 1000))
    )


def _broadcast(site: ShippedSite, sender: str, beside: str | None, _: int) -> Run:
    """Its rate for some seconds, and the latency of single SMS of the priority ``beside``."""
    id, singles = secrets.token_hex(4), dict[str, float]()
    urgent = ["worker urgent"] if beside == "urgent" else []
    with site.running("api", _WORKER, *urgent), site.ours.client() as client:
        watch = site.stage.gateway.begin()
        site.post(site.broadcast(sender, id))
        until(lambda: watch.count() > LIMIT, "the broadcast's first SMS", SECONDS)
        for number in range(max(4, round(site.stage.sizes.urgent_seconds / _LIGHT_EVERY))):
            if beside:
                singles[f"{id}-{number}"] = time.time()
                client.send(text(f"{id}-{number}").evolve(priority=beside))
            time.sleep(_LIGHT_EVERY)
        until(
            lambda: singles.keys() <= {e.id for e in watch.hits()}, "the single SMS", SECONDS, FLUSH
        )
        hits = [*watch.hits()]
    times = [each.at for each in hits if each.id not in singles]
    figures = [
        Figure(name="Rate", unit="per second", value=pace(times, len(times) // 5, len(times)))
    ]
    if waits := [each.at - singles[each.id] for each in hits if each.id in singles]:
        figures.append(Figure(name="Latency", unit="ms", value=median(waits) * 1000))
    return Run(figures=tuple(figures))
