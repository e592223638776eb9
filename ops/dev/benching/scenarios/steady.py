"""The CPU time of a whole site at everyday rates, where each SMS is handled on its own.

With another commit, both sites run at the same time and get their requests in turn, so that changes
in the machine's speed affect them alike.
"""

import secrets
import time
from collections import defaultdict
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from statistics import median
from typing import Final

from benching.comparing import each_once
from benching.gateway import SLOW_SECONDS
from benching.meters import precise_cpu_seconds
from benching.rounds import shown
from benching.saying import say
from benching.shipped_site import BUSY, ShippedSite
from benching.stage import Stage
from benching.values import Aim, Figure, Findings, Run, Unlike
from benching.waiting import until

_RATES: Final = {"Idle": 0, "5 SMS a second": 5, "20 SMS a second": 20}
_PARTS: Final = {
    "api": "API",
    "worker urgent": "Workers",
    "worker normal": "Workers",
    "archiver": "Archiver",
    "beat": "Beat and exporter",
    "exporter": "Beat and exporter",
}
_LATENCY: Final = "Urgent latency"
# By commit, the highest wanted ratio of each figure.
_TARGETS: Final = {
    "0d6b91f8": {
        "Idle": 0.9,
        "5 SMS a second": 0.9,
        "5 SMS a second: Archiver": 0.8,
        f"5 SMS a second: {_LATENCY}": 1.05,
        f"20 SMS a second: {_LATENCY}": 1.05,
    }
}
_SECONDS: Final = 60.0
# The idle site is watched so many times as long, to cover one whole interval of the heartbeats.
_IDLE_FACTOR: Final = 4


class _RunningSite:
    """All processes of one version. ``suffix`` ends the names of its results."""

    def __init__(self, stage: Stage, suffix: str, stack: ExitStack) -> None:
        self.suffix = suffix
        self._site = ShippedSite(stage, with_people=False)
        self._pids: dict[str, list[int]] = defaultdict(list)
        children = stack.enter_context(self._site.running(*_PARTS))
        for part, child in zip(_PARTS.values(), children, strict=True):
            self._pids[part].append(child.pid)
        self._pids |= {"RabbitMQ": [stage.private.broker_pid], "Redis": [stage.private.redis_pid]}
        self._posted = 0

    def cpu(self) -> dict[str, float]:
        return {part: precise_cpu_seconds(pids) for part, pids in self._pids.items()}

    def post(self, priority: str) -> str:
        """Posts one SMS to a new recipient, and returns its whole id."""
        id, self._posted = secrets.token_hex(8), self._posted + 1
        self._site.post(self._site.sms(BUSY, id, self._posted, priority))
        return f"{BUSY}:{id}"

    def until_archived(self) -> None:
        until(lambda: self._site.count_records() >= self._posted, "the records", _SECONDS, 0.5)
        if (count := self._site.count_records()) != self._posted:
            raise Unlike(f"{count} records for {self._posted} SMS")


def run(stage: Stage, against: Stage | None = None) -> Findings:
    runs: dict[str, tuple[Run, ...]] = defaultdict(tuple)
    with ExitStack() as stack:
        sites = [_RunningSite(stage, "", stack)]
        if against is not None:
            sites.append(_RunningSite(against, f" at {against.checkout.name}", stack))
        # This warm-up outlasts the archiver's first purge.
        for rate in filter(None, _RATES.values()):
            _measure(stage, sites, rate)
        for number in range(1, stage.sizes.rounds + 1):
            sites.reverse()
            for name, rate in _RATES.items():
                for site, result in zip(sites, _measure(stage, sites, rate), strict=True):
                    runs[name + site.suffix] += (result,)
                    say(f"  {number}  {name + site.suffix:<34} {shown(result)}")
    return Findings(runs=runs, aims=() if against is None else _aims(against.checkout.name))


def _measure(stage: Stage, sites: Sequence[_RunningSite], rate: int) -> list[Run]:
    """Posts at even intervals, every second SMS as urgent. Each must arrive once, with a record."""
    seconds = stage.sizes.steady_seconds * (1 if rate else _IDLE_FACTOR)
    watch, ids = stage.gateway.begin(), list[str]()
    urgent: list[dict[str, float]] = [{} for _ in sites]
    before, begun = [each.cpu() for each in sites], time.monotonic()
    for number in range(round(rate * seconds)):
        for place, site in enumerate(sites):
            time.sleep(max(0.0, begun + (number + place / len(sites)) / rate - time.monotonic()))
            priority, called = "urgent" if number % 2 else "normal", time.time()
            ids.append(site.post(priority))
            if priority == "urgent":
                urgent[place][ids[-1]] = called
    time.sleep(max(0.0, begun + seconds - time.monotonic()))
    after, seconds = [each.cpu() for each in sites], time.monotonic() - begun

    until(lambda: watch.count() >= len(ids), "the SMS at the gateway", _SECONDS, 0.1)
    hits = [*watch.hits()]
    each_once((hit.id for hit in hits), ids, "at the gateway")
    for site in sites:
        site.until_archived()
    answered = {hit.id: hit.at for hit in hits}
    return [
        _result(
            {part: (end[part] - start[part]) / seconds for part in end},
            [answered[id] - SLOW_SECONDS - at for id, at in calls.items()],
        )
        for start, end, calls in zip(before, after, urgent, strict=True)
    ]


def _result(cores: Mapping[str, float], latencies: Sequence[float]) -> Run:
    parts = {"Whole site": sum(cores.values()), **cores}
    figures = [Figure(name=k, unit="% of a core", value=v * 100) for k, v in parts.items()]
    if latencies:
        figures.append(Figure(name=_LATENCY, unit="ms", value=median(latencies) * 1000))
    return Run(figures=tuple(figures))


def _aims(commit: str) -> tuple[Aim, ...]:
    targets = _TARGETS.get(commit, {})
    return tuple(
        Aim(of=name + end, to=f"{name} at {commit}{end}", most=targets.get(name + end))
        for name, rate in _RATES.items()
        for end in ("", ": Archiver", *[f": {_LATENCY}"] * bool(rate))
    )
