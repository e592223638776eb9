"""The whole way of an SMS: HTTP API, delivery, receipt, record and callbacks."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from benching.children import ending
from benching.meters import cpu_seconds, memory_mb
from benching.ours import READY
from benching.rounds import Contestant, shown
from benching.saying import say
from benching.site import Site
from benching.stage import Stage
from benching.values import Figure, Findings, Run

_WARM_UP: Final = 32


@contextmanager
def _running(stage: Stage, site: Site) -> Iterator[Callable[[int], Run]]:
    """Starts the processes, and yields a function that measures so many SMS."""
    commands = {"API": ["api"], "Worker": ["worker", "normal"], "Archiver": ["archiver"]}
    with ending(site.start(*each) for each in commands.values()) as children:
        for child in children[:2]:  # the warm-up waits for the archiver
            child.until_said(READY)
        site.send(_WARM_UP)
        ours = {name: [child.pid] for name, child in zip(commands, children, strict=True)}
        processes = ours | {"RabbitMQ": stage.broker_pids, "Redis": stage.redis_pids}

        def measure(count: int) -> Run:
            before = {name: cpu_seconds(pids) for name, pids in processes.items()}
            seconds = site.send(count)
            used = {name: cpu_seconds(pids) - before[name] for name, pids in processes.items()}
            total = sum(used.values())
            return Run(
                figures=(
                    Figure(name="Rate", unit="per second", value=count / seconds),
                    Figure(name="CPU of all five", unit="µs each", value=total / count * 1e6),
                    *(
                        Figure(name=k, unit="% of CPU", value=100 * v / total)
                        for k, v in used.items()
                    ),
                    *(
                        Figure(name=f"{k} memory", unit="MB", value=memory_mb(v))
                        for k, v in ours.items()
                    ),
                )
            )

        yield measure


def own(stage: Stage) -> list[Contestant]:
    site = Site(stage)

    def once(_number: int) -> Run:
        with _running(stage, site) as measure:
            return measure(stage.sizes.end_to_end)

    return [Contestant(name="End to end", run=once, compared=False, targets={"f1eb9325": 0.75})]


def run(stage: Stage) -> Findings:
    runs = {}
    with _running(stage, Site(stage)) as measure:
        for count in (stage.sizes.end_to_end, 10 * stage.sizes.end_to_end):
            found = measure(count)
            say(f"  {count:,}: {shown(found)}")
            runs[f"{count:,} SMS"] = (found,)
    return Findings(runs=runs)
