"""The memory of each idle process, and of an import of few and of many people."""

import time
from pathlib import Path
from typing import Final

from benching.children import Child, ending, python
from benching.meters import Sampler, memory_mb, proportional_mb
from benching.ours import READY
from benching.stage import Stage
from benching.values import Aim, Broken, Figure, Findings, Run
from notify import load_settings
from notify.local.servers.ports import choose
from notify.stores import Stores

_API: Final = "API with the console"
_TOGETHER: Final = "All but the API"
# Each process with its command, and what it logs when it has started.
_PROCESSES: Final = {
    "Urgent worker": ("worker urgent", READY),
    "Normal worker": ("worker normal", READY),
    "Beat": ("beat", READY),
    "Archiver": ("archiver", "archiver consuming"),
    "Exporter": ("exporter", READY),
}
_SETTLE_SECONDS: Final = 5.0
# The slowest import, in people per second, that is still waited for.
_SLOWEST: Final = 200


def run(stage: Stage) -> Findings:
    stage.ours(concurrency=1).declare()
    idle = _idle(stage)
    many = stage.sizes.imported
    imports = {
        f"Import of {count:,} people": _import(stage, count) for count in (many // 100, many)
    }
    small, large = imports
    runs = {
        name: (Run(figures=(Figure(name="Memory", unit="MB", value=megabytes),)),)
        for name, megabytes in (idle | imports).items()
    }
    aims = Aim(of=_TOGETHER, most=350), Aim(of=_API, most=110), Aim(of=large, to=small, most=1.2)
    return Findings(runs=runs, aims=aims)


def _idle(stage: Stage) -> dict[str, float]:
    api, console = (f"127.0.0.1:{port}" for port in choose(["api", "console"]).values())
    environ = stage.ours(concurrency=8).environ
    environ |= {"NOTIFY_API_LISTEN": api, "NOTIFY_CONSOLE_LISTEN": console}
    environ["NOTIFY_CONSOLE_LOGIN"] = "none"
    wanted = _PROCESSES | {_API: ("api", console)}
    with ending(
        Child(python("notify", *command.split()), environ, stage.new_file("log"))
        for command, _ in wanted.values()
    ) as children:
        for child, (_, ready) in zip(children, wanted.values(), strict=True):
            child.until_said(ready)
        time.sleep(_SETTLE_SECONDS)
        found = {
            name: proportional_mb(child.pids) for name, child in zip(wanted, children, strict=True)
        }
    return {**found, _TOGETHER: sum(found[name] for name in _PROCESSES)}


def _import(stage: Stage, count: int) -> float:
    """Returns the peak of the resident memory."""
    stage.reset()
    environ, path = stage.ours(concurrency=1).environ, stage.new_file("people.csv")
    _write_people(path, count)
    command = python("notify", "person", "import", str(path), "--yes")
    child = Child(command, environ, stage.new_file("log"))
    with ending([child]), Sampler(lambda: memory_mb([child.pid]), every=0.1) as sampler:
        child.wait(60 + count / _SLOWEST)
    with Stores(load_settings(environ=environ)) as stores:
        if not stores.people.get(f"u{count - 1}").stored:
            raise Broken(f"the last of {count} people was not imported")
    return sampler.peak


def _write_people(path: Path, count: int) -> None:
    with path.open("w", encoding="utf-8") as file:
        file.write("id,email,sms,language,zone\n")
        for number in range(count):
            file.write(f"u{number},u{number}@example.com,+49170{number:07},de,Europe/Berlin\n")
