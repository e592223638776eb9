"""What keeping content costs: the burst of the scenario ``shipped``, with and without it."""

import secrets
import time
from functools import partial
from typing import Final

from benching.deliveries import SECONDS
from benching.meters import cpu_seconds
from benching.rounds import Contestant, alternate
from benching.shipped_site import BUSY, ShippedSite
from benching.stage import Stage
from benching.values import Aim, Broken, Figure, Findings, Run
from benching.waiting import until

_WITH, _WITHOUT = "Burst of SMS with kept content", "Burst of SMS"
_KEEP: Final = '\n[content]\nkeep = "7d"\n'
# Both contestants are measured for so long after the last SMS, in which the copies are stored.
_TAIL_SECONDS: Final = 2.5
_COPIES: Final = "SELECT count(*) FROM kept_content"
_BYTES: Final = "SELECT sum(pgsize) FROM dbstat WHERE name LIKE 'kept_content%'"


def run(stage: Stage) -> Findings:
    site = ShippedSite(stage, with_people=False)
    shipped = site.ours.config.joinpath("channels/sms.toml").read_text(encoding="utf-8")
    contestants = [
        Contestant(name=name, run=partial(_burst, site, shipped + added), compared=False)
        for name, added in ((_WITHOUT, ""), (_WITH, _KEEP))
    ]
    aims = (Aim(of=f"{_WITH}: CPU", to=f"{_WITHOUT}: CPU", most=1.15),)
    return Findings(runs=alternate(contestants, stage.sizes.rounds), aims=aims)


def _burst(site: ShippedSite, channel_file: str, _: int) -> Run:
    """The CPU time of all processes and servers, and the table's size with its indexes."""
    stage, count, start = site.stage, site.stage.sizes.burst, secrets.token_hex(4)
    site.ours.config.joinpath("channels/sms.toml").write_text(channel_file, encoding="utf-8")
    site.ours.declare()
    requests = [site.sms(BUSY, f"{start}-{number}", number) for number in range(count)]
    with site.running("api", "worker normal", "archiver") as children:
        pids = [*(each.pid for each in children), *stage.broker_pids, *stage.redis_pids]
        before, watch = site.number(_COPIES), stage.gateway.begin()
        cpu, begun = cpu_seconds(pids), time.time()
        site.post(*requests)
        until(lambda: watch.count() >= count, "the burst", SECONDS, every=0.1)
        rate = count / (time.time() - begun)
        time.sleep(_TAIL_SECONDS)
        cpu, copies = cpu_seconds(pids) - cpu, site.number(_COPIES)
    figures = [
        Figure(name="Rate", unit="per second", value=rate),
        Figure(name="CPU", unit="µs each", value=cpu / count * 1e6),
    ]
    if channel_file.endswith(_KEEP):
        if copies - before != count:
            raise Broken(f"{copies - before} of {count} copies were stored")
        figures.append(Figure(name="Stored", unit="bytes each", value=site.number(_BYTES) / copies))
    return Run(figures=tuple(figures))
