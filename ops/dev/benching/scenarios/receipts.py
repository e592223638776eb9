"""A request with one receipt against a request that sends one SMS, in one API process."""

import time
from collections.abc import Callable
from functools import partial
from typing import Final

from benching.brokers import depth, purge
from benching.children import Child, ending
from benching.meters import cpu_seconds
from benching.ours import READY
from benching.posting import post_all
from benching.rounds import Contestant, alternate
from benching.site import Site
from benching.stage import POSTED_TO, Stage
from benching.values import Aim, Figure, Findings, Run
from benching.waiting import until
from benching.work import ids
from notify.stores.broker.topology import RECEIPTS

RECEIPT: Final = "Receipt request"
SEND: Final = "Send request"
_SECONDS: Final = 30.0


def run(stage: Stage) -> Findings:
    site, count = Site(stage), stage.sizes.posted

    def measure(
        api: Child, make: Callable[[str], bytes], status: int, queues: tuple[str, ...], n: int
    ) -> Run:
        requests = [*map(make, ids(count, first=n * count))]
        purge(stage.url, *queues)
        cpu, began = cpu_seconds([api.pid]), time.monotonic()
        post_all(site.port, requests, status)
        seconds, cpu = time.monotonic() - began, cpu_seconds([api.pid]) - cpu
        until(
            lambda: sum(depth(stage.url, each) for each in queues) == count,
            f"{count} messages in {' and '.join(queues)}",
            _SECONDS,
        )
        purge(stage.url, *queues)
        return Run(
            figures=(
                Figure(name="Rate", unit="per second", value=count / seconds),
                Figure(name="CPU", unit="µs each", value=cpu / count * 1e6),
            )
        )

    kinds = {RECEIPT: (site.receipt, 200, (RECEIPTS,)), SEND: (site.sms, 202, POSTED_TO)}
    with ending([site.start("api")]) as (api,):
        api.until_said(READY)
        contestants = [
            Contestant(name=name, run=partial(measure, api, *kind), compared=False)
            for name, kind in kinds.items()
        ]
        runs = alternate(contestants, stage.sizes.rounds)
    return Findings(runs=runs, aims=(Aim(of=f"{RECEIPT}: CPU", to=f"{SEND}: CPU", most=1.25),))
