"""Two versions that share one piece of work, and run alone in short turns.

A machine's speed drifts over seconds, so whole runs of one program can differ by 15%. In turns of
100 ms, the drift affects all versions alike. A second process of this checkout shows what is left.
"""

import signal
import subprocess
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import cycle
from typing import Final

from benching.checkouts import Checkout
from benching.children import Child
from benching.meters import memory_mb, precise_cpu_seconds
from benching.rounds import shown
from benching.saying import say
from benching.stage import Stage
from benching.values import Aim, Broken, Figure, Findings, Run

TURN_SECONDS: Final = 0.1
_MOST_SECONDS: Final = 300.0


@dataclass(kw_only=True)
class Usage:
    """What one process has used in its turns."""

    seconds: float = 0.0
    cpu_seconds: float = 0.0
    peak_mb: float = 0.0

    def run_of(self, count: int) -> Run:
        """Returns the figures for so many finished items. Raises ``Broken`` for none."""
        if not count:
            raise Broken("the work was finished before each process had a turn")
        figures = (
            Figure(name="Rate", unit="per second", value=count / self.seconds),
            Figure(name="CPU", unit="µs each", value=self.cpu_seconds / count * 1e6),
            Figure(name="Peak memory", unit="MB", value=self.peak_mb),
        )
        return Run(figures=figures)


def take_turns(
    children: Sequence[Child], work: Callable[[Child], None], is_done: Callable[[], bool]
) -> list[Usage]:
    """``work`` keeps one process busy for about ``TURN_SECONDS``. Raises ``Broken``."""
    usages, deadline = [Usage() for _ in children], time.monotonic() + _MOST_SECONDS
    for child, usage in cycle(zip(children, usages, strict=True)):
        if is_done():
            break
        child.check()
        cpu, begun = precise_cpu_seconds([child.pid]), time.monotonic()
        if begun > deadline:
            raise Broken(f"the work was not finished within {_MOST_SECONDS:.0f} s")
        work(child)
        usage.seconds += time.monotonic() - begun
        usage.cpu_seconds += precise_cpu_seconds([child.pid]) - cpu
        usage.peak_mb = max(usage.peak_mb, memory_mb([child.pid]))
    return usages


@contextmanager
def paused(child: Child) -> Iterator[None]:
    """Stops a process, and lets it continue afterwards, so that it can be ended.

    It must get a turn every few seconds, or RabbitMQ misses its heartbeats.
    """
    # If we are killed, the pipe closes, and the shell lets the process handle its SIGTERM.
    with subprocess.Popen(["sh", "-c", f"read _; kill -CONT {child.pid}"], stdin=subprocess.PIPE):
        child.signal(signal.SIGSTOP)
        try:
            yield
        finally:
            child.signal(signal.SIGCONT)


def let_run(child: Child) -> None:
    """Gives a ``paused`` process a turn."""
    child.signal(signal.SIGCONT)
    time.sleep(TURN_SECONDS)
    child.signal(signal.SIGSTOP)


def compare_in_turns(
    name: str,
    measure: Callable[[Stage, Sequence[Checkout]], Sequence[Run]],
    targets: Mapping[str, float],
    here: Stage,
    there: Stage,
) -> Findings:
    """``measure`` starts a process of each checkout on our servers, and returns their results.

    ``targets`` are, by commit, the highest wanted ratios of the CPU times.
    """
    commit = there.checkout.name
    other, again = f"{name} at {commit}", f"{name}, second process"
    order = [(name, here.checkout), (other, there.checkout), (again, here.checkout)]
    runs: dict[str, tuple[Run, ...]] = defaultdict(tuple)
    for number in range(1, here.sizes.rounds + 1):
        here.reset()
        results = measure(here, [checkout for _, checkout in order])
        for (who, _), result in zip(order, results, strict=True):
            runs[who] += (result,)
            say(f"  {number}  {who:<34} {shown(result)}")
        order.append(order.pop(0))
    aims = (
        Aim(of=f"{name}: CPU", to=f"{other}: CPU", most=targets.get(commit)),
        Aim(of=f"{name}: CPU", to=f"{again}: CPU"),
    )
    note = "The second process runs this checkout too, so its ratio shows the noise."
    return Findings(runs=runs, aims=aims, notes=(note,))
