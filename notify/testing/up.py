"""``notify up``: everything on this machine in the foreground, for development."""

import json
import os
import shlex
import signal
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, suppress
from itertools import cycle
from pathlib import Path
from typing import Final

from rich.console import Console
from rich.text import Text

from notify.config import Settings, load_settings
from notify.config.api_keys import KEYS_FILE
from notify.config.callbacks import CALLBACKS_FILE
from notify.config.folders import private_file
from notify.config.providers import ProfileProvider
from notify.delivery import provision
from notify.testing.application import SampleApplication, free_address
from notify.testing.local import PrivateServers, servers_from_environment
from notify.testing.processes import (
    Supervisor,
    commands,
    count_consumers,
    environment,
    find_config,
    notify,
)
from notify.testing.sandbox import Sandbox

LINKED_CONFIG: Final = "linked-config"
_NAME: Final = "notify-up"
_APPLICATION: Final = "dev"
_CONSOLE: Final = "127.0.0.1:8461"
_POLL_SECONDS: Final = 0.2
_PATIENCE: Final = 60.0
_COLOURS: Final = ("cyan", "yellow", "green", "magenta", "blue", "bright_red")


def run_up(directory: Path, announce: Callable[[str], None]) -> None:
    """Runs until SIGINT or SIGTERM.

    Raises ``Unavailable`` with one line that says what does not start.
    """
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with ExitStack() as stack, suppress(KeyboardInterrupt):
        servers = servers_from_environment() or stack.enter_context(
            PrivateServers(directory / "servers", progress=announce)
        )
        directory.mkdir(parents=True, exist_ok=True)
        sandbox = stack.enter_context(Sandbox(directory / "received.jsonl"))
        environ = {"NOTIFY_LOG_FORMAT": "text", **os.environ}
        environ |= environment(servers, sandbox, directory, _NAME)
        source, config = find_config(os.environ), directory / LINKED_CONFIG
        if (
            source.resolve() == config.resolve()
        ):  # This terminal has the variables of an earlier run.
            source = (config / "notify.toml").readlink().parent
        settings = load_settings(source, environ)
        provision.declare_all(settings)

        link_config(source, config)
        if (source / CALLBACKS_FILE).exists():
            with private_file(config / CALLBACKS_FILE) as copy:
                copy.write((source / CALLBACKS_FILE).read_bytes())
        needs_callback = "webhook" in settings.channels and _APPLICATION not in settings.callbacks
        application = SampleApplication(
            _APPLICATION,
            config,
            free_address(settings.api.listen),
            callbacks_to=sandbox if needs_callback else None,
            receipts=_needs_local_receipts(settings, sandbox),
        )
        environ |= application.environ
        environ["NOTIFY_CONSOLE_LISTEN"] = free_address(settings.console.listen or _CONSOLE)
        wanted = commands() | {"exporter": notify("exporter"), "api": notify("api")}
        logs = directory / "log"
        stack.enter_context(Supervisor(wanted, logs=logs, environ=environ, announce=announce))

        # The instructions come last, where the lines of the starting processes do not bury them.
        following, deadline = _follow_logs(logs, wanted), time.monotonic() + _PATIENCE
        while not (application.api_answers() and all(count_consumers(settings).values())):
            next(following)
            if time.monotonic() > deadline:
                announce("not every process has started; the lines above say why")
                break
        next(following)
        announce(write_instructions(directory, environ, application))
        while True:
            next(following)


def link_config(source: Path, config: Path) -> None:
    """Fill ``config`` with links to what it lacks of ``source``, except API keys and callbacks.

    So keys and callbacks can be added without touching ``source``, and its edits still count.
    """
    config.mkdir(exist_ok=True)
    for path in config.iterdir():
        if path.is_symlink() or path.name == CALLBACKS_FILE:
            path.unlink()
    for path in source.absolute().iterdir():
        if path.name not in (KEYS_FILE, CALLBACKS_FILE) and not (config / path.name).exists():
            (config / path.name).symlink_to(path)


def write_instructions(
    directory: Path, environ: Mapping[str, str], application: SampleApplication
) -> str:
    """Write the variables for another terminal to a file, and return what a person can try."""
    variables = {name: value for name, value in environ.items() if name.startswith("NOTIFY_")}
    variables |= {"API": f"{application.url}/v1", "KEY": application.key}
    lines = [f"export {name}={shlex.quote(value)}\n" for name, value in variables.items()]
    lines.append(f'export PATH={shlex.quote(str(Path(sys.executable).parent))}:"$PATH"\n')
    with private_file(directory / "env") as file:
        file.write("".join(lines).encode())
    text = {"channel": "sms", "recipient": "+491701234567", "body": "Your code is 5521"}
    return (
        "\nNotify runs until Ctrl-C. In another terminal, send a text and look it up:\n\n"
        f"  curl {application.url}/v1/notifications \\\n"
        f"    --oauth2-bearer {application.key} \\\n"
        f"    --json '{json.dumps(text)}'\n"
        f"  . {shlex.quote(str(directory.absolute() / 'env'))}\n"
        f"  notify find {text['recipient']}\n\n"
        f"The console: http://{environ['NOTIFY_CONSOLE_LISTEN']}/"
    )


def _needs_local_receipts(settings: Settings, sandbox: Sandbox) -> bool:
    """Whether to ask for receipts at a loopback URL, for which a real gateway may refuse a text."""
    if settings.receipts.url or not settings.archive.keep_sent or "sms" not in settings.channels:
        return False
    return all(
        isinstance(each, ProfileProvider) and sandbox.http_url in str(each.values.get("url"))
        for each in settings.channel("sms").providers
    )


def _follow_logs(logs: Path, names: Iterable[str]) -> Iterator[None]:
    """Each step waits a moment and shows the new lines, each with the name of its process."""
    console = Console(highlight=False, soft_wrap=True)
    colours = dict(zip(names, cycle(_COLOURS), strict=False))
    shown: dict[Path, int] = {}
    while True:
        time.sleep(_POLL_SECONDS)
        for path in sorted(logs.glob("*.log")):
            name = path.name.partition(".")[0]
            with path.open("rb") as log:
                log.seek(shown.get(path, 0))
                lines = log.read().rpartition(b"\n")[0]
            if lines:
                shown[path] = shown.get(path, 0) + len(lines) + 1
            for line in lines.decode(errors="replace").splitlines():
                console.print(Text.assemble((f"{name:<8} | ", colours.get(name, "")), line))
        yield
