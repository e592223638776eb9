"""``notify up``: everything on this machine in the foreground, for development."""

import os
import re
import secrets
import signal
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, suppress
from itertools import cycle
from pathlib import Path
from typing import Final

from rich.console import Console
from rich.text import Text

from notify.config import PROCESSES, Settings, load_settings
from notify.config.callbacks import CALLBACKS_FILE
from notify.config.destinations import is_sandbox
from notify.config.folders import private_file
from notify.config.load import SANDBOX_CONTENT, WEBHOOK_SANDBOX, load_before_adding_callback
from notify.config.provider_warnings import provider_warnings
from notify.config.purpose_checks import purpose_problems
from notify.config.server_certificate import read_certificate
from notify.config.shipped import DEFAULT_DIRECTORY, MAIN_FILE, shipped_config
from notify.core.placeholders import callback_host
from notify.errors import ConfigError
from notify.local.application import SampleApplication, enter_urls
from notify.local.changed_files import ChangedFiles
from notify.local.forks import ForkedService
from notify.local.hello import ID_PREFIX, say_hello
from notify.local.linked_config import LINKED_CONFIG, follow_channels, link_config, sync_api_keys
from notify.local.processes import (
    Supervisor,
    api_with_viewer,
    commands,
    count_consumers,
    environment,
    find_config,
    notify,
)
from notify.local.routes import link_warnings, real_channels, route_lines
from notify.local.second_terminal import forget_earlier_run, write_instructions
from notify.local.servers import PrivateServers, Servers, servers_from_environment
from notify.local.servers.cluster import RABBITMQ_ADVANCED_SETTINGS
from notify.local.servers.ports import LOOPBACK, reserve
from notify.local.servers.private import lock_directory
from notify.local.servers.programs import USUAL_STATISTICS_MS
from notify.maintenance.upgrade.steps import convert_stored_data
from notify.stores import Stores, provision
from notify.templates.checks import check_templates, condition_warnings
from notify.templates.directory import Templates
from notify.testing.sandbox import Sandbox
from notify.workflows.checks import check_workflows, workflow_warnings

_NAME: Final = "notify-up"
_APPLICATION: Final = "dev"
_CONSOLE: Final = "127.0.0.1:8461"
_SMTP: Final = "127.0.0.1:2525"
# Stand-ins for checking the configuration before the servers have addresses. Nothing connects.
_NOT_STARTED: Final = Servers(
    broker_urls=(f"amqp://notify:notify@{LOOPBACK}:1/",),
    management_url=f"http://notify:notify@{LOOPBACK}:1",
    redis_url=f"redis://{LOOPBACK}:1/0",
)
_STAND_IN_RECEIPTS: Final = f"http://{LOOPBACK}:1/receipts"
_POLL_SECONDS: Final = 0.4
_STEPS_PER_COMPARISON: Final = 4
_PATIENCE: Final = 120.0
# Of the lines at the level INFO, those about a message, a recipient or a refused request are shown.
_ROUTINE: Final = re.compile(r"[\d:.]+ INFO (?!.* (?:id|recipient|schedule|route|reply)=)")
# Not shown either are the lines about what the user has not sent: the messages of --hello, and the
# successful callbacks to the sample application.
_OUR_OWN: Final = re.compile(
    rf"[\d:.]+ INFO (?:.* id={_APPLICATION}:{ID_PREFIX}"
    rf"| *sent .* recipient=\S*/{re.escape(callback_host(_APPLICATION))})"
)
_COLOURS: Final = ("cyan", "yellow", "green", "magenta", "blue", "bright_red")


def run_up(
    directory: Path,
    announce: Callable[[str], None],
    *,
    hello: bool = False,
    real_webhooks: bool = False,
    verbose: bool = False,
) -> None:
    """Runs until SIGINT or SIGTERM. With ``verbose``, it also shows the routine lines of the logs.

    With ``hello``, it sends a first message on each channel that leads to the sandbox.
    Raises ``ConfigError`` before any server is started, or ``Unavailable`` with one line that says
    what does not start.
    """
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    forget_earlier_run()
    with ExitStack() as stack, suppress(KeyboardInterrupt):
        config = directory / LINKED_CONFIG
        source = _checked_source(config, announce)
        changed = ChangedFiles(source)
        if servers := servers_from_environment():
            stack.enter_context(lock_directory(directory / "servers"))
        else:
            # Without these settings, a retry that falls due during a restart waits three minutes.
            private = PrivateServers(
                directory / "servers",
                progress=announce,
                advanced=RABBITMQ_ADVANCED_SETTINGS,
                statistics_ms=USUAL_STATISTICS_MS,
            )
            servers = stack.enter_context(private)
        sandbox = stack.enter_context(Sandbox(directory / "received.jsonl"))
        environ = {"NOTIFY_LOG_FORMAT": "text", **os.environ}
        environ |= environment(servers, sandbox, directory, _namespace(directory))
        environ[WEBHOOK_SANDBOX] = "" if real_webhooks else sandbox.http_url
        environ[SANDBOX_CONTENT] = "true"

        link_config(source, config)
        sync_api_keys(source, config)
        if (source / CALLBACKS_FILE).exists():
            with private_file(config / CALLBACKS_FILE) as copy:
                copy.write((source / CALLBACKS_FILE).read_bytes())
        settings = load_settings(config, _with_stand_ins(config, environ, sandbox))
        if loss := provision.declare_all(settings):
            announce(f"warning: {loss}")
        with Stores(settings) as stores:
            convert_stored_data(stores)

        needs_callback = "webhook" in settings.channels and _APPLICATION not in settings.callbacks
        application = SampleApplication(
            _APPLICATION,
            config,
            _reserve_address(settings.api.listen, stack),
            callbacks_to=sandbox if needs_callback else None,
            receipts=settings.receipts.url == _STAND_IN_RECEIPTS,
            links=settings.links.url is None,
        )
        environ |= application.environ
        running = load_settings(config, environ)
        if "NOTIFY_RECEIPTS_URL" in application.environ:
            enter_urls(sandbox, running)
        console = settings.console.listen or _CONSOLE
        environ["NOTIFY_CONSOLE_LISTEN"] = _reserve_address(console, stack)
        if settings.console.login is None:
            environ["NOTIFY_CONSOLE_LOGIN"] = "none"
        if "drafts" not in settings.console.model_fields_set:
            environ["NOTIFY_CONSOLE_DRAFTS"] = "true"
        environ |= _smtp_environ(settings, stack)
        if first_port := settings.metrics.first_port:
            environ["NOTIFY_METRICS_FIRST_PORT"] = str(reserve(first_port, len(PROCESSES), stack))
        # Any other configuration belongs to the installation, or perhaps to a real site.
        saving = ["--save-drafts"] if source.resolve() == DEFAULT_DIRECTORY.resolve() else []
        api = api_with_viewer(sandbox) + saving
        wanted = commands() | {"exporter": notify("exporter"), "api": api}
        logs = directory / "log"
        announce("Notify's services: starting")
        stack.enter_context(
            Supervisor(wanted, logs=logs, environ=environ, announce=announce, launch=ForkedService)
        )

        # The instructions come last, where the lines of the starting processes do not bury them.
        following = _follow_logs(logs, wanted, verbose=verbose)
        deadline = time.monotonic() + _PATIENCE
        while not (application.api_answers() and all(count_consumers(settings).values())):
            next(following)
            if time.monotonic() > deadline:
                announce(f"not every process has started; the lines above, or {logs}, say why")
                break
        next(following)
        announce("\n".join(route_lines(running, environ)))
        # An invalid template affects only the notifications that use it.
        templates = Templates(folder := source / running.templates.name)
        for problem in (
            *check_templates(folder, templates),
            *check_workflows(running, templates),
            *purpose_problems(running),
            *workflow_warnings(running, templates),
            *condition_warnings(folder, templates),
            *provider_warnings(running, environ),
            *link_warnings(running, environ),
        ):
            announce(f"warning: {problem}")
        if hello:
            for line in say_hello(application, running, environ, lambda: next(following)):
                announce(line)
        real = real_channels(running, environ)
        announce(write_instructions(directory, environ, application, real))
        reported: tuple[str, ...] = ()
        for step, _ in enumerate(following):
            for problem in () if step % _STEPS_PER_COMPARISON else changed.warnings():
                follow_channels(source, config)
                announce(f"warning: {problem}")
            try:
                sync_api_keys(source, config)
            except ConfigError as error:
                if error.problems != reported:
                    reported = error.problems
                    announce(f"cannot copy the API keys of {source}: {error}")


def _checked_source(config: Path, announce: Callable[[str], None]) -> Path:
    """Returns the configuration that ``config`` is to link to. Raises ``ConfigError``."""
    source = find_config(os.environ)
    if source.resolve() == config.resolve():
        source = (config / MAIN_FILE).readlink().parent
    with Sandbox() as sandbox:
        environ = environment(_NOT_STARTED, sandbox, config.parent, _NAME)
        environ = _with_stand_ins(source, environ, sandbox)
        settings = load_before_adding_callback(source, environ, _APPLICATION)
    if settings.problems:
        raise ConfigError(settings.problems)
    if settings.redis.cluster_url and not servers_from_environment():
        problem = "notify up starts its own Redis, and must not use that cluster; remove the key"
        raise ConfigError([f"{MAIN_FILE}: redis.cluster_url: {problem}"])
    settings.console.check_login()
    read_certificate(settings.smtp, source)
    if source != DEFAULT_DIRECTORY and source == shipped_config():
        announce('configuration: the default one; "notify init" writes a copy to edit')
    else:
        announce(f"configuration: {source}")
    return source


def _with_stand_ins(config: Path, environ: dict[str, str], sandbox: Sandbox) -> dict[str, str]:
    """Adds stand-ins for the settings that the sample application brings later.

    These are the encryption key and the URL for receipts, without which some providers are invalid.
    """
    secret = secrets.token_urlsafe(32)
    environ = environ | {"NOTIFY_ENCRYPTION_KEY": secret, "NOTIFY_ENCRYPTION_KEY_FILE": ""}
    if _needs_local_receipts(load_before_adding_callback(config, environ, _APPLICATION), sandbox):
        environ["NOTIFY_RECEIPTS_URL"] = _STAND_IN_RECEIPTS
        environ |= {"NOTIFY_RECEIPTS_SECRET": secret, "NOTIFY_RECEIPTS_SECRET_FILE": ""}
    return environ


def _namespace(directory: Path) -> str:
    """Returns this directory's own virtual host and Redis prefix, so runs can share servers."""
    path = directory / "namespace"
    if not path.exists():
        # The data that 0.2 or earlier has stored is under the plain name.
        is_new = not (directory / "archive.sqlite3").exists()
        with private_file(path) as file:
            file.write((f"{_NAME}-{secrets.token_hex(4)}" if is_new else _NAME).encode())
    return path.read_text(encoding="utf-8").strip()


def _reserve_address(preferred: str, held: ExitStack) -> str:
    """Returns HOST:PORT on loopback, with the port of ``preferred`` if it has one that is free."""
    port = preferred.rpartition(":")[2]
    return f"{LOOPBACK}:{reserve(int(port) if port.isdecimal() else 0, 1, held)}"


def _smtp_environ(settings: Settings, held: ExitStack) -> dict[str, str]:
    """SMTP is always on, and only on loopback, where a login needs no TLS."""
    smtp = settings.smtp
    environ = {"NOTIFY_SMTP_LISTEN": _reserve_address(smtp.listen or _SMTP, held)}
    if smtp.listen_tls:
        environ["NOTIFY_SMTP_LISTEN_TLS"] = _reserve_address(smtp.listen_tls, held)
    return environ | {"NOTIFY_SMTP_WITHOUT_TLS": "true"}


def _needs_local_receipts(settings: Settings, sandbox: Sandbox) -> bool:
    """Whether to ask for receipts at a loopback URL, for which a real gateway may refuse a text."""
    providers = [each for own in settings.phone_channels.values() for each in own.providers]
    if settings.receipts.url or not settings.archive.keep_sent:
        return False
    environ = {"NOTIFY_SANDBOX_HTTP": sandbox.http_url}
    return all(is_sandbox(each, environ) for each in providers)


def _follow_logs(logs: Path, names: Iterable[str], *, verbose: bool) -> Iterator[None]:
    """Each step waits a moment and shows the new lines, each with the name of its process."""
    console = Console(highlight=False, soft_wrap=True)
    colours = dict(zip(names, cycle(_COLOURS), strict=False))
    shown: dict[Path, int] = {}
    while True:
        time.sleep(_POLL_SECONDS)
        for path in sorted(logs.glob("*.log")):
            if path.stat().st_size == shown.get(path, 0):
                continue
            name = path.name.partition(".")[0]
            with path.open("rb") as log:
                log.seek(shown.get(path, 0))
                lines = log.read().rpartition(b"\n")[0]
            if lines:
                shown[path] = shown.get(path, 0) + len(lines) + 1
            for line in lines.decode(errors="replace").splitlines():
                if verbose or not (_ROUTINE.match(line) or _OUR_OWN.match(line)):
                    console.print(Text.assemble((f"{name:<8} | ", colours.get(name, "")), line))
        yield
