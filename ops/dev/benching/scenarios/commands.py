"""Commands and starts on a large site: many templates, and long files."""

import os
import resource
import shutil
import subprocess
import time
from collections.abc import Callable, Sequence
from functools import partial
from itertools import count
from typing import Final

from benching.brokers import purge
from benching.children import Child, ending
from benching.meters import family, precise_cpu_seconds
from benching.ours import READY, Ours
from benching.rounds import Contestant, alternate
from benching.stage import POSTED_TO, Stage
from benching.values import Aim, Broken, Figure, Findings, Run
from benching.waiting import until
from benching.work import RECIPIENT
from notify.local.servers.ports import choose

SMALL: Final = "Few templates and rows"
LARGE: Final = "Many templates and rows"
_CHECK, _IMPORT, _FILE = (f"CPU of `{e}`" for e in ("config check", "person import", "send --file"))
_WORKER, _API = "CPU to start a worker", "CPU to start the API"
_UP = "CPU to start `notify up`, with its servers"
_SEND, _STATUS, _CLIENT = (f"CPU of `{e}`" for e in ("send", "status", "import notify_client"))
_TARGETS: Final = {
    SMALL: dict.fromkeys((_SEND, _STATUS, _CLIENT), 0.7),
    LARGE: {_CHECK: 0.25, _IMPORT: 0.5, _FILE: 0.5},
}
_IDLE: Final = 0.02
_names: Final = (f"bench-{number}" for number in count())


def run(stage: Stage) -> Findings:
    aims = (Aim(of=f"{LARGE}: {e}", to=f"{SMALL}: {e}", most=1.5) for e in (_WORKER, _API, _UP))
    sizes = stage.sizes
    note = (
        f"The larger site has {sizes.templates} more templates, and files of {sizes.rows:,} rows."
    )
    return Findings(runs=alternate(own(stage), sizes.rounds), aims=tuple(aims), notes=(note,))


def own(stage: Stage) -> list[Contestant]:
    root, python = stage.checkout.root, stage.checkout.python
    subprocess.run(
        [python, "-m", "compileall", "-q", root / "notify", root / "ops/client"], check=True
    )
    sizes = {SMALL: (0, stage.sizes.rows // 10), LARGE: (stage.sizes.templates, stage.sizes.rows)}
    return [
        Contestant(
            name=name,
            run=partial(_measure, stage, _site(stage, templates), rows, has_commands=name == SMALL),
            compared=False,
            figure_targets={"a00493f2": _TARGETS[name]},
        )
        for name, (templates, rows) in sizes.items()
    ]


def _site(stage: Stage, templates: int) -> Ours:
    """Adds copies of a shipped workflow. Each has another text, so that none is a duplicate."""
    ours = stage.ours(concurrency=None)
    config = ours.config
    shutil.copy(config / "channels/optional/person.toml", config / "channels")
    for number in range(templates):
        folder = shutil.copytree(config / "templates/shipped", config / f"templates/copy-{number}")
        for path in (each for each in folder.rglob("*.txt") if each.name != "subject.txt"):
            path.write_text(f"{path.read_text().rstrip()} {number}\n")
    ours.environ |= {
        "NOTIFY_API_LISTEN": f"127.0.0.1:{choose(['api'])['api']}",
        "NOTIFY_LINKS_URL": "https://example.com/p",
        "NOTIFY_LINKS_SECRET": "s" * 44,
        "PYTHONPATH": str(stage.checkout.root / "ops/client"),
    }
    ours.declare()
    return ours


def _measure(stage: Stage, ours: Ours, rows: int, _number: int, *, has_commands: bool) -> Run:
    python = partial(_python_cpu, stage, ours)
    notify, name = partial(python, "-m", "notify"), next(_names)
    people, recipients = stage.new_file("people.csv"), stage.new_file("recipients.csv")
    numbers = [f"+4917012{each:05}" for each in range(rows)]
    lines = (f"{name}-{n},p{n}@example.com,{each},de" for n, each in enumerate(numbers))
    people.write_text("\n".join(["id,email,sms,language", *lines]))
    recipients.write_text("\n".join(["recipient,var.order", *(f"{each},4711" for each in numbers)]))
    sms = "--channel", "sms", "--template", "shipped", "--name", name, "--yes"
    used = {
        _CHECK: notify("config", "check"),
        _WORKER: _start_cpu(ours, "worker", "person-normal"),
        _API: _start_cpu(ours, "api"),
        _UP: _up_cpu(stage, ours),
        _IMPORT: notify("person", "import", str(people), "--yes"),
        _FILE: notify("send", "--file", str(recipients), *sms),
    }
    if has_commands:
        used[_SEND] = notify("send", "sms", RECIPIENT, "--body", "Hello", "--id", name)
        used[_STATUS] = notify("status", f"{name}:2", codes=(0, 1))
        used[_CLIENT] = python("-c", "import notify_client")
    purge(stage.url, *POSTED_TO)
    return Run(figures=tuple(Figure(name=n, unit="s", value=each) for n, each in used.items()))


def _python_cpu(stage: Stage, ours: Ours, *arguments: str, codes: Sequence[int] = (0,)) -> float:
    def used() -> float:
        return float(sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]))

    before, checkout = used(), stage.checkout
    done = subprocess.run(
        [checkout.python, *arguments],
        env=ours.environ,
        cwd=checkout.root,
        capture_output=True,
        text=True,
    )
    if done.returncode not in codes:
        raise Broken(f"{' '.join(arguments)}: {done.stderr}")
    return used() - before


def _start_cpu(ours: Ours, *command: str) -> float:
    """Counts until the process is idle, so that work in the background is included."""
    with ending([ours.start(*command)]) as (child,):
        child.until_said(READY, 300)
        used = partial(precise_cpu_seconds, [child.pid])
        until(partial(_is_idle, used), f"{child.name} is idle", 300)
        return used()


def _up_cpu(stage: Stage, ours: Ours) -> float:
    """Starts a new site with the shipped files and the same templates, until it is ready."""
    checkout, folder = stage.checkout, stage.new_file("up")
    shutil.copytree(checkout.root / "config", folder / "config")
    shutil.copytree(ours.config / "templates", folder / "config/templates", dirs_exist_ok=True)
    environ = {name: value for name, value in os.environ.items() if not name.startswith("NOTIFY_")}
    environ["PYTHONPATH"] = str(checkout.root)
    command = [str(checkout.python), "-m", "notify", "up"]
    with ending([Child(command, environ, folder / "log", folder)]) as (up,):
        up.until_said("curl", 600)
        return precise_cpu_seconds(family([up.pid]))


def _is_idle(used: Callable[[], float]) -> bool:
    before = used()
    time.sleep(1)
    return used() - before < _IDLE
