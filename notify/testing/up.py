"""``notify up``: everything on this machine in the foreground, for development."""

import os
import shlex
import signal
import time
from collections.abc import Callable, Iterable, Mapping
from contextlib import ExitStack, suppress
from itertools import cycle
from pathlib import Path
from typing import Final, NoReturn

from rich.console import Console
from rich.text import Text

from notify.config import load_settings
from notify.delivery import provision
from notify.testing.local import PrivateServers, servers_from_environment
from notify.testing.processes import Supervisor, commands, environment, find_config, notify
from notify.testing.sandbox import Sandbox

_NAME: Final = "notify-up"
_POLL_SECONDS: Final = 0.2
_COLOURS: Final = ("cyan", "yellow", "green", "magenta", "blue")


def run_up(directory: Path, announce: Callable[[str], None]) -> None:
    """Runs until SIGINT or SIGTERM.

    Raises ``Unavailable`` with one line that says what does not start.
    """
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with ExitStack() as stack:
        servers = servers_from_environment() or stack.enter_context(
            PrivateServers(directory / "servers", progress=announce)
        )
        directory.mkdir(parents=True, exist_ok=True)
        sandbox = stack.enter_context(Sandbox(directory / "received.jsonl"))
        config = {"NOTIFY_CONFIG": str(find_config(os.environ).absolute())}
        environ = (
            {"NOTIFY_LOG_FORMAT": "text"} | environment(servers, sandbox, directory, _NAME) | config
        )
        provision.declare_all(load_settings(environ=environ))
        announce(_instructions(environ))
        wanted, logs = commands() | {"exporter": notify("exporter")}, directory / "log"
        stack.enter_context(Supervisor(wanted, logs=logs, environ=environ, announce=announce))
        with suppress(KeyboardInterrupt):
            _follow_logs(logs, wanted)


def _instructions(environ: Mapping[str, str]) -> str:
    names = (
        "NOTIFY_BROKER_URLS",
        "NOTIFY_MANAGEMENT_URL",
        "NOTIFY_REDIS_URL",
        "NOTIFY_REDIS_PREFIX",
        "NOTIFY_ARCHIVE_URL",
        "NOTIFY_SANDBOX_HTTP",
        "NOTIFY_WEBHOOK_ALLOW",
        "NOTIFY_CONFIG",
    )
    lines = [f"  export {name}={shlex.quote(environ[name])}" for name in names]
    return "\n".join(["ready; in another terminal:", *lines, "  notify send sms …", ""])


def _follow_logs(logs: Path, names: Iterable[str]) -> NoReturn:
    """Shows each line that the processes write, with the name of its process."""
    console = Console(highlight=False, soft_wrap=True)
    colours = dict(zip(names, cycle(_COLOURS), strict=False))
    shown: dict[Path, int] = {}
    while True:
        for path in sorted(logs.glob("*.log")):
            name = path.name.partition(".")[0]
            with path.open("rb") as log:
                log.seek(shown.get(path, 0))
                lines = log.read().rpartition(b"\n")[0]
            if lines:
                shown[path] = shown.get(path, 0) + len(lines) + 1
            for line in lines.decode(errors="replace").splitlines():
                console.print(Text.assemble((f"{name:<8} | ", colours.get(name, "")), line))
        time.sleep(_POLL_SECONDS)
