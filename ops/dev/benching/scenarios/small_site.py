"""The fixed costs of a small site: starting ``notify up``, idling, and single commands."""

import os
import resource
import subprocess
import time
from functools import partial
from pathlib import Path
from statistics import median
from typing import Final

from benching.children import Child, ending
from benching.meters import family, precise_cpu_seconds, proportional_mb
from benching.rounds import Contestant, alternate
from benching.stage import Stage
from benching.values import Broken, Figure, Findings, Run
from benching.work import RECIPIENT

_MEMORY, _START = "Memory of the services", "CPU to start the services"
_IDLE, _SQL = "CPU of the idle site", "SQL statements of the idle site"
_COMMANDS: Final = {
    "CPU of `notify --help`": ("--help",),
    "CPU of `notify send`": ("send", "sms", RECIPIENT, "--body", "Hello", "--id", "first"),
    "CPU of `notify status`": ("status", "first"),
}
_TARGETS: Final = {
    _MEMORY: 0.8,
    _START: 0.6,
    _IDLE: 0.6,
    _SQL: 0.1,
    **dict(zip(_COMMANDS, (0.2, 0.7, 0.8), strict=True)),
}
_COUNTING_SQL: Final = Path(__file__).parents[1] / "counting_sql"
_START_SECONDS: Final = 300.0
_SETTLING_SECONDS: Final = 3.0
_REPEATS: Final = 3


def run(stage: Stage) -> Findings:
    return Findings(runs=alternate(own(stage), stage.sizes.rounds))


def own(stage: Stage) -> list[Contestant]:
    root, python = stage.checkout.root, stage.checkout.python
    subprocess.run([python, "-m", "compileall", "-q", root / "notify"], check=True)
    measure, targets = partial(_measure, stage), {"e0a0585f": _TARGETS}
    return [Contestant(name="`notify up`", run=measure, compared=False, figure_targets=targets)]


def _measure(stage: Stage, _: int) -> Run:
    """Starts a new site with its own RabbitMQ and Redis, which count only for the idle CPU time."""
    (folder := stage.new_file("small")).mkdir()
    notify, statements = (str(stage.checkout.python), "-m", "notify"), folder / "statements"
    environ = {name: value for name, value in os.environ.items() if not name.startswith("NOTIFY_")}
    environ["PYTHONPATH"] = root = str(stage.checkout.root)
    counting = {"PYTHONPATH": f"{root}:{_COUNTING_SQL}", "BENCH_SQL": str(statements)}
    with ending([Child([*notify, "up"], environ | counting, folder / "log", folder)]) as (up,):
        up.until_said("curl", _START_SECONDS)
        time.sleep(_SETTLING_SECONDS)
        pids, seconds = family([up.pid]), stage.sizes.idle_seconds
        services = [*filter(_is_service, pids[1:])]
        start = precise_cpu_seconds(services)
        time.sleep(1.5 * seconds)  # The hourly purge first runs half a minute after the start.
        cpu, count = precise_cpu_seconds(pids), statements.stat().st_size
        time.sleep(seconds)
        cpu, count = precise_cpu_seconds(pids) - cpu, statements.stat().st_size - count
        commands = [
            Figure(name=name, unit="s", value=_command_cpu((*notify, *words), environ, folder))
            for name, words in _COMMANDS.items()
        ]
        return Run(
            figures=(
                Figure(name=_MEMORY, unit="MB", value=proportional_mb(services)),
                Figure(name=_START, unit="s", value=start),
                Figure(name=_IDLE, unit="% of a core", value=cpu / seconds * 100),
                Figure(name=_SQL, unit="per second", value=count / seconds),
                *commands,
            )
        )


def _is_service(pid: int) -> bool:
    """Whether the process is a service, or only exists to start or guard one."""
    line = Path(f"/proc/{pid}/cmdline").read_text()
    return "-m\0notify\0" in line or "multiprocessing" in line


def _command_cpu(command: tuple[str, ...], environ: dict[str, str], folder: Path) -> float:
    def used() -> float:
        return float(sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]))

    times, shell = [], ("sh", "-c", '. var/up/env && exec "$@"', "sh", *command)
    for _ in range(_REPEATS):
        before = used()
        done = subprocess.run(shell, env=environ, cwd=folder, capture_output=True, text=True)
        if done.returncode:
            raise Broken(f"{' '.join(command)}: {done.stderr}")
        times.append(used() - before)
    return median(times)
